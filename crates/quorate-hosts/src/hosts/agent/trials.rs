//! Tries a change for the leading agent, while the member keeps serving.

use quorate_etcd::Endpoint;
use quorate_plan::{Change, TrialError};

use super::Agent;
use crate::hosts::{error::Result, protocol::Trial};

impl Agent {
    pub(super) async fn run_trial(&self, trial: Trial) -> Result<()> {
        // No start follows the stop, and the fault may be the very reason for the maintenance.
        if matches!(trial, Trial::Restart(..)) && self.stays_stopped() {
            return Ok(());
        }
        // This also restores CA files that were deleted.
        self.saved.set(false);
        self.save()?;
        match trial {
            Trial::Restart(name, template) => {
                self.members
                    .prepare(self.check_own_member(&name)?, &Change::Restart(template), self.desired_site())
                    .await?
            }
            Trial::Successor(template, bytes) => self
                .members
                .prepare_new(&template, bytes)
                .map_err(|error| TrialError::Rejected(error.to_string()))?,
            Trial::Authority(side, id) => {
                self.members.try_authority(side, &id, self.other_member().as_ref()).await??
            }
        }
        Ok(())
    }

    fn stays_stopped(&self) -> bool {
        let is_drained = self.replica().is_some_and(|replica| {
            replica
                .register
                .host_of(&self.id())
                .is_some_and(|host| replica.register.is_drained(&host.spec.name))
        });
        is_drained || self.shutting_down.get()
    }

    /// Returns the oldest member on another host, which also checks a certificate against this host's source address.
    fn other_member(&self) -> Option<Endpoint> {
        let replica = self.replica()?;
        let (member, host) =
            replica.register.placed().find(|(member, _)| member.started && member.agent != self.id())?;
        Some(replica.register.site(&host.spec).endpoint(&member.recipe.transport))
    }
}
