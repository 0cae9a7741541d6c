//! Finds a machine that has the hosts' backup store. A directory of the command's own machine may be another one.

use std::collections::BTreeMap;

use futures::future::join_all;
use quorate_api::BackupStore;
use quorate_plan::backups::StoreCheck;

use super::Admin;
use crate::{
    backups::query::StoreQuery,
    error::{HostsError, Result},
    hosts::{
        protocol::Request,
        share::{self, StoreVisibility},
        stored_state::{HostEntry, StoredState},
    },
};

impl Admin {
    /// Asks the hosts what they see at the path of `store`, if that is the directory in `spec.backup`.
    pub(crate) async fn share(&self, state: &StoredState, store: &BackupStore) -> Option<StoreVisibility> {
        if !share::is_directory(state, store) {
            return None;
        }
        StoreVisibility::from_reports(state, &self.agents.reports(state).await)
    }

    /// Refuses a store that only the hosts have.
    pub(crate) async fn check_share(&self, state: &StoredState, store: &BackupStore) -> Result<()> {
        if !self.dir.is_of_agent()
            && let Some(share) = self.share(state, store).await
            && let Err(error) = share.check_this_machine().await
        {
            return Err(HostsError::Refused(format!("{error}, or name another store with --store")));
        }
        Ok(())
    }

    /// Checks the store on the hosts that respond, which have its mount or its credentials. If none can, checks it on
    /// this machine.
    pub(crate) async fn query_store(&self, state: &StoredState, query: &StoreQuery) -> StoreCheck {
        let reports = self.agents.reports(state).await;
        let share = StoreVisibility::from_reports(state, &reports);

        let mut requests = Vec::new();
        for (host, response) in state.hosts.iter().zip(&reports) {
            if response.is_ok() {
                requests.push(self.query_on_host(host, query));
            }
        }
        let mut checks = join_all(requests).await;

        if checks.iter().all(|(_, check)| check.problem.is_some()) {
            checks.push(("this machine", self.query_here(share.as_ref(), query).await));
        }

        let mut check = most_complete(checks);
        check.problem = share.and_then(|share| share.problem()).or(check.problem);
        check
    }

    async fn query_on_host<'h>(&self, host: &'h HostEntry, query: &StoreQuery) -> (&'h str, StoreCheck) {
        let response = self
            .agents
            .request(&host.spec, &Request::CheckStore(Box::new(query.clone())))
            .await;
        (&host.spec.name, response.unwrap_or_else(|error| StoreCheck::failed(None, &error)))
    }

    async fn query_here(&self, share: Option<&StoreVisibility>, query: &StoreQuery) -> StoreCheck {
        if !self.dir.is_of_agent()
            && let Some(share) = share
            && let Err(error) = share.check_this_machine().await
        {
            return StoreCheck::failed(None, &error);
        }
        query.run().await
    }
}

/// Combines the checks of several machines. The result has a problem only if each of them has one.
fn most_complete(checks: Vec<(&str, StoreCheck)>) -> StoreCheck {
    let mut machines_by_problem: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (machine, check) in &checks {
        if let Some(problem) = &check.problem {
            machines_by_problem.entry(problem.clone()).or_default().push(machine);
        }
    }
    let problems: Vec<_> = machines_by_problem
        .iter()
        .map(|(problem, machines)| format!("on {}: {problem}", machines.join(", ")))
        .collect();

    let best = checks.into_iter().map(|(_, check)| check).max_by_key(|check| {
        let range = check.newest.as_ref().and_then(|backup| backup.restorable.as_ref());
        (check.problem.is_none(), range.map(|range| range.until_revision))
    });

    let mut check = best.unwrap_or_default();
    if check.problem.is_some() {
        check.problem = Some(problems.join("; "));
    }
    check
}
