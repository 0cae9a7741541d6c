//! Updates the record of a cluster's [configurations](crate::configuration) from an observation.

mod needed;

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use crate::{
    changes::{in_place, learners, obstacles, stall},
    configuration::{
        Edit, admitted, best_proven_member, candidate, candidate_for, edit, for_restart, has_candidate,
        has_failed, is_open, is_retry_on_new_volume, is_too_old, known_good, last_failure,
        recorded_candidate,
    },
    creations, security,
    step::Step,
    view::confirmed_view,
    world::{
        Blocker, Candidate, CandidateFailure, Change, Configuration, ConfigurationRecord, FailureKind,
        Member, Process, TrialError, World, waited,
    },
};

/// The backoff of a retry that disturbs no serving member.
const SHORT_BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(5), factor: 2, limit: Duration::from_mins(5) };
/// The backoff of a retry that takes a healthy member down.
const LONG_BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(30), factor: 4, limit: Duration::from_hours(6) };

struct Backoff {
    first: Duration,
    factor: u32,
    limit: Duration,
}

/// What the reconciler does before it evaluates the rules. It repeats the review until there is nothing left to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Review {
    /// The record is up to date.
    Done,
    /// This record replaces [`World::configurations`], and is stored.
    Record(ConfigurationRecord),
    /// The review needs the result of this [`Step::Try`].
    Try(Step),
}

/// Returns the next step toward a record that matches the observation.
pub fn review(world: &World, now: Timestamp) -> Review {
    if world.desired.paused {
        return Review::Done;
    }

    let known_good = next_known_good(world);
    let is_complete = known_good.as_deref() == Some(&candidate(world));
    let pending = if is_complete {
        None
    } else {
        recorded_candidate(world).cloned().map(Box::new)
    };
    let record = ConfigurationRecord {
        known_good,
        candidate: pending,
        security: security::next_record(world),
        password_generations: creations::next_record(world),
    };
    if record != world.configurations {
        return Review::Record(record);
    }

    if world.desired.asleep {
        return Review::Done;
    }

    let next = match edit(world) {
        Edit::Unchanged | Edit::Unfit => None,
        Edit::Untried => find_failure(world, now).or_else(|| first_trial(world, now)),
        Edit::Proven if recorded_candidate(world).is_none() => {
            find_failure(world, now).or_else(|| Some(accept(world)))
        }
        Edit::Unproven | Edit::Proven => find_failure(world, now),
        Edit::Rejected(failure) => {
            needed::review(world, failure, now).or_else(|| reconsider(world, failure, now))
        }
    };
    next.unwrap_or(Review::Done)
}

/// The known-good configuration changes when no member has it anymore and none may still have to return to it, or when
/// the data has become too new for its version.
fn next_known_good(world: &World) -> Option<Box<Configuration>> {
    let recorded = world.configurations.known_good.clone();
    if recorded.as_ref().is_some_and(|recorded| is_too_old(world, recorded.version)) {
        return known_good(world).map(Box::new);
    }
    if let Some(known_good) = &recorded
        && admitted(world).any(|member| may_need(member, known_good))
    {
        return recorded;
    }

    match best_proven_member(world) {
        Some(member) if is_open(member) => Some(Box::new(member.configuration())),
        // A recovery removes the members, so the best guess has to be stored too.
        Some(member) if recorded.is_none() && member.data.started => Some(Box::new(member.configuration())),
        _ => recorded,
    }
}

fn may_need(member: &Member, known_good: &Configuration) -> bool {
    // A recreated member stays drained until it serves.
    member.configuration() == *known_good || member.draining.is_some() || member.closed.is_some()
}

/// Rejects the candidate if a member has failed with it, or if any trial has, also one that a rule asked for.
fn find_failure(world: &World, now: Timestamp) -> Option<Review> {
    for member in all_members(world) {
        if let Some((kind, message)) = member_failure(world, member, now) {
            return Some(reject(world, kind, member, message, now));
        }
    }

    admitted(world).find_map(|member| trial_failure(world, member, now))
}

/// Returns the cluster's members, and the first member of restored data.
fn all_members(world: &World) -> impl Iterator<Item = &Member> {
    let restored = world.successor.iter().filter_map(|successor| successor.member.as_ref());
    world.members.iter().chain(restored)
}

fn member_failure(world: &World, member: &Member, now: Timestamp) -> Option<(FailureKind, String)> {
    // An update in place applies its part of an edit before the rest.
    if member.pod == world.desired.pod
        && let Some(harm) = in_place::harm(world, member, now)
    {
        return Some((FailureKind::Member, harm));
    }

    if !has_candidate(world, member) {
        return None;
    }
    if edit(world).is_undecided()
        && let Some(message) = learner_failure(world, member, now)
    {
        return Some((FailureKind::Member, message));
    }
    if !has_failed(world, member, now) || has_other_cause(world, member) {
        return None;
    }

    let is_bound_to_volume = member.blocker == Some(Blocker::Unschedulable) && member.data.started;
    let kind = if is_bound_to_volume {
        FailureKind::Placement
    } else {
        FailureKind::Member
    };
    Some((kind, stall::unready_reason(member, "not becoming ready")))
}

/// A failed learner is replaced, and its successor would fail with the same configuration.
fn learner_failure(world: &World, member: &Member, now: Timestamp) -> Option<String> {
    let view = confirmed_view(world, now)?;
    if !view.learners.iter().any(|entry| entry.is(&member.name)) {
        return None;
    }

    learners::failure(&view, member).map(|(_, message)| message)
}

/// Returns whether something other than the edit explains the failure of a member.
fn has_other_cause(world: &World, member: &Member) -> bool {
    if member.data_loss_evidence().is_some() {
        return true;
    }

    // The successor in a move may lack room with any configuration. The rolling update proceeds, and tests the edit.
    let is_additional = member.admission.is_none() && admitted(world).count() >= world.desired_size();
    if is_additional && !is_retry_on_new_volume(world) {
        return true;
    }

    let has_known_good_pod = known_good(world)
        .is_some_and(|known_good| known_good.pod == member.pod && known_good.version == member.version);
    let waits_for_pod = member.pod.is_some() && matches!(member.process, Process::Blocked { .. });
    waits_for_pod && has_known_good_pod && !member.supervisor_responded
}

/// A failed trial rejects the candidate only if the member's own configuration passes. Otherwise, the member is at fault.
fn trial_failure(world: &World, member: &Member, now: Timestamp) -> Option<Review> {
    let result = world.trials.result(&member.name, &with_candidate(world, member))?;
    let Err(TrialError::Rejected(message)) = result else {
        return None;
    };

    let control = Change::Restart(for_restart(world, member, member.configuration()));
    match world.trials.result(&member.name, &control) {
        None => obstacles::trial(world, member, control).map(Review::Try),
        // Without room for a second etcd, both trials have run only the remaining checks.
        Some(Ok(()) | Err(TrialError::Skipped)) => {
            Some(reject(world, FailureKind::Trial, member, message.clone(), now))
        }
        Some(Err(_)) => None,
    }
}

fn first_trial(world: &World, now: Timestamp) -> Option<Review> {
    let member = member_for_trial(world, now)?;
    let change = with_candidate(world, member);
    match world.trials.result(&member.name, &change) {
        None => obstacles::trial(world, member, change).map(Review::Try),
        Some(Ok(()) | Err(TrialError::NoRoom(_) | TrialError::Skipped)) => Some(accept(world)),
        Some(Err(TrialError::Rejected(_) | TrialError::Unknown(_))) => None,
    }
}

/// Retries a rejected candidate after its backoff, because the cause may have been outside the spec.
fn reconsider(world: &World, failure: &CandidateFailure, now: Timestamp) -> Option<Review> {
    if is_retry_on_new_volume(world) {
        for member in world.members.iter().filter(|member| member.admission.is_none()) {
            if let Some((_, message)) = member_failure(world, member, now) {
                return Some(reject(world, FailureKind::Member, member, message, now));
            }
        }
    }

    if waited(failure.at, now) < failure.backoff {
        return None;
    }
    if failure.kind != FailureKind::Trial && would_delay_repair(world, now) {
        return None;
    }

    let member = member_for_trial(world, now)?;
    let change = with_candidate(world, member);
    match world.trials.result(&member.name, &change) {
        None => obstacles::trial(world, member, change).map(Review::Try),
        Some(Ok(()) | Err(TrialError::NoRoom(_))) => Some(accept(world)),
        // Only a trial that has run can overrule another trial.
        Some(Err(TrialError::Skipped)) if failure.kind == FailureKind::Trial => None,
        Some(Err(TrialError::Skipped)) => Some(accept(world)),
        Some(Err(TrialError::Unknown(_))) => None,
        Some(Err(TrialError::Rejected(message))) => {
            Some(reject(world, FailureKind::Trial, member, message.clone(), now))
        }
    }
}

/// Returns whether a member is down, or is being replaced or added, and would be the first to get the candidate again.
fn would_delay_repair(world: &World, now: Timestamp) -> bool {
    let members = &world.members;
    if members.len() < world.desired_size() {
        return true;
    }

    members.iter().any(|member| {
        let is_expected =
            member.admission.is_some() || waited(member.created, now) < world.policy.learner_timeout;
        (is_expected && !is_open(member)) || member.data_loss_evidence().is_some()
    })
}

/// Returns the member beside which the candidate is tried. A retry repeats the trial that has failed, if possible.
fn member_for_trial(world: &World, now: Timestamp) -> Option<&Member> {
    let last_failed = last_failure(world).map(|failure| &failure.member);
    let available = admitted(world).filter(|member| can_host_trial(world, member, now));

    available.min_by_key(|member| {
        (!is_open(member), has_candidate(world, member), Some(&member.name) != last_failed, member.created)
    })
}

fn can_host_trial(world: &World, member: &Member, now: Timestamp) -> bool {
    world.unreachable_reason(member).is_none()
        && member.data_loss_evidence().is_none()
        && (is_open(member) || has_failed(world, member, now))
}

fn with_candidate(world: &World, member: &Member) -> Change {
    Change::Restart(for_restart(world, member, candidate_for(world, member).configuration))
}

fn accept(world: &World) -> Review {
    store(world, true, last_failure(world).cloned())
}

fn reject(world: &World, kind: FailureKind, member: &Member, message: String, now: Timestamp) -> Review {
    let Backoff { first, factor, limit } = if kind == FailureKind::Trial {
        SHORT_BACKOFF
    } else {
        LONG_BACKOFF
    };
    let previous = match last_failure(world) {
        Some(failure) if !is_overcome(world, failure, member) => failure.backoff,
        _ => Duration::ZERO,
    };
    let backoff = previous.saturating_mul(factor).clamp(first, limit);

    let failure = CandidateFailure { kind, member: member.name.clone(), message, at: now, backoff };
    store(world, false, Some(failure))
}

/// Returns whether the member of the last failure now serves with the candidate, so that the retry was a success.
fn is_overcome(world: &World, last: &CandidateFailure, failing: &Member) -> bool {
    last.member != failing.name
        && admitted(world)
            .any(|member| member.name == last.member && has_candidate(world, member) && is_open(member))
}

fn store(world: &World, has_passed_trial: bool, failure: Option<CandidateFailure>) -> Review {
    record(
        world,
        Candidate { configuration: candidate(world), has_passed_trial, failure, needed_by: BTreeSet::new() },
    )
}

fn record(world: &World, candidate: Candidate) -> Review {
    Review::Record(ConfigurationRecord {
        candidate: Some(Box::new(candidate)),
        ..world.configurations.clone()
    })
}
