//! Tries a change for the leading agent, while the member keeps serving.

use quorate_etcd::Endpoint;
use quorate_plan::{MemberTemplate, TrialError};

use super::Agent;
use crate::{
    error::Result,
    hosts::protocol::Trial,
    supervisor::{binaries::Binaries, first_member},
};

impl Agent {
    /// Returns the result of a trial, or the error that kept this agent from beginning it.
    pub(super) async fn run_trial(&self, trial: Trial) -> Result<std::result::Result<(), TrialError>> {
        // No start follows the stop, and the fault may be the very reason for the maintenance.
        if matches!(trial, Trial::Restart(..)) && self.stays_stopped() {
            return Ok(Err(TrialError::Skipped));
        }

        // This also restores CA files that were deleted.
        self.saved.set(false);
        self.save()?;

        match trial {
            Trial::Restart(name, template) => {
                self.check_own_member(&name)?;
                Ok(self.members.try_restart(&name, &template, self.desired_site()).await)
            }
            Trial::Successor(template, bytes) => {
                // A manually started member has no directory here.
                let member_dir = self.member().map(|name| self.dir.member(&name));
                let working_dir = member_dir.as_ref().map_or(self.dir.root(), |dir| dir.root());
                Ok(self.members.try_successor(&template, bytes, working_dir).await)
            }
            Trial::Ca(side, id) => {
                Ok(self.members.try_authority(side, &id, self.other_member().as_ref()).await?)
            }
        }
    }

    pub(super) async fn try_first_member(&self, template: &MemberTemplate) -> Result<()> {
        Ok(first_member::try_template(&self.dir, &Binaries::installed(&self.binary_dir), template).await?)
    }

    fn stays_stopped(&self) -> bool {
        self.is_drained() || self.shutting_down.get()
    }

    fn is_drained(&self) -> bool {
        let Some(replica) = self.replica() else {
            return false;
        };
        let state = &replica.state;
        state.host_of(&self.id()).is_some_and(|host| state.is_drained(&host.spec.name))
    }

    /// Returns the oldest member on another host, which also checks a certificate against this host's source address.
    fn other_member(&self) -> Option<Endpoint> {
        let replica = self.replica()?;
        let (member, host) = replica
            .state
            .placed()
            .find(|(member, _)| member.started && member.agent != self.id())?;
        Some(replica.state.site(&host.spec).endpoint(&member.template.transport))
    }
}
