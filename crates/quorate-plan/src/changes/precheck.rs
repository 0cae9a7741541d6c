//! Has the voters' data compared before a scale-out or a requested replacement copies the leader's.
//!
//! The comparison runs while the new member is provisioned, or while the old one is drained. Any result ends the wait,
//! and a difference then stops the change by the usual rules. Repairs, node drains, migrations and the growth after a
//! restore do not wait.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use super::{
    outgoing::{self, Cause},
    reservation,
};
use crate::{quorum::ClusterSize, view::View};

/// How long after its start a change continues without a result.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether a change has begun that must not copy data until the next comparison has ended.
pub(crate) fn is_pending(view: &View<'_>) -> bool {
    let Some(begun) = begun(view) else {
        return false;
    };

    let has_result = view.world.divergence.as_ref().is_some_and(|last| last.at >= begun);
    // The start may be in the future, because another clock has recorded it.
    !has_result && view.now.duration_since(begun).unsigned_abs() < TIMEOUT
}

/// Returns when a change began that has yet to add its learner or to remove its voter.
fn begun(view: &View<'_>) -> Option<Timestamp> {
    if !view.learners.is_empty() || view.world.record.open_join().is_some() {
        return None;
    }
    let reserved = reservation::usable(view).first().map(|member| member.created);

    match outgoing::awaiting_successor(view) {
        Some(voter) if voter.cause == Cause::Request && voter.entry.is_healthy(view.world) => {
            voter.member.draining_since().or(reserved)
        }
        None if is_start_of_scale_out(view) => reserved,
        Some(_) | None => None,
    }
}

/// A cluster that is repaired or restored has other voters than at its last comparison, or too few.
fn is_start_of_scale_out(view: &View<'_>) -> bool {
    let voters: BTreeSet<_> = view.managed_voters().map(|entry| entry.listed.id).collect();
    let is_complete = voters.len() >= ClusterSize::MIN as usize && !voters.len().is_multiple_of(2);
    is_complete && view.world.divergence.as_ref().is_none_or(|last| last.voters == voters)
}
