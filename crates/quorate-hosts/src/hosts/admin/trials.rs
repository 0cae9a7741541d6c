//! Has the agents try the first member of a new or restored cluster.

use futures::future::try_join_all;
use quorate_plan::{MemberTemplate, TrialError};

use super::Admin;
use crate::{
    hosts::{
        error::{HostsError, Result},
        protocol::Request,
        stored_state::{HostEntry, Replica, StoredState},
    },
    process::{
        binaries::Binaries,
        first_member::{self, Choice},
    },
};

/// Checks that etcd serves on every host with the spec of a cluster that is about to be created, adopted or migrated.
///
/// # Errors
/// Returns why etcd does not serve.
pub async fn try_spec(admin: &Admin, state: &StoredState) -> std::result::Result<(), TrialError> {
    let template = first_member::initial_template(&state.cluster)?;
    try_join_all(state.hosts.iter().map(|host| admin.try_first_member(host, &template))).await.map(drop)
}

impl Admin {
    /// Finds the configuration with which a restored member serves on `host`. If this machine has to read a backup, the
    /// version must be among its `binaries`.
    pub(crate) async fn choose(
        &self,
        replica: &Replica,
        host: &HostEntry,
        binaries: Option<&Binaries>,
    ) -> Result<std::result::Result<Choice, TrialError>> {
        let world = Box::pin(super::observe(self, replica)).await?;
        let choice = Choice::first_passing(&world, async |template| {
            if let Some(binaries) = binaries
                && binaries.get(template.version).is_none()
            {
                return Err(TrialError::Unknown(binaries.missing(template.version)));
            }
            self.try_first_member(host, template).await
        });
        Ok(Box::pin(choice).await)
    }

    async fn try_first_member(
        &self,
        host: &HostEntry,
        template: &MemberTemplate,
    ) -> std::result::Result<(), TrialError> {
        let on_host = |error: HostsError| error.of_trial_on(&host.spec.name);
        let (report, _) = self
            .agents
            .request_report(host, &Request::Report)
            .await
            .map_err(|error| on_host(error.into()))?;
        if report.tracks_configurations {
            let request = Request::TryFirstMember(Box::new(template.clone()));
            return self.agents.request(&host.spec, &request).await.map_err(on_host);
        }

        // This machine runs the trial for an older agent, if it has the binary.
        let binaries = self.folder.binaries();
        if binaries.get(template.version).is_none() {
            return Ok(());
        }
        first_member::try_template(&self.folder, &binaries, template).await
    }
}
