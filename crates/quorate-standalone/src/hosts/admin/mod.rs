//! The operations behind the commands for a multi-host cluster. They run on an administrator's machine or on
//! any of the hosts.

mod check;
mod configure;
mod credentials;
mod diagnostics;
mod exposure;
mod install;
mod password;
mod requests;
mod restore;
pub mod setup;
mod ssh;
mod store;
mod trials;
pub mod uninstall;
mod unmanaged;
pub mod update;
mod urls;

use std::{fs, io, os::unix::fs::DirBuilderExt, path::Path, time::Duration};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

pub(crate) use self::restore::History;
pub use self::{
    install::{Installation, default_version},
    restore::losses,
    unmanaged::{adopt, check_successors},
};
use quorate_api::manifest::hosts::HostSpec;
use quorate_pki::SecretKey;
use quorate_plan::{
    self as plan, Decision, MemberName, Policy, Side, WaitingOn, World,
    auth::UserState,
    status::{ClusterStatus, ConditionType, Reason},
};
use quorate_reconciler::Observed;
use quorate_util::files::{self, FileError};

use super::{
    client::Agents,
    gate,
    host_dir::HostDir,
    observe,
    protocol::{AgentView, Order, Request},
    stored_state::{HostEntry, Replica, StoredState},
};
use crate::{
    error::{HostsError, Result},
    supervisor::{
        leftovers,
        tls::{UserFiles, ensure_password, import_password, remove_certificates, renew_client_leaf},
    },
};

/// How long a command waits for a leading agent: etcd has to elect a leader, and then the lease of the
/// previous leading agent has to expire.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A client for the agents of a cluster.
#[derive(Debug)]
pub struct Admin {
    /// The directory that the client was opened from.
    pub dir: HostDir,
    pem: SecretKey,
    agents: Agents,
    /// The hosts to query first.
    hosts: Vec<HostSpec>,
}

/// The combined result of querying the agents.
#[derive(Debug)]
pub struct Survey {
    /// The newest cluster state.
    pub replica: Replica,
    /// The host of the leading agent and the status that it reports, or the reason why no agent leads.
    pub leader: std::result::Result<(HostSpec, ClusterStatus), String>,
}

impl Admin {
    /// Opens a directory without contacting any agent.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read.
    pub fn open(dir: HostDir) -> Result<Self> {
        let pem = SecretKey::new(files::read(&dir.authority())?.unwrap_or_default());
        Self::new(dir, pem, &[])
    }

    fn new(dir: HostDir, pem: SecretKey, named: &[HostSpec]) -> Result<Self> {
        let known = dir
            .read_replica()?
            .into_iter()
            .flat_map(|replica| replica.state.hosts)
            .map(|host| host.spec);
        let others = known.filter(|host| !named.iter().any(|other| is_same_agent(other, host)));
        let hosts = others.chain(named.iter().cloned()).collect();

        Ok(Self { agents: Agents::new(&pem)?, dir, pem, hosts })
    }

    /// Queries all agents concurrently until the leading agent responds.
    ///
    /// # Errors
    /// Returns an error if no agent responds or no agent has a cluster.
    pub async fn survey(&self) -> Result<Survey> {
        let ask = |host: HostSpec| async move {
            (self.agents.request::<AgentView>(&host, &Request::View).await, host)
        };
        let mut hosts = self.hosts.clone();
        let mut requests: FuturesUnordered<_> = hosts.iter().cloned().map(ask).collect();

        let mut newest: Option<Replica> = None;
        let mut leader = None;
        let mut election_error = None;
        let mut errors = Vec::new();
        while leader.is_none()
            && let Some((response, host)) = requests.next().await
        {
            let view = match response {
                Ok(view) => view,
                Err(error) => {
                    errors.push(error.to_string());
                    continue;
                }
            };
            let Some(replica) = view.replica else {
                continue;
            };

            // The local list of hosts may be out of date.
            for HostEntry { spec, .. } in &replica.state.hosts {
                if !hosts.iter().any(|other| is_same_agent(other, spec)) {
                    hosts.push(spec.clone());
                    requests.push(ask(spec.clone()));
                }
            }

            newest = match newest {
                Some(known) => Some(known.merged(replica)),
                None => Some(replica),
            };
            leader = view.status.map(|status| (host, status));
            election_error = election_error.or(view.election_error);
        }

        let Some(replica) = newest else {
            if !errors.is_empty() {
                return Err(HostsError::Failed(errors.join("\n")));
            }
            return Err(HostsError::NotFound(
                "no host has a cluster yet: create one with `quorate up -f FILE`".into(),
            ));
        };

        self.remember(&replica)?;
        Ok(Survey { replica, leader: leader.ok_or_else(|| no_leader_message(errors, election_error)) })
    }

    /// Like [`Self::survey`], but retries, for commands that wait anyway. All hosts may be briefly too busy
    /// to respond while they start their members.
    ///
    /// # Errors
    /// Returns an error if no agent responds before the timeout, or if no agent has a cluster.
    pub async fn survey_with_retries(&self) -> Result<Survey> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            match self.survey().await {
                Err(HostsError::Failed(_)) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                survey => return survey,
            }
        }
    }

    /// Returns the hosts of the cluster. Falls back to the last known hosts if no agent reports them.
    pub async fn hosts(&self) -> Vec<HostSpec> {
        match self.survey().await {
            Ok(survey) => survey.replica.state.hosts.into_iter().map(|host| host.spec).collect(),
            Err(_) => self.hosts.clone(),
        }
    }

    /// Returns the cluster state that was last saved in the directory. Only its hosts are kept up to date.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read.
    pub fn remembered(&self) -> Result<Option<StoredState>> {
        Ok(self.dir.read_replica()?.map(|replica| replica.state))
    }

    /// Saves the host addresses, the agent CA, the admin credentials and a client certificate in an
    /// administrator's directory. The keys of etcd's CAs stay on the hosts.
    fn remember(&self, replica: &Replica) -> Result<()> {
        if self.dir.is_of_agent() {
            return Ok(());
        }

        // Several commands may run at once.
        let root = self.dir.root();
        let _lock = create_and_lock(root).map_err(|error| FileError::io("opening", root, error))?;

        let known = self.dir.read_replica()?;
        if known.is_none_or(|known| known.state.hosts != replica.state.hosts) {
            self.dir.write_replica(&replica.state.clone().into())?;
        }
        if !files::exists(&self.dir.authority())? {
            files::write_private(&self.dir.authority(), self.pem.reveal())?;
        }
        if let Some(password) = &replica.password {
            import_password(&self.dir, password)?;
            // All hosts may be lost without a wipe. A directory that is read-only can create no other cluster.
            if let Err(error) = leftovers::record_password(&self.dir, None) {
                tracing::debug!(%error, "failed to list the admin password as a leftover");
            }
        }

        let authorities = replica.authorities(Side::Client);
        let name = replica.state.admin_name();
        Ok(renew_client_leaf(&self.dir, &authorities, name, Policy::default().certificate_lifetime)?)
    }

    /// Writes the credentials of all users to an administrator's directory. Does nothing in an agent's
    /// directory, where the agent maintains them.
    ///
    /// # Errors
    /// Returns an error if the files cannot be written.
    pub fn distribute_credentials(&self, replica: &Replica, status: &ClusterStatus) -> Result<()> {
        if self.dir.is_of_agent() {
            return Ok(());
        }

        let state = &replica.state;
        let users = state
            .cluster
            .users
            .keys()
            .map(|name| (name.clone(), user_state(state, status, name)))
            .collect();

        let files = UserFiles {
            users,
            logins: state.logins().clone(),
            generations: state.cluster.configurations.password_generations.clone(),
            passwords: !observe::desired(state, &[])?.knows_clients(),
            endpoints: status.members.iter().map(|member| member.client_url.clone()).collect(),
        };
        Ok(files.sync(
            &self.dir,
            &replica.authorities(Side::Client),
            Policy::default().certificate_lifetime,
        )?)
    }

    /// Returns the status reported by the leading agent. If no agent leads, as during an outage, computes the
    /// status by observing the cluster from this machine.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn status(&self, survey: &Survey) -> Result<ClusterStatus> {
        let reason = match &survey.leader {
            Ok((_, status)) => return Ok(status.clone()),
            Err(reason) => reason,
        };

        let decision = Decision::Wait {
            on: WaitingOn::Evidence,
            operation: None,
            reason: reason.clone(),
            requeue_after: POLL_INTERVAL,
        };
        let world = self.observe(&survey.replica).await?;
        let status = plan::status::describe(&world, &decision, None, None, Timestamp::now());
        Ok(unmanaged(status, reason))
    }

    /// Observes the hosts once without changing anything on them.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn probe(&self, replica: &Replica) -> Result<Observed> {
        gate::probe(&self.agents, replica).await
    }

    /// Like [`Self::probe`], but also queries the etcd members.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn observe(&self, replica: &Replica) -> Result<World> {
        gate::world(&self.agents, replica).await
    }

    /// Sends the initial state of a new or restored cluster to the `first` host. The agents then continue on
    /// their own.
    ///
    /// # Errors
    /// Returns an error if that host does not store the state.
    pub async fn found(&self, replica: &Replica, first: &HostEntry) -> Result<()> {
        self.remember(replica)?;
        let replica = &Replica { password: Some(ensure_password(&self.dir)?), ..replica.clone() };
        self.agents.order(first, replica, Order::Keep).await?;

        // Members from before a restore must not accept any more writes.
        self.agents.order_all(replica, Order::Follow).await;
        Ok(())
    }

    /// Returns whether the host's agent responds with the expected agent ID.
    pub async fn responds(&self, host: &HostEntry) -> bool {
        self.entry(&host.spec).await.is_ok_and(|entry| entry.agent == host.agent)
    }

    /// Returns the etcd flags of a member, or `None` if its agent does not report them.
    pub async fn flags(&self, host: &HostEntry, name: &MemberName) -> Option<Vec<String>> {
        self.agents.request(&host.spec, &Request::Flags(name.clone())).await.ok()?
    }

    /// Tells all agents to keep their members stopped or, if `down` is false, to run them again.
    ///
    /// # Errors
    /// Returns an error that lists the hosts on which the request failed.
    pub async fn down(&self, state: &StoredState, down: bool) -> Result<()> {
        self.request_all(state, &Request::Down(down)).await
    }

    /// Tells all agents to delete their data and leave the cluster.
    ///
    /// # Errors
    /// Returns an error that lists the hosts on which the request failed.
    pub async fn wipe(&self, state: &StoredState) -> Result<()> {
        self.request_all(state, &Request::Wipe).await?;
        leftovers::record_password(&self.dir, Some(&state.cluster.uid))?;
        self.forget_cluster()
    }

    /// Deletes the keys and the state of a deleted cluster from the directory.
    ///
    /// # Errors
    /// Returns an error if a file cannot be deleted.
    pub(crate) fn forget_cluster(&self) -> Result<()> {
        remove_certificates(&self.dir)?;
        files::remove(&self.dir.authority())?;
        files::remove(&self.dir.state_file())?;
        Ok(())
    }

    async fn request_all(&self, state: &StoredState, request: &Request) -> Result<()> {
        let requests = state.hosts.iter().map(|host| self.agents.request::<()>(&host.spec, request));
        collect_results(join_all(requests).await).map(drop)
    }
}

fn is_same_agent(left: &HostSpec, right: &HostSpec) -> bool {
    left.host() == right.host() && left.port == right.port
}

fn no_leader_message(mut errors: Vec<String>, election_error: Option<String>) -> String {
    // An unreachable agent may be leading.
    let scope = if errors.is_empty() {
        ""
    } else {
        " among those that respond"
    };

    errors.sort();
    errors.extend(election_error);
    let details = errors.join("; ");

    if details.is_empty() {
        format!("there is no leading agent{scope}")
    } else {
        format!("there is no leading agent{scope} ({details})")
    }
}

/// Creates a private directory, and waits for its lock. The returned file holds the lock.
fn create_and_lock(dir: &Path) -> io::Result<fs::File> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;

    let file = fs::File::open(dir)?;
    file.lock()?;
    Ok(file)
}

fn user_state(state: &StoredState, status: &ClusterStatus, user: &str) -> UserState {
    // The cluster state lags one reconcile pass behind the status.
    if status.holds(ConditionType::AuthReady) {
        return UserState::Ready;
    }
    state.user_files.users.get(user).copied().unwrap_or(UserState::Pending)
}

/// Marks a status as that of a cluster without a leading agent. However well its members are, nothing repairs
/// them or takes backups.
pub(super) fn unmanaged(mut status: ClusterStatus, reason: &str) -> ClusterStatus {
    let message = format!("{reason}, so repairs and backups may have stopped; check the agents' logs");

    for condition in &mut status.conditions {
        if matches!(condition.reason(), Some(Reason::Abandoned | Reason::Asleep)) {
            continue;
        }
        let value = match condition.kind() {
            Some(ConditionType::Ready) if condition.is_true() => "False",
            Some(ConditionType::Degraded) if !condition.is_true() => "True",
            // Only the leading agent is sure to know every member. This copy of the state may predate one.
            Some(ConditionType::Degraded) if condition.reason() == Some(Reason::AddedByHand) => "True",
            _ => continue,
        };

        condition.status = value.into();
        condition.reason = Reason::NotObserved.name().into();
        condition.message.clone_from(&message);
    }

    status
}

/// Collects the results of all hosts. The error lists every failure, so that the user can fix them all at
/// once.
fn collect_results<T>(responses: impl IntoIterator<Item = Result<T>>) -> Result<Vec<T>> {
    let mut values = Vec::new();
    let mut errors = Vec::new();
    for response in responses {
        match response {
            Ok(value) => values.push(value),
            Err(error) => errors.push(error.to_string()),
        }
    }

    if errors.is_empty() {
        Ok(values)
    } else {
        Err(HostsError::Failed(errors.join("\n")))
    }
}
