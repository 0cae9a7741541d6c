//! Has the agents try what no reconciler tries: a first member, a spec while no member serves, and the backup store.

use futures::future::{join_all, try_join_all};
use quorate_plan::{MemberTemplate, TrialError, World, quorum, seed::Seed};

use super::Admin;
use crate::{
    hosts::{
        protocol::Request,
        stored_state::{HostEntry, StoredState},
    },
    supervisor::{binaries::Binaries, first_member},
};

impl Admin {
    /// Checks that etcd serves on every host with the spec of a cluster that is about to be created, adopted or migrated.
    ///
    /// # Errors
    /// Returns why etcd does not serve.
    pub async fn try_spec(&self, state: &StoredState) -> Result<(), TrialError> {
        let template = first_member::initial_template(&state.cluster)?;
        try_join_all(state.hosts.iter().map(|host| self.try_first_member(host, &template)))
            .await
            .map(drop)
    }

    /// Returns the error of the stored spec, if it fails its trial on so many hosts that no quorum can run with it.
    ///
    /// The reconciler cannot tell, because it rejects an edit only beside a configuration that works.
    pub async fn rejection(&self, state: &StoredState) -> Option<String> {
        let template = first_member::initial_template(&state.cluster).ok()?;

        let mut causes = Vec::new();
        for result in join_all(state.placed().map(|(_, host)| self.try_first_member(host, &template))).await {
            if let Err(TrialError::Rejected(cause)) = result {
                causes.push(cause);
            }
        }

        let size = state.members.len();
        if size - causes.len() >= quorum(size) {
            return None;
        }
        causes.into_iter().next()
    }

    /// Has the agents try the store in `spec.backup`, because each has its own credentials. Returns a warning if the
    /// hosts do not share the store.
    ///
    /// # Errors
    /// Returns why an agent cannot use the store.
    pub async fn try_store(&self, state: &StoredState) -> Result<Option<String>, TrialError> {
        let Some(policy) = &state.cluster.spec.backup else {
            return Ok(None);
        };

        if state.cluster.spec.paused {
            return Ok(None);
        }

        // Any agent may come to lead.
        let request = &Request::TryStore(state.cluster.name.clone(), Box::new(policy.store.clone()));
        let mut trials = Vec::new();
        for (host, response) in state.hosts.iter().zip(self.agents.reports(state).await) {
            if !host.leaving && response.is_ok() {
                trials.push(async move {
                    let result = self.agents.request::<()>(&host.spec, request).await;
                    result.map_err(|error| error.to_trial_error(&host.spec.name))
                });
            }
        }
        for result in join_all(trials).await {
            result?;
        }

        Ok(self.share(state, &policy.store).await.and_then(|share| share.problem()))
    }

    /// Finds the configuration with which a restored member serves on `host`. If this machine has to read a backup, the
    /// version must be among its `binaries`.
    pub(crate) async fn try_seed(
        &self,
        world: &World,
        host: &HostEntry,
        binaries: Option<&Binaries>,
    ) -> Result<Seed, TrialError> {
        let seed = first_member::try_seed(world, async |config| {
            if let Some(binaries) = binaries
                && binaries.get(config.version).is_none()
            {
                return Err(TrialError::Unknown(binaries.missing(config.version)));
            }
            self.try_first_member(host, config).await
        });
        Box::pin(seed).await
    }

    async fn try_first_member(&self, host: &HostEntry, template: &MemberTemplate) -> Result<(), TrialError> {
        // The trial has a long deadline, so make sure first that the agent responds.
        if let Err(error) = self.agents.request_report(host, &Request::Report).await {
            return Err(TrialError::Unknown(format!("{}: {error}", host.spec.name)));
        }

        let request = Request::TryFirstMember(Box::new(template.clone()));
        self.agents
            .request(&host.spec, &request)
            .await
            .map_err(|error| error.to_trial_error(&host.spec.name))
    }
}
