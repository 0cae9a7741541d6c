//! Decides whether a learner has failed, and whether a failed learner is kept.

use std::time::Duration;

use super::start;
use crate::{
    retries,
    view::{ListedMember, View},
    world::{Failure, Member, elapsed},
};

/// The minimum expected transfer rate to a learner, in bytes per second, assuming a slow network and disk.
const MIN_TRANSFER_RATE: u64 = 5_000_000;

/// Returns how a learner has failed, with a description.
pub(crate) fn failure(view: &View<'_>, learner: &Member) -> Option<(Failure, String)> {
    if let Some(evidence) = learner.data_loss_evidence() {
        return Some((Failure::Data, evidence));
    }

    let limit = catch_up_timeout(view);
    if elapsed(learner.created, view.now) < limit {
        return None;
    }

    let cause =
        start::cause(learner).unwrap_or_else(|| format!("the leader must reach it at {}", learner.peer_url));
    Some((Failure::Timeout, format!("it did not catch up within {} s: {cause}", limit.as_secs())))
}

/// Describes a learner that has failed but is kept, because its predecessor has failed too.
pub(crate) fn hold_reason(view: &View<'_>, learner: &Member) -> Option<String> {
    let (failure, cause) = failure(view, learner)?;
    let hold = retries::hold(view.world, learner, failure, view.now)?;

    // The learner must not stand in the way of a voter's repair.
    if view.unhealthy_managed().any(needs_repair) {
        return None;
    }

    Some(format!("learner {} has failed: {cause}; {hold}", learner.name))
}

fn needs_repair(voter: &ListedMember<'_>) -> bool {
    if voter.data_loss_evidence().is_some() {
        return true;
    }

    voter.member.is_some_and(|member| {
        member.replace_requested || member.crash_loop_log().is_some() || member.data.risk().is_some()
    })
}

/// Returns how long a learner may take to catch up. The limit grows with the database size.
fn catch_up_timeout(view: &View<'_>) -> Duration {
    let sizes = view.voters.iter().filter_map(ListedMember::report).map(|report| report.db_size);
    let bytes = sizes.max().and_then(|size| u64::try_from(size).ok()).unwrap_or_default();
    view.world.policy.learner_timeout + Duration::from_secs(bytes / MIN_TRANSFER_RATE)
}
