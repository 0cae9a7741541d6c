//! Restore and disaster recovery for a multi-host cluster. Neither needs a leading agent, because there may
//! be no quorum to elect one.
//!
//! One host prepares the data of a seed member next to its existing data. That host then receives a cluster
//! state with a higher [`StateVersion::life`], which supersedes all other copies and lists only the seed member.
//! Each host that receives this state moves its old member aside.

use std::{path::Path, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use quorate_backup::{
    ClientAccess, OnProgress, Restored, SourceCredentials,
    inheritance::{Credential, Declared, NewCluster, Provider},
    timeline::{Branch, Lineage, Provenance},
};
use quorate_plan::{
    Admission, ClusterState, DriftCause, Member, MemberConfig, MemberName, Peer, Side, Transport, World,
    quorum,
    reading::Reading,
    recovery::Finding,
    restore::{self, Losses, Refusal},
    security,
    seed::Seed,
    server_only,
};
use quorate_util::files::FileError;
use tokio::io::AsyncReadExt;

use super::Admin;
use crate::{
    error::{HostsError, Result},
    hosts::{
        observe::desired,
        protocol::{BODY_LIMIT, Request, SeedOrder},
        stored_state::{HostEntry, MemberEntry, Replica, StateVersion, StoredState, Uncommitted},
    },
    supervisor::{
        leftovers::{self, Plan},
        state::Restore,
        tls::ensure_password,
    },
};

/// How many member serials a restore skips. The old cluster may allocate more names until it learns of the
/// restore.
const SKIPPED_SERIALS: u64 = 1000;
/// How long an interrupted restore waits for the hosts to delete its upload.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// What is known about the past of restored data.
#[derive(Default)]
pub(crate) struct History {
    /// Revisions continue above this one.
    pub highest_revision: Option<i64>,
    /// The description of the source.
    pub notes: Vec<(String, String)>,
    /// The position of the data in a backup store.
    pub parent: Option<Branch>,
    /// The former cluster has reached at least this index.
    pub raft_index: u64,
}

/// Like [`restore::losses`], but also allows a recovery after most hosts got new addresses. Their members have
/// their data, but need a quorum to tell each other the new addresses.
///
/// # Errors
/// Returns the reason why the cluster must not or cannot be recovered.
pub fn losses(world: &World) -> std::result::Result<Losses, Refusal> {
    let members = &world.members;
    let staying = members.iter().filter(|member| !has_moved(member)).count();

    match restore::losses(world) {
        Err(Refusal::QuorumHasData { .. }) if staying < quorum(members.len()) => {
            let (intact, lost): (Vec<_>, Vec<_>) = members
                .iter()
                .partition(|member| member.supervisor_responded && !member.data.is_absent());
            Ok(Losses {
                survivors: intact.into_iter().map(|member| member.name.clone()).collect(),
                lost: lost.into_iter().map(|member| member.name.to_string()).collect(),
            })
        }
        losses => losses,
    }
}

fn has_moved(member: &Member) -> bool {
    member
        .drift
        .as_ref()
        .is_some_and(|drift| matches!(drift.cause, DriftCause::Address(_)))
}

impl Admin {
    /// Updates the agent IDs of hosts that were wiped and reinstalled.
    pub(crate) async fn renew_agents(&self, replica: &mut Replica) {
        let hosts = &mut replica.state.hosts;
        let entries = join_all(hosts.iter().map(|host| self.entry(&host.spec))).await;

        for entry in entries.into_iter().flatten() {
            let is_known_agent = hosts.iter().any(|host| host.agent == entry.agent);
            if is_known_agent {
                continue;
            }
            for host in hosts.iter_mut().filter(|host| host.spec == entry.spec) {
                host.agent = entry.agent.clone();
            }
        }
    }

    /// Decides what a cluster that has never formed inherits.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid, or the directory cannot be read.
    pub fn plan_credentials(
        &self,
        replica: &Replica,
        source: &SourceCredentials,
        declared: Declared,
    ) -> Result<Plan> {
        let state = &replica.state;
        let cluster = NewCluster::new(&state.cluster.name, declared, &desired(state, &[])?);

        // The CAs are on the hosts, and never in this directory.
        let mut existing = leftovers::existing(&self.dir)?;
        existing.retain(|credential, _| *credential == Credential::Password);
        // The agents have sealed the users' passwords with it.
        if replica.password.is_some() {
            existing.values_mut().for_each(|password| password.provider = Provider::User);
        }

        Ok(Plan::new(&cluster, source, &existing))
    }

    /// Carries out a [plan](Self::plan_credentials), after which the directory has an admin password. Returns the notes
    /// for the user.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be changed.
    pub fn inherit(&self, replica: &mut Replica, mut plan: Plan) -> Result<Vec<(String, String)>> {
        for (side, entries) in plan.taken.sides() {
            let changes = entries.into_iter().map(|(name, text)| (name, Some(text))).collect();
            replica.change_authorities(side, changes);
        }

        plan.taken = plan.taken.only(&[Credential::Password]);
        let notes = plan.apply(&self.dir)?;
        ensure_password(&self.dir)?;
        plan.record_generated(&self.dir)?;
        Ok(notes)
    }

    /// Deletes what an unfinished restore has uploaded to the hosts that respond.
    pub async fn discard_upload(&self, replica: &Replica) {
        // The first part of an upload replaces everything before it.
        let requests = replica
            .state
            .hosts
            .iter()
            .map(|host| self.agents.send(&host.spec, 0, Vec::new()));
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, join_all(requests)).await;
    }

    pub(crate) async fn upload(
        &self,
        host: &HostEntry,
        path: &Path,
        on_progress: OnProgress<'_>,
    ) -> Result<()> {
        let failed = |error| FileError::io("reading", path, error);
        let mut file = tokio::fs::File::open(path).await.map_err(failed)?;
        let size = file.metadata().await.map_err(failed)?.len();

        for offset in (0..size).step_by(BODY_LIMIT) {
            on_progress("sending", offset, size);
            let mut part = Vec::with_capacity(BODY_LIMIT);
            (&mut file)
                .take(BODY_LIMIT as u64)
                .read_to_end(&mut part)
                .await
                .map_err(failed)?;
            self.agents.send(&host.spec, offset, part).await?;
        }
        Ok(())
    }

    /// Picks a healthy host if possible, and otherwise any host that responds, because all disks may be new.
    pub(crate) async fn receiver<'r>(&self, replica: &'r Replica) -> Result<&'r HostEntry> {
        let mut hosts = self.probe(replica).await?.hosts;
        hosts.sort_by_key(|host| host.problem.is_some());

        for candidate in hosts.iter().filter(|host| !host.leaving) {
            let host = replica.state.host(&candidate.name)?;
            if self.responds(host).await {
                return Ok(host);
            }
        }

        Err(HostsError::Failed(
            "no host is available to receive the snapshot: check `quorate host list`".into(),
        ))
    }

    /// Tells a host to create a snapshot from its member's data directory, and describes that data.
    pub(crate) async fn examine(&self, host: &HostEntry, member: &MemberName) -> Reading<Finding> {
        match self.request_finding(host, member).await {
            Ok(finding) => finding,
            Err(error) => Reading::Failed(error.to_string()),
        }
    }

    async fn request_finding(&self, host: &HostEntry, member: &MemberName) -> Result<Reading<Finding>> {
        // A dead host, or another agent at its address, must fail here: the examination has an hour, and stops a member.
        self.agents.request_report(host, &Request::Report).await?;

        self.agents.request(&host.spec, &Request::Examine(member.clone())).await
    }

    /// Clears an earlier `quorate down` on the hosts that respond. The others do not have the new data either.
    pub(crate) async fn clear_down(&self, state: &StoredState) {
        let hosts = state.hosts.iter().filter(|host| !self.agents.is_unresponsive(&host.spec));
        join_all(hosts.map(|host| self.agents.request::<()>(&host.spec, &Request::Down(false)))).await;
    }

    /// Describes how clients log in, with the admin password that [`Self::found`] gives to the agents.
    fn client_access(&self, replica: &Replica, world: &World) -> Result<ClientAccess> {
        let reports = world.members.iter().filter_map(|member| member.report.as_ref());
        let admin_password = match &replica.password {
            Some(password) => password.clone(),
            None => ensure_password(&self.dir)?,
        };

        let trusts_foreign_ca = world.record.join.is_some() || replica.state.trusts_own_ca(Side::Client);
        let mut access = ClientAccess::new(&world.desired, Some(admin_password))
            .with_reports(reports)
            .with_default_administrators(trusts_foreign_ca);
        // Members that ask for no certificate identify the agents only by the password.
        access.needs_admin |= replica.state.has_optional_client_certificates();

        if !security::requires_auth(&world.desired, world.configurations.security) {
            return Ok(access);
        }
        Ok(access.requiring_auth(trusts_foreign_ca))
    }

    /// Tells a host to create a seed member from its snapshot, and returns the cluster state to pass to [`Self::found`].
    /// `seed` must have passed its trial. `world` must be from after the former cluster's last write, or as recent as
    /// possible.
    pub(crate) async fn create_seed(
        &self,
        mut replica: Replica,
        world: &World,
        host: &HostEntry,
        seed: &Seed,
        History { highest_revision, notes, parent, raft_index }: History,
    ) -> Result<(Replica, Restored)> {
        if replica.state.has_manual_members() {
            let reason = "cannot restore because manually started members would keep running next to the new \
                       members: check the backup with `quorate backup verify`, and only then stop them, \
                       run `quorate down --wipe`, and restore with -f";
            return Err(HostsError::Refused(reason.into()));
        }

        let clients = self.client_access(&replica, world)?.with_index(raft_index);
        let config = seed.config_with(first_transport(&mut replica)?);

        let state = &mut replica.state;
        state.cluster.configurations.clone_from(&seed.configurations);
        state.extras.uncommitted = Uncommitted::default();
        let name = replace_members_with_seed(state, host, &config);

        let last_restored = state.cluster.restored.as_ref().map(|restore| restore.revision);
        let order = SeedOrder {
            version: config.version,
            peer_url: state.site(&host.spec).endpoint(&config.transport).peer_url,
            token: format!("{}-{name}", state.cluster.uid),
            // The term is an etcd revision too.
            highest_revision: highest_revision.max(last_restored).max(Some(state.stamp.term)),
            name,
            clients,
        };
        let mut restored: Restored = self.agents.request(&host.spec, &Request::Seed(order.clone())).await?;

        restored.notes.splice(..0, notes);
        restored.notes.extend(seed.note());
        restored.notes.extend(Lineage::replacing(state.cluster.record.cluster_id));

        state.cluster.lineage = Some(Provenance::for_restore(parent, state.cluster.record.cluster_id));
        record_seed(state, order, &restored)?;
        Ok((replica, restored))
    }
}

/// Makes a new member on `host` the only member, and returns its name.
fn replace_members_with_seed(state: &mut StoredState, host: &HostEntry, config: &MemberConfig) -> MemberName {
    state.extras.replaced_exposed_members = !state.members.is_empty() && state.members.iter().all(is_exposed);
    state.members.clear();

    let serial = state.cluster.record.serial + SKIPPED_SERIALS;
    let name = MemberName::nth(&state.cluster.name, &state.cluster.uid, serial);
    let member =
        MemberEntry::new(name.clone(), host.agent.clone(), config.template().clone(), Timestamp::now());
    state.reserve(member, serial, &host.spec);

    // A host that was drained or being removed may hold the only data, and its agent then has to lead.
    state.extras.drained.remove(&host.spec.name);
    for entry in state.hosts.iter_mut().filter(|entry| entry.agent == host.agent) {
        entry.leaving = false;
    }
    state.drop_removed_hosts();

    name
}

fn is_exposed(member: &MemberEntry) -> bool {
    let template = &member.template;
    server_only::is_exposed(template.version, template.options.is_server_only())
}

/// Records that the seed member has the restored data, under a stamp that supersedes all earlier states.
fn record_seed(state: &mut StoredState, order: SeedOrder, restored: &Restored) -> Result<()> {
    let member = state.member_mut(&order.name)?;
    member.started = true;
    member.admission = Some(Admission {
        state: ClusterState::New,
        initial_cluster: vec![Peer { name: order.name.0, url: order.peer_url }],
        token: order.token,
        id: Some(restored.member_id),
    });

    state.stamp = StateVersion { epoch: state.stamp.epoch + 1, ..StateVersion::default() };
    state.cluster.record.cluster_id = Some(restored.cluster_id);
    state.cluster.restored = Some(Restore { revision: restored.revision, message: restored.message() });

    Ok(())
}

/// Returns the transport of the seed member. The cluster keeps its CAs, so client certificates stay valid.
fn first_transport(replica: &mut Replica) -> Result<Transport> {
    let desired = desired(&replica.state, &[])?;
    let mut transport = security::desired_listeners(&desired);

    for side in Side::ALL.into_iter().filter(|side| desired.tls.get(*side).under_tls()) {
        if replica.state.authorities.get(side).is_empty() {
            replica.add_authority(side, Timestamp::now())?;
        }
        transport.get_mut(side).trust = replica.authorities(side).observed().trusted();
    }

    Ok(transport)
}
