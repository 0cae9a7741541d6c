//! Commits the leading agent's changes to the cluster state.

use std::rc::Rc;

use quorate_api::Tls;
use quorate_plan::quorum;

use super::HostsPlatform;
use crate::{
    error::{HostsError, Result},
    hosts::{
        client::ReportResult,
        gate,
        protocol::{AgentView, Order, Request},
        stored_state::{Replica, StateVersion, StoredState, Uncommitted},
    },
};

impl HostsPlatform {
    /// Takes over with the newest cluster state found in etcd or on any host. etcd alone is not enough: a
    /// client may have deleted the key, and a restored backup contains an old value. After the next order,
    /// the hosts reject the previous leader.
    pub(crate) async fn take_over(&self) -> Result<()> {
        let mut replica = Replica::clone(&self.replica());
        let epoch = replica.state.stamp.epoch;

        if let Some((election, _)) = &self.elected
            && let Some(stored) =
                election.read().await?.and_then(|value| self.agents.authority.verify(&value))
        {
            // With equal stamps etcd wins, because the hosts' copy may be an edit that was made without a leader.
            if stored.cluster.uid == replica.state.cluster.uid {
                replica = Replica::from(stored).merged(replica);
            }
        }

        let mut replica = self.agents.newest(replica).await;
        if !replica.has_current_password() {
            return Err(HostsError::Failed("no reachable agent has the current admin password".into()));
        }

        replica.state.stamp = self.takeover_version(epoch, replica.state.stamp).await?;
        self.replica.replace(Rc::new(replica));
        self.change(|_| Ok(())).await
    }

    /// Returns the stamp under which this leader writes. Fails if the newest `known` stamp fences it.
    async fn takeover_version(&self, epoch: u64, known: StateVersion) -> Result<StateVersion> {
        let mut stamp = match &self.elected {
            Some((_, lease)) => StateVersion { epoch, term: lease.term, raft_term: lease.raft_term, ..known },
            None => StateVersion { epoch, term: 0, raft_term: 0, ..known },
        };

        if let Some((election, lease)) = &self.elected
            && lease.term <= known.term
        {
            // If this agent still holds the leader key, the known term cannot be that of a later leader.
            election.confirm(lease).await?;
            stamp = stamp.after(known);
        }

        if stamp.is_fenced_by(known) {
            return Err(HostsError::NotLeading);
        }
        Ok(stamp)
    }

    /// Commits an edit of the spec that a host accepted while it could not reach this leader.
    pub(super) async fn commit_edits(&self, state: &StoredState, reports: &[ReportResult]) -> Result<()> {
        if self.is_leaderless {
            return Ok(());
        }

        for (host, response) in state.hosts.iter().zip(reports) {
            let Ok((report, _)) = response else {
                continue;
            };
            let has_newer_edit =
                report.uncommitted_generation > Some(self.replica().state.cluster.generation);
            if !has_newer_edit {
                continue;
            }

            let view = self.agents.request(&host.spec, &Request::View).await;
            if let Ok(AgentView { replica: Some(edited), .. }) = view
                && edited.state.extras.uncommitted.edited_from == Some(state.cluster.generation)
            {
                self.request(|state| {
                    state.merge_uncommitted(&edited.state);
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Changes the cluster state. The change is committed once etcd stores it. If etcd does not exist yet or
    /// refuses the write, it is committed once a majority of the hosts stores it.
    pub(super) async fn change(&self, edit: impl FnOnce(&mut Replica) -> Result<()>) -> Result<()> {
        let _writing = self.writing.lock().await;
        let mut next = Replica::clone(&self.replica());
        edit(&mut next)?;
        Box::pin(self.commit(next)).await
    }

    /// Applies a command's request, unless that costs the quorum. Returns the updated cluster state.
    pub(super) async fn request(
        &self,
        edit: impl FnOnce(&mut StoredState) -> Result<()>,
    ) -> Result<StoredState> {
        let _writing = self.writing.lock().await;
        let before = self.replica();
        let mut next = Replica::clone(&before);
        edit(&mut next.state)?;

        let taken_down = gate::taken_down(&before.state, &next.state);
        gate::check(&self.agents, &before, &taken_down).await?;
        Box::pin(self.commit(next)).await?;

        self.requested.notify_one();
        Ok(self.replica().state.clone())
    }

    async fn commit(&self, mut next: Replica) -> Result<()> {
        if self.is_leaderless {
            next.state.extras.uncommitted.repairs += 1;
            self.replica.replace(Rc::new(next));
            return Ok(());
        }

        let before = self.replica();
        // Before the cluster has formed, no term fences a leader whose host was removed.
        if self.elected.is_none() && before.state.host_of(&self.own_id).is_none() {
            return Err(HostsError::NotLeading);
        }

        next.state.extras.uncommitted = Uncommitted::default();
        next.state.record_removed_hosts(&before.state, self.agents.authority.id());
        if !Tls::server_only(next.state.cluster.spec.tls.as_ref()) {
            next.state.extras.replaced_exposed_members = false;
        }

        if next.keys != before.keys || next.password != before.password {
            // Distribute the secrets first, so that the state never refers to one that could be lost with one host.
            self.replicate(&before.with_secrets_of(&next)).await?;
        }

        // A failed write may still have reached etcd or a host. The unchanged state gets a higher stamp so
        // that it supersedes that write.
        let mut unchanged = Replica::clone(&before);
        next.state.stamp.number += 1;
        unchanged.state.stamp.number += 2;

        let written = self.write(&next).await;
        self.replica.replace(Rc::new(if written.is_ok() { next } else { unchanged }));
        written
    }

    async fn write(&self, replica: &Replica) -> Result<()> {
        if let Some((election, lease)) = &self.elected {
            let signed = self.agents.authority.sign(&replica.state)?;
            let is_stored = election.write(lease, &signed).await?;
            if is_stored {
                return Ok(());
            }
            election.confirm(lease).await?;
        }

        self.replicate(replica).await
    }

    /// Writes the cluster state to disk on a majority of the hosts that have a member.
    pub(super) async fn replicate(&self, replica: &Replica) -> Result<()> {
        let state = &replica.state;
        let responses = self.agents.order_all(replica, Order::Keep).await;

        let (succeeded, mut failed): (Vec<_>, Vec<_>) = state
            .hosts
            .iter()
            .zip(responses)
            .filter(|(host, _)| self.elected.is_none() || state.member_on(host).is_some())
            .map(|(_, response)| response.map(drop).map_err(HostsError::from))
            .partition(Result::is_ok);

        if succeeded.len() >= quorum(succeeded.len() + failed.len()) {
            Ok(())
        } else {
            failed.pop().unwrap_or(Ok(()))
        }
    }
}
