//! Sends requests to the leading agent. The requests that can restore quorum also work while no agent leads.

use std::time::Duration;

use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, manifest::hosts::HostSettings};
use quorate_pki::Password;
use quorate_plan::Process;
use tokio::time::{Instant, sleep};

use super::{Admin, LEADER_TIMEOUT, POLL_INTERVAL, Survey};
use crate::{
    error::{HostsError, Result},
    hosts::{
        change_request::ChangeRequest,
        own_ca::NewCas,
        protocol::{Order, Request},
        stored_state::{HostEntry, Replica, StoredState},
    },
    supervisor::logins::Logins,
};

/// How long to wait for a leading agent before a request goes to all agents. Longer than the leader's lease.
pub(super) const LEADERLESS_AFTER: Duration = Duration::from_secs(8);

/// Applies a request to the cluster state on this machine.
type Edit<'e> = &'e dyn Fn(&mut StoredState) -> Result<()>;

impl Admin {
    /// Asks the leading agent to apply a request to the cluster state, and returns the updated state.
    ///
    /// # Errors
    /// Returns an error if the request is rejected, or if no agent leads before the timeout.
    pub async fn request_change(&self, change: ChangeRequest) -> Result<StoredState> {
        // Until the cluster has formed, only the first host leads, and that may be the one that is lost.
        if matches!(change, ChangeRequest::ForgetHost(_))
            && self.survey().await?.replica.state.cluster.record.cluster_id.is_none()
        {
            return self.request_change_in_outage(change).await;
        }

        self.submit(Request::for_change(change), None).await
    }

    /// Stores a spec on the agents that respond. The next leader commits it.
    pub(super) async fn apply_spec_without_leader(
        &self,
        mut replica: Replica,
        spec: EtcdClusterSpec,
    ) -> Result<()> {
        let state = &mut replica.state;
        if spec == state.cluster.spec {
            return Ok(());
        }

        let base = state.cluster.generation;
        ChangeRequest::Apply(Some(Box::new(spec)), Vec::new()).apply(state, Timestamp::now())?;
        state.cluster.generation = base + 1;
        state.extras.uncommitted.edited_from.get_or_insert(base);

        self.store_on_any_host(&replica).await
    }

    /// Records new addresses of hosts, whose members may have lost quorum when the addresses changed.
    ///
    /// # Errors
    /// Returns an error if the addresses are rejected, or if no agent responds.
    pub(crate) async fn move_hosts(&self, hosts: Vec<HostEntry>) -> Result<StoredState> {
        self.request_change_in_outage(ChangeRequest::Apply(None, hosts)).await
    }

    /// Removes `spec.paused`, which may be what keeps a majority of the members stopped.
    ///
    /// # Errors
    /// Returns an error if no agent responds.
    pub async fn resume(&self, state: &StoredState) -> Result<StoredState> {
        let spec = EtcdClusterSpec { paused: false, ..state.cluster.spec.clone() };
        self.request_change_in_outage(ChangeRequest::Apply(Some(Box::new(spec)), Vec::new()))
            .await
    }

    /// Requests that a host's member be stopped safely and kept stopped.
    ///
    /// # Errors
    /// Returns an error if the host is unreachable, if the cluster would lose quorum, or if an agent is too old.
    pub async fn drain(&self, state: &StoredState, host: &HostEntry) -> Result<StoredState> {
        self.agents.request_report(host, &Request::Report).await?;
        self.check_agents(&state.hosts).await?;

        self.request_change(ChangeRequest::Drain(host.spec.name.clone())).await
    }

    /// Returns whether the agent of a host reports that its member is not running.
    pub async fn has_stopped(&self, host: &HostEntry) -> bool {
        let Ok((report, _)) = self.agents.request_report(host, &Request::Report).await else {
            return false;
        };
        report
            .member
            .as_ref()
            .is_none_or(|member| !matches!(member.process, Process::Running { .. }))
    }

    /// Ends the drain of a host, even if another member has failed in the meantime.
    ///
    /// # Errors
    /// Returns an error if the host does not exist, or if no agent responds.
    pub async fn undrain(&self, host: &str) -> Result<StoredState> {
        self.request_change_in_outage(ChangeRequest::Undrain(host.to_owned())).await
    }

    /// Applies the fields of the EtcdHosts document. Sends nothing if they are unchanged.
    ///
    /// # Errors
    /// Returns an error if no agent leads before the timeout.
    pub async fn apply_settings(&self, state: &StoredState, settings: &HostSettings) -> Result<()> {
        let mut desired = state.clone();
        desired.apply_settings(settings)?;
        if desired == *state {
            return Ok(());
        }

        self.request_change(ChangeRequest::from_settings(settings)).await.map(drop)
    }

    /// Begins to replace the cluster's CAs, if there are new ones.
    ///
    /// # Errors
    /// Returns an error if no agent leads before the timeout.
    pub(crate) async fn replace_cas(&self, cas: NewCas) -> Result<()> {
        if cas.is_empty() {
            return Ok(());
        }

        self.submit(Request::ReplaceCas(cas), None).await.map(drop)
    }

    /// Encrypts the users' own passwords with the admin password of the existing cluster.
    ///
    /// # Errors
    /// Returns an error if users have passwords and no agent responds.
    pub(crate) async fn seal(&self, logins: &Logins<Password>) -> Result<Logins> {
        if !logins.has_passwords() {
            return Ok(logins.sealed(None));
        }

        let admin_password = self.survey_with_retries().await?.replica.password;
        Ok(logins.sealed(admin_password.as_ref()))
    }

    /// Applies the passwords and file names of the users. Sends nothing if they are unchanged.
    ///
    /// # Errors
    /// Returns an error if no agent leads before the timeout.
    pub(crate) async fn apply_logins(&self, state: &StoredState, logins: Logins) -> Result<()> {
        if logins == *state.logins() {
            return Ok(());
        }

        self.request_change(ChangeRequest::Logins(logins)).await.map(drop)
    }

    /// Like [`Self::survey_with_retries`], but also waits up to `limit` for an agent to lead.
    ///
    /// # Errors
    /// Returns an error if no agent responds, or if no agent has a cluster.
    pub async fn await_leader(&self, limit: Duration) -> Result<Survey> {
        let deadline = Instant::now() + limit;
        loop {
            let survey = self.survey_with_retries().await?;
            if survey.leader.is_ok() || Instant::now() >= deadline {
                return Ok(survey);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn request_change_in_outage(&self, change: ChangeRequest) -> Result<StoredState> {
        let edit = |state: &mut StoredState| change.clone().apply(state, Timestamp::now());
        self.submit(Request::for_change(change.clone()), Some(&edit)).await
    }

    pub(super) async fn submit(
        &self,
        request: Request,
        without_leader: Option<Edit<'_>>,
    ) -> Result<StoredState> {
        let start = Instant::now();
        loop {
            let Survey { replica, leader } = self.survey().await?;
            let response = match (leader, without_leader) {
                (Ok((host, _)), _) => self.agents.request(&host, &request).await,
                (Err(_), Some(edit)) if start.elapsed() >= LEADERLESS_AFTER => {
                    self.distribute(replica, edit).await
                }
                (Err(error), _) => Err(HostsError::Failed(format!(
                    "{error}, so the cluster cannot be changed: check `quorate status`"
                ))),
            };

            match response {
                Err(HostsError::NotLeading | HostsError::Failed(_)) if start.elapsed() < LEADER_TIMEOUT => {
                    sleep(POLL_INTERVAL).await;
                }
                response => return response,
            }
        }
    }

    /// Sends a changed cluster state to all agents under the term of the last leader, so that any later leader
    /// supersedes it. An agent that misses the change fetches it from the others.
    async fn distribute(&self, mut replica: Replica, edit: Edit<'_>) -> Result<StoredState> {
        let state = &mut replica.state;
        state.extras.uncommitted.edited_from.get_or_insert(state.cluster.generation);
        edit(state)?;
        state.stamp.number += 1;

        self.store_on_any_host(&replica).await?;
        self.remember(&replica)?;
        Ok(replica.state)
    }

    /// Sends a cluster state to all agents. Fails unless one of them stores it.
    async fn store_on_any_host(&self, replica: &Replica) -> Result<()> {
        let responses = self.agents.order_all(replica, Order::Keep).await;
        let is_stored = responses.iter().any(|response| response.is_ok());
        if !is_stored && let Some(Err(error)) = responses.into_iter().next() {
            return Err(error.into());
        }
        Ok(())
    }
}
