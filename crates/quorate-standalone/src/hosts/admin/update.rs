//! Applies a manifest to an existing cluster. [`Update::plan`] checks everything and changes nothing.

use std::{path::Path, time::Duration};

use jiff::Timestamp;
use quorate_api::{
    EtcdClusterSpec, PinnedDefaults, known_good_defaults,
    manifest::{
        Manifest,
        hosts::{self, HostSettings, HostSpec},
    },
    validate::Problem,
};
use quorate_join::Access;
use quorate_pki::Password;
use quorate_plan::quorum;

use super::{
    Admin,
    requests::LEADERLESS_AFTER,
    setup::{self, Inspected, Install},
};
use crate::{
    error::{HostsError, Result},
    hosts::{
        ChangeRequest,
        changes::{self, Change},
        own_ca::{NewCas, check_issuers},
        stored_state::{HostEntry, Replica, StoredState},
    },
    supervisor::{binaries::Binaries, logins::Logins, spec::follow, state::RecordFile},
};

/// How long the agents may take to elect a leader after they have learned new addresses.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// The documents of a manifest, apart from the hosts.
pub struct Documents<'a> {
    /// The cluster and its users.
    pub manifest: &'a Manifest,
    /// The passwords and file names of the users.
    pub logins: Logins<Password>,
}

/// The reason why a manifest cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum UpdateError {
    /// These fields cannot follow the accepted spec.
    #[error("the spec is not a valid update")]
    Spec(Vec<Problem>),
    /// A host or the cluster refuses the manifest, or cannot be queried.
    #[error(transparent)]
    Hosts(#[from] HostsError),
}

/// An update that has passed its checks.
pub struct Update<'a> {
    inspected: &'a Inspected,
    report: &'a dyn Fn(&str),
    /// The cluster state before the requests to the leading agent.
    state: StoredState,
    hosts: Vec<HostSpec>,
    /// The new and the changed hosts, once their agents are installed.
    changed: Vec<HostEntry>,
    /// Without a manifest, an update only installs the agents and starts the members.
    accepted: Option<Accepted>,
}

/// What the cluster state becomes.
struct Accepted {
    cluster: RecordFile,
    logins: Logins,
    cas: NewCas,
}

impl<'a> Update<'a> {
    /// Checks the hosts and the documents of `file` against the cluster. `report` receives warnings and progress.
    ///
    /// # Errors
    /// Returns an error if the cluster state cannot be read, or if a check fails.
    pub async fn plan(
        inspected: &'a Inspected,
        documents: Option<Documents<'_>>,
        file: &Path,
        report: &'a dyn Fn(&str),
    ) -> std::result::Result<Self, UpdateError> {
        let Inspected { installation, settings, .. } = inspected;
        let (state, has_leader) = installation.cluster_state().await?;

        let accepted = match documents {
            Some(Documents { manifest, logins }) => Some(Accepted {
                cluster: accept(&state, manifest, &settings.clone().unwrap_or_default())?,
                logins: installation.admin.seal(&logins).await?,
                cas: new_cas(&state, settings.clone().unwrap_or_default(), report)?,
            }),
            None => None,
        };

        let hosts = checked_hosts(inspected, &state, has_leader, file, report).await?;
        if let Some(Accepted { cluster, cas, .. }) = &accepted {
            check_issuers(&state.clone().into(), cas, &hosts, &cluster.spec)?;
        }

        Ok(Self { inspected, report, state, hosts, changed: Vec::new(), accepted })
    }

    /// Returns what the manifest changes.
    pub fn changes(&self) -> Vec<Change> {
        let Self { state, hosts, accepted: Some(Accepted { cluster, logins, cas }), .. } = self else {
            return Vec::new();
        };

        let mut changes = changes::to_spec(&state.cluster, &cluster.spec, &cluster.users);
        if let Some(settings) = &self.inspected.settings {
            changes.extend(changes::to_hosts(state, hosts, settings));
        }
        changes.extend(changes::to_logins(state.logins(), logins));
        changes.extend(cas.changes());
        changes
    }

    /// Reports the binaries that [`Self::begin`] would install.
    ///
    /// # Errors
    /// Returns the reason why the installation would be refused.
    pub async fn preview(&self, binaries: &Binaries) -> Result<()> {
        let installation = &self.inspected.installation;
        installation.check_kept(&self.state)?;
        self.install(binaries).preview(installation, self.report).await
    }

    /// Returns the cluster state with the manifest's spec and users, which take effect with the restored data.
    ///
    /// # Errors
    /// Returns an error if no agent responds, or if the spec needs more hosts.
    pub async fn into_restored_state(self) -> Result<Replica> {
        let admin = &self.inspected.installation.admin;
        let mut replica = admin.survey().await?.replica;
        let Some(Accepted { cluster, logins, cas }) = self.accepted else {
            return Ok(replica);
        };

        let settings = self.inspected.settings.clone().unwrap_or_default();
        if !cas.is_empty() || !changes::to_hosts(&self.state, &self.hosts, &settings).is_empty() {
            (self.report)(
                "a restore keeps the hosts and the CAs; apply the EtcdHosts document with `quorate up -f FILE`",
            );
        }

        ChangeRequest::Apply(Some(Box::new(cluster.spec)), Vec::new())
            .apply(&mut replica.state, Timestamp::now())?;
        replica.state.cluster.users = cluster.users;
        replica.state.set_logins(logins);
        Ok(replica)
    }

    /// Installs the agents, and makes the changes that need no leading agent. Returns whether the agents have taken the
    /// spec without a leader. [`Self::finish`] then has to wait for an election, which may need a repair first.
    ///
    /// # Errors
    /// Returns an error if the installation or a request fails. The update can then be repeated.
    pub async fn begin(&mut self, binaries: &Binaries) -> Result<bool> {
        let admin = &self.inspected.installation.admin;
        self.changed = self.install_agents(binaries).await?;
        self.state =
            restore_quorum(admin, self.state.clone(), &self.changed, self.cluster(), self.report).await?;

        let Some(accepted) = &self.accepted else {
            return Ok(false);
        };
        let survey = admin.await_leader(LEADERLESS_AFTER).await?;
        if survey.leader.is_ok() {
            return Ok(false);
        }

        let mut spec = accepted.cluster.spec.clone();
        let mut message =
            "the agents have stored the spec, and apply it to failing members until one of them is elected";
        if self.needs_leader(accepted)? {
            // The other fields may depend on the new hosts, users or CAs.
            let stored = &survey.replica.state;
            spec = EtcdClusterSpec { version: spec.version, etcd: spec.etcd, ..stored.cluster.spec.clone() };
            message = "the agents have stored only spec.version and spec.etcd; if this command ends before an agent is \
                       elected, run it again for the other changes";
        }

        match admin.apply_spec_without_leader(survey.replica, spec).await {
            Ok(()) => (self.report)(message),
            // An agent has been elected in the meantime.
            Err(HostsError::NotLeading) => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Returns whether the manifest changes more than the spec.
    fn needs_leader(&self, accepted: &Accepted) -> Result<bool> {
        let mut next = self.state.clone();
        next.cluster.users.clone_from(&accepted.cluster.users);
        next.set_logins(accepted.logins.clone());
        if let Some(settings) = &self.inspected.settings {
            next.apply_settings(settings)?;
        }

        Ok(next != self.state || !self.changed.is_empty() || !accepted.cas.is_empty())
    }

    /// Sends the changes to the leading agent.
    ///
    /// # Errors
    /// Returns an error if a request fails. The update can then be repeated.
    pub async fn finish(self) -> Result<()> {
        let Self { state, changed, .. } = self;
        let admin = &self.inspected.installation.admin;
        let Some(Accepted { cluster, logins, cas }) = self.accepted else {
            return admin.request_change(ChangeRequest::Apply(None, changed)).await.map(drop);
        };

        if let Some(settings) = &self.inspected.settings {
            admin.apply_settings(&state, settings).await?;
        }
        admin.replace_cas(cas).await?;

        // Apply the logins before the users that they belong to, and the users before the spec, which may enable
        // authentication.
        admin.apply_logins(&state, logins).await?;
        if cluster.users != state.cluster.users {
            admin.request_change(ChangeRequest::Users(cluster.users)).await?;
        }
        admin
            .request_change(ChangeRequest::Apply(Some(Box::new(cluster.spec)), changed))
            .await
            .map(drop)
    }

    /// Returns the new and the changed hosts. Sending an unchanged host would cancel its pending removal.
    async fn install_agents(&self, binaries: &Binaries) -> Result<Vec<HostEntry>> {
        let installation = &self.inspected.installation;
        let state = &self.state;

        if let Err(error) = installation.check_kept(state) {
            installation.withdraw(self.report).await;
            return Err(error);
        }

        let mut entries = self.install(binaries).run(installation, self.report).await?;
        entries.retain(|new| !state.hosts.iter().any(|old| old.spec == new.spec && old.agent == new.agent));

        if !entries.is_empty()
            && let Err(error) = installation.admin.check_ports(state, &entries).await
        {
            installation.withdraw(self.report).await;
            return Err(error);
        }

        // An agent in a container, or on a host with another architecture, has not been upgraded.
        installation.admin.check_agents(&state.hosts).await?;
        Ok(entries)
    }

    fn install<'i>(&'i self, binaries: &'i Binaries) -> Install<'i> {
        Install {
            hosts: &self.hosts,
            cluster: self.cluster(),
            state: Some(&self.state),
            credential_groups: self.inspected.settings.as_ref().map(|settings| &settings.credential_groups),
            from_manifest: self.accepted.is_some(),
            binaries,
        }
    }

    /// Returns the cluster record with the desired spec.
    pub fn cluster(&self) -> &RecordFile {
        self.accepted.as_ref().map_or(&self.state.cluster, |accepted| &accepted.cluster)
    }
}

/// Validates a manifest as an update, and returns the cluster record with its spec and users.
fn accept(
    state: &StoredState,
    manifest: &Manifest,
    settings: &HostSettings,
) -> std::result::Result<RecordFile, UpdateError> {
    let before = &state.cluster;
    if manifest.name != before.name {
        return Err(UpdateError::Hosts(HostsError::Refused(format!(
            "these hosts run cluster {}, but the manifest is for cluster {}: a host runs only one cluster, and \
             each cluster needs its own --dir",
            before.name, manifest.name
        ))));
    }

    let started = state
        .members
        .iter()
        .filter(|member| member.started)
        .map(|member| &member.template);
    let kept = known_good_defaults(
        &state.cluster.configurations,
        started.map(|template| PinnedDefaults::from_members(template.version, &template.options)),
    );

    let spec = follow(before, manifest, kept).map_err(UpdateError::Spec)?;
    changes::check_manifest(manifest, settings, Some(&before.spec)).map_err(HostsError::Refused)?;
    if state.has_optional_client_certificates() {
        changes::check_users(manifest, settings).map_err(HostsError::Refused)?;
    }

    Ok(RecordFile { spec, users: manifest.users.clone(), ..before.clone() })
}

/// Returns the new CAs in `tls.folder`. The agents have a copy of the CA in use, so its files may have been locked away.
fn new_cas(state: &StoredState, mut settings: HostSettings, report: &dyn Fn(&str)) -> Result<NewCas> {
    settings.login = None;
    match Access::from_host_settings(&settings) {
        Ok(access) => NewCas::from_access(&access, state, Timestamp::now(), report),
        Err(error) => {
            report(&format!("the cluster keeps its CAs, because tls.folder cannot be used: {error}"));
            Ok(NewCas::default())
        }
    }
}

/// Checks the listed hosts against the cluster, and returns them with their listen addresses completed.
async fn checked_hosts(
    Inspected { installation, hosts, .. }: &Inspected,
    state: &StoredState,
    has_leader: bool,
    file: &Path,
    report: &dyn Fn(&str),
) -> Result<Vec<HostSpec>> {
    let file = file.display();
    for HostSpec { name, .. } in hosts {
        if state.was_removed(name) && state.host(name).is_err() && !installation.reaches(name) {
            return Err(HostsError::Refused(format!(
                "host {name} was removed from the cluster and is unreachable, but {file} still lists it: delete \
                 it from the file"
            )));
        }
    }
    setup::check(installation, Some(state), report)?;

    let known: Vec<_> = state.hosts.iter().map(|host| host.spec.clone()).collect();
    let hosts = hosts
        .iter()
        .map(|host| host.clone().completed(&known))
        .collect::<std::result::Result<Vec<_>, _>>()
        .map_err(HostsError::Refused)?;
    hosts::check(&hosts).map_err(HostsError::Refused)?;
    changes::check_hosts(state, &hosts, has_leader).map_err(HostsError::Refused)?;
    installation.check_listen(&hosts).await?;

    for HostSpec { name, .. } in &known {
        if hosts.iter().all(|host| host.name != *name) && !state.was_removed(name) {
            report(&format!(
                "host {name} is not listed in {file} but remains in the cluster; to remove it, run \
                 `quorate host remove {name}`"
            ));
        }
    }

    Ok(hosts)
}

/// Makes the changes that need no leading agent, because no agent may be able to lead without them.
async fn restore_quorum(
    admin: &Admin,
    mut state: StoredState,
    changed: &[HostEntry],
    desired: &RecordFile,
    report: &dyn Fn(&str),
) -> Result<StoredState> {
    let moved: Vec<_> = changed.iter().filter(|host| has_moved(&state, host)).cloned().collect();
    let staying = state
        .placed()
        .filter(|(_, old)| moved.iter().all(|new| new.agent != old.agent))
        .count();
    let has_majority_moved = !moved.is_empty() && staying < quorum(state.members.len());

    if !moved.is_empty() {
        state = admin.move_hosts(moved).await?;
    }
    if state.cluster.spec.paused && !desired.spec.paused {
        state = admin.resume(&state).await?;
    }
    if let Err(error) = admin.down(&state, false).await {
        error.to_string().lines().for_each(report);
    }

    if has_majority_moved && admin.await_leader(ELECTION_TIMEOUT).await?.leader.is_err() {
        return Err(HostsError::Failed(
            "recorded the new addresses, but the members look for each other at the old ones, and etcd needs a \
             quorum to change that: run `quorate recover`, which continues with the newest data of all members, \
             and then run this command again".into(),
        ));
    }

    Ok(state)
}

fn has_moved(state: &StoredState, new: &HostEntry) -> bool {
    state
        .hosts
        .iter()
        .any(|old| old.agent == new.agent && old.spec.host() != new.spec.host())
}
