//! Keeps [`Candidate::needed_by`] up to date, so that no backoff keeps a member down.
//!
//! The known-good configuration can stop working, for example when its node pool is removed. A member that fails with both
//! configurations gets them in turn, until one of them works.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use super::{Review, all_members, learner_failure, record, with_candidate};
use crate::{
    changes::obstacles,
    configuration::{admitted, has_candidate, has_failed, is_open, known_good, recorded_candidate},
    evidence,
    name::MemberName,
    space,
    world::{Blocker, Candidate, CandidateFailure, Member, Membership, Process, TrialError, World, waited},
};

/// After this many exits in a row, a member leaves a configuration that has served for one that has been rejected. With
/// the kubelet's delays and with Quorate's, that takes about half a minute.
const SUPERVISED_EXITS: u32 = 3;
const EXITS: u32 = 6;
/// How long a member whose start fails at once keeps another configuration after the candidate's last failure.
const BLOCKED_PAUSE: Duration = Duration::from_secs(20);

/// Returns the next step toward a list that matches the observation of a rejected candidate.
pub(super) fn review(world: &World, failure: &CandidateFailure, now: Timestamp) -> Option<Review> {
    let recorded = recorded_candidate(world)?;
    let mut failure = failure.clone();
    let is_gone = |name: &MemberName| all_members(world).all(|member| member.name != *name);
    let mut discarded: BTreeSet<_> =
        recorded.needed_by.iter().filter(|name| is_gone(name)).cloned().collect();

    let mut needed_by = BTreeSet::new();
    for member in all_members(world) {
        let was_listed = recorded.needed_by.contains(&member.name);

        if has_candidate(world, member) {
            let is_in_place_of_discarded =
                !was_listed && !is_admitted(world, member) && discarded.pop_first().is_some();
            if !was_listed && !is_in_place_of_discarded {
                continue;
            }

            // etcd leaves an empty directory if its first start fails, and the member is then given up.
            let is_given_up =
                member.data_loss_evidence().is_some() || learner_failure(world, member, now).is_some();
            if is_given_up || has_failed(world, member, now) {
                failure.at = now;
            } else {
                needed_by.insert(member.name.clone());
            }
            continue;
        }

        let is_about_to_be_discarded = was_listed && is_removed(world, member);
        if !is_about_to_be_discarded && !may_need_candidate(world, member, now) {
            continue;
        }
        if !was_listed && fails_at_once(world, member, now) && waited(failure.at, now) < BLOCKED_PAUSE {
            continue;
        }
        if !was_listed && is_admitted(world, member) {
            let change = with_candidate(world, member);
            match world.trials.result(&member.name, &change) {
                None => return obstacles::trial(world, member, change).map(Review::Try),
                Some(Err(TrialError::Rejected(_))) => continue,
                Some(_) => {}
            }
        }
        needed_by.insert(member.name.clone());
    }

    let is_complete = world.successor.is_none()
        && world.members.len() >= world.desired_size()
        && world.members.iter().all(is_open);
    if !is_complete {
        needed_by.append(&mut discarded);
    }

    if needed_by == recorded.needed_by {
        return None;
    }

    Some(record(world, Candidate { needed_by, failure: Some(failure), ..recorded.clone() }))
}

/// Outside Kubernetes, a start that is blocked fails without any wait. So does a learner whose time is up, and recreating it
/// in every pass would keep it from being replaced.
fn fails_at_once(world: &World, member: &Member, now: Timestamp) -> bool {
    let is_blocked = !member.supervised && matches!(member.process, Process::Blocked { .. });
    is_blocked || learner_failure(world, member, now).is_some()
}

/// Returns whether a member was reserved for an earlier edit. Its failure says nothing about the known-good configuration.
fn is_reserved_for_other_edit(world: &World, member: &Member) -> bool {
    member.admission.is_none() && known_good(world).is_some_and(|known_good| known_good.pod != member.pod)
}

/// Returns whether etcd has confirmed that a member is no longer in the cluster.
fn is_removed(world: &World, member: &Member) -> bool {
    let Membership::Known(list) = &world.membership else {
        return false;
    };

    let is_listed = list.iter().any(|listed| member.is_at(&listed.peer_urls));
    is_admitted(world, member) && !is_listed
}

fn is_admitted(world: &World, member: &Member) -> bool {
    admitted(world).any(|other| other.name == member.name)
}

/// Returns whether a member has failed without the candidate, and its configuration may be the cause.
fn may_need_candidate(world: &World, member: &Member, now: Timestamp) -> bool {
    if learner_failure(world, member, now).is_some() {
        return true;
    }
    if member.has_unknown_template || has_own_fault(member) || is_reserved_for_other_edit(world, member) {
        return false;
    }
    if matches!(member.blocker, Some(Blocker::RestoreRefused(_))) {
        return member.version.minor() < world.desired.version.minor();
    }

    let is_lasting = match member.process {
        Process::Exited { failures, .. } if member.supervised => failures >= SUPERVISED_EXITS,
        Process::Exited { failures, .. } => failures >= EXITS,
        _ => true,
    };
    is_lasting && has_failed(world, member, now)
}

/// No configuration repairs these faults, and recreating the member would erase the evidence that its repair needs.
fn has_own_fault(member: &Member) -> bool {
    member.data_loss_evidence().is_some()
        || member.data.risk().is_some()
        || member.replace_requested
        || space::is_full(member)
        || member.crash_loop_log().is_some_and(evidence::reports_divergence)
}
