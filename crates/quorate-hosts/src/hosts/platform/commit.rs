//! Commits the leading agent's changes to the cluster state.

use std::rc::Rc;

use quorate_api::Tls;
use quorate_plan::quorum;

use super::HostsPlatform;
use crate::hosts::{
    error::{HostsError, Result},
    gate,
    protocol::Order,
    stored_state::{Replica, StoredState},
};

impl HostsPlatform {
    /// Changes the cluster state. The change is committed once etcd stores it. If etcd does not exist yet or
    /// is out of space, it is committed once a majority of the hosts stores it.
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
        edit(&mut next.register)?;
        gate::check(&self.agents, &before, &gate::taken_down(&before.register, &next.register)).await?;
        Box::pin(self.commit(next)).await?;
        self.requested.notify_one();
        Ok(self.replica().register.clone())
    }

    async fn commit(&self, mut next: Replica) -> Result<()> {
        let before = self.replica();
        next.register.record_removed_hosts(&before.register, self.agents.authority.id());
        next.register.extras.replaced_exposed_members &=
            Tls::server_only(next.register.cluster.spec.tls.as_ref());
        if next.keys != before.keys || next.password != before.password {
            // Distribute the secrets first, so that the state never refers to one that could be lost with one host.
            self.replicate(&before.with_secrets_of(&next)).await?;
        }
        // A failed write may still have reached etcd or a host. The unchanged state gets a higher stamp so
        // that it supersedes that write.
        let mut unchanged = Replica::clone(&before);
        next.register.stamp.number += 1;
        unchanged.register.stamp.number += 2;
        let written = self.write(&next).await;
        self.replica.replace(Rc::new(if written.is_ok() { next } else { unchanged }));
        written
    }

    async fn write(&self, replica: &Replica) -> Result<()> {
        if let Some((election, lease)) = &self.elected {
            if election.write(lease, &self.agents.authority.sign(&replica.register)?).await? {
                return Ok(());
            }
            election.confirm(lease).await?;
        }
        self.replicate(replica).await
    }

    /// Writes the cluster state to disk on a majority of the hosts that have a member.
    pub(super) async fn replicate(&self, replica: &Replica) -> Result<()> {
        let state = &replica.register;
        let responses = state.hosts.iter().zip(self.agents.order_all(replica, Order::Keep).await);
        let counting =
            responses.filter(|(host, _)| self.elected.is_none() || state.member_on(host).is_some());
        let (succeeded, mut failed): (Vec<_>, Vec<_>) = counting
            .map(|(_, response)| response.map(drop).map_err(HostsError::from))
            .partition(Result::is_ok);
        if succeeded.len() >= quorum(succeeded.len() + failed.len()) {
            Ok(())
        } else {
            failed.pop().unwrap_or(Ok(()))
        }
    }
}
