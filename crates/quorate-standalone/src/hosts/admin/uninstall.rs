//! Uninstalls Quorate from machines, and takes them out of their cluster.

#![deny(clippy::disallowed_methods)]

use futures::future::try_join_all;
use quorate_api::manifest::hosts::HostSpec;
use quorate_plan::MemberName;

use super::{Installation, configure::shell};
use crate::{
    error::{HostsError, Result},
    hosts::{
        ChangeRequest, gate,
        host_dir::AGENT,
        stored_state::{HostEntry, StoredState},
    },
};

/// An uninstallation that has passed its checks.
#[derive(Debug)]
pub struct Uninstall<'a> {
    installation: &'a Installation,
    wipe: bool,
    /// The names of the hosts that leave a cluster which continues.
    leaving: Vec<String>,
    /// Whether a machine may be the clone of a host that still runs its member.
    may_be_clone: bool,
    /// The name of the cluster, if all its members are deleted.
    pub deleted_cluster: Option<String>,
    /// What the uninstallation leaves behind, and how to remove it.
    pub warnings: Vec<String>,
}

/// What a machine is to the cluster.
enum Identity<'s> {
    Host(&'s HostEntry),
    /// The machine has the disk of this host, which is unreachable at its own address: it has moved, or this is its
    /// clone.
    HostOrClone(&'s HostEntry),
    /// A clone, or a machine that the cluster does not know.
    Other,
}

impl<'a> Uninstall<'a> {
    /// Checks the uninstallation from all inspected machines. `wipe` allows the deletion of members.
    ///
    /// # Errors
    /// Returns an error if a machine is unreachable, if `wipe` is needed, or if a cluster that continues would lose
    /// quorum.
    pub async fn plan(installation: &'a Installation, wipe: bool) -> Result<Self> {
        installation.check(None)?;
        let mut plan = Self {
            installation,
            wipe,
            leaving: Vec::new(),
            may_be_clone: false,
            deleted_cluster: None,
            warnings: Vec::new(),
        };

        let mut has_data = installation.check_empty().is_err();

        // A machine that has lost its cluster state may still run a member.
        let mut is_in_cluster = installation.has_cluster();
        if !is_in_cluster && has_data {
            is_in_cluster = installation.admin.survey().await.is_ok();
        }

        if is_in_cluster {
            let lost_members = plan.consider_cluster().await?;
            if !lost_members.is_empty() {
                has_data = true;
            }
        }

        if has_data && !wipe {
            return Err(HostsError::Refused(format!(
                "cannot uninstall from {}: a member has its data there; move the member away with \
                 `quorate host remove`, or pass --wipe to delete its data",
                plan.names()
            )));
        }

        Ok(plan)
    }

    /// Returns the names of the machines, as a list for messages.
    pub fn names(&self) -> String {
        Vec::from_iter(self.installation.named().map(|host| host.name.as_str())).join(", ")
    }

    /// Determines the effect on the cluster, and returns the members that it may lose.
    async fn consider_cluster(&mut self) -> Result<Vec<MemberName>> {
        let (state, _) = self.installation.cluster_state().await?;

        let affected = self.identify_hosts(&state).await?;
        let lost: Vec<_> = affected
            .iter()
            .filter_map(|host| state.member_on(host))
            .map(|member| member.name.clone())
            .collect();

        let cluster_continues = state.placed().any(|(member, host)| {
            // The member of a forgotten host stays listed until there is a spare.
            let is_forgotten = host.leaving && member.replace;
            !affected.contains(&host) && !is_forgotten
        });
        if !cluster_continues && !affected.is_empty() {
            self.plan_cluster_deletion(&state, &affected);
        } else if !lost.is_empty() {
            self.check_quorum(&lost).await?;
        }

        Ok(lost)
    }

    /// Returns the hosts whose disks are in the machines, and records which of them leave the cluster.
    async fn identify_hosts<'s>(&mut self, state: &'s StoredState) -> Result<Vec<&'s HostEntry>> {
        let identities =
            try_join_all(self.installation.named().map(|machine| identify(machine, state))).await?;

        let mut affected = Vec::new();
        for identity in identities {
            match identity {
                Identity::Host(host) => {
                    self.leaving.push(host.spec.name.clone());
                    affected.push(host);
                }
                Identity::HostOrClone(host) => {
                    self.may_be_clone = true;
                    self.warnings.push(format!(
                        "host {0} stays in the cluster, because the machine with its disk may be a clone; if {0} does not \
                         return at {1}, run `quorate host forget {0}`",
                        host.spec.name,
                        host.spec.host()
                    ));
                    affected.push(host);
                }
                Identity::Other => {}
            }
        }

        Ok(affected)
    }

    fn plan_cluster_deletion(&mut self, state: &StoredState, affected: &[&HostEntry]) {
        self.deleted_cluster = Some(state.cluster.name.clone());
        self.leaving.clear();

        self.warnings = state
            .hosts
            .iter()
            .filter(|host| !affected.contains(host))
            .map(left_behind)
            .collect();
        if self.may_be_clone {
            self.warnings.push(format!(
                "{} is kept, because a machine may be the clone of a host that is still running; delete that directory \
                 once no host is left",
                self.installation.admin.dir.root().display()
            ));
        }
    }

    async fn check_quorum(&self, lost: &[MemberName]) -> Result<()> {
        let refused = |reason: HostsError| {
            HostsError::Refused(format!(
                "cannot uninstall from {}: {reason}; remove one host at a time from a healthy cluster, or uninstall \
                 from all hosts",
                self.names()
            ))
        };

        let admin = &self.installation.admin;
        let survey = admin.survey().await.map_err(refused)?;
        gate::check(&admin.agents, &survey.replica, lost).await.map_err(refused)
    }

    /// Repeats the checks, because a prompt may have been open for long, and uninstalls. Returns the hosts that have
    /// left a cluster which continues.
    ///
    /// # Errors
    /// Returns an error if a check fails now, or if the removal fails on a machine.
    pub async fn run(&self, report: &dyn Fn(&str)) -> Result<Vec<String>> {
        let Self { installation, leaving, may_be_clone, deleted_cluster, .. } =
            Self::plan(self.installation, self.wipe).await?;
        if deleted_cluster != self.deleted_cluster {
            return Err(HostsError::Refused(
                "the members have moved in the meantime: run the command again".into(),
            ));
        }

        installation.remove_all(report).await?;

        let admin = &installation.admin;
        if deleted_cluster.is_some() && !may_be_clone {
            admin.forget_cluster()?;
        } else if !leaving.is_empty() && admin.survey().await.is_err() {
            report(&format!(
                "no agent responds; if the cluster still exists, run `quorate host forget` for {}, and otherwise delete {}",
                leaving.join(", "),
                admin.dir.root().display()
            ));
            return Ok(Vec::new());
        }

        for name in &leaving {
            admin.request_change(ChangeRequest::ForgetHost(name.clone())).await?;
        }
        Ok(leaving)
    }
}

/// A command may name a host by another of its addresses. The agent ID is no proof, because a clone shares it.
async fn identify<'s>(machine: &HostSpec, state: &'s StoredState) -> Result<Identity<'s>> {
    if let Some(host) = state.hosts.iter().find(|host| host.spec.host() == machine.host()) {
        return Ok(Identity::Host(host));
    }

    let file = read_agent_file(machine).await?;
    let Some(host) = state.hosts.iter().find(|host| file.contains(&host.agent.0)) else {
        return Ok(Identity::Other);
    };

    let is_at_own_address =
        matches!(read_agent_file(&host.spec).await, Ok(file) if file.contains(&host.agent.0));
    if !is_at_own_address {
        return Ok(Identity::HostOrClone(host));
    }

    let boot_id = |host| shell(host, "echo; cat /proc/sys/kernel/random/boot_id", &[]);
    let (named, recorded) = futures::future::try_join(boot_id(machine), boot_id(&host.spec)).await?;
    let is_same_machine = named.lines().last() == recorded.lines().last();
    if is_same_machine {
        Ok(Identity::Host(host))
    } else {
        Ok(Identity::Other)
    }
}

async fn read_agent_file(host: &HostSpec) -> Result<String> {
    shell(host, r#"[ ! -e "$1" ] || cat "$1""#, &[&format!("{AGENT}/agent.yaml")]).await
}

fn left_behind(HostEntry { spec, .. }: &HostEntry) -> String {
    let ssh = spec.ssh.as_ref().map(|ssh| format!(" --ssh {ssh}")).unwrap_or_default();
    format!(
        "host {0} is not listed, and keeps its agent and the private keys of the CAs; run \
         `quorate host uninstall {0}={1}{ssh}`",
        spec.name,
        spec.host()
    )
}
