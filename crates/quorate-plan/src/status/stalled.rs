//! The `Stalled` condition, on which Flux, Helm and Argo CD stop waiting and report a failure.
//!
//! Those tools may roll a release back, so an obstacle that can go away by itself first gets time to do so. Meanwhile, the
//! condition is `Unknown`, which the tools ignore, and its transition time is the start of that grace period.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    ClusterStatus, Condition,
    ConditionType::{Degraded, Ready, SpecApplied, Stalled},
    Reason,
    fact::Fact,
};
use crate::{
    Blocker, Decision, Member, ProblemKind, SpecProblem, WaitingOn, World,
    changes::{outgoing, upgrade},
    configuration::{self, Edit, FailureKind},
    elapsed,
};

/// The grace period for the PVCs of a previous cluster, which the garbage collector may be about to delete.
const CLEANUP: Duration = Duration::from_secs(10);
/// The grace period for a denied request. A policy or a quota may be deployed together with the cluster.
const DENIAL: Duration = Duration::from_mins(1);
/// The grace period for an object that is deployed together with the cluster, such as a Secret.
const LATE_OBJECT: Duration = Duration::from_mins(2);
/// The grace period for everything else, such as a node or a volume. A Deployment has the same deadline.
const PROGRESS_DEADLINE: Duration = Duration::from_mins(10);

/// What keeps a cluster from reaching its spec.
struct Obstacle {
    reason: Reason,
    message: String,
    grace_period: Duration,
}

/// Adds `Stalled` to a status that has the main conditions, if the cluster has an obstacle.
pub(super) fn add(
    status: &mut ClusterStatus,
    world: &World,
    decision: &Decision,
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) {
    if let Some(obstacle) = obstacle(status, world, decision) {
        report(status, obstacle, previous, now);
    }
}

/// Adds `Stalled` to the status of a failed reconcile pass. A failure that may be transient neither ends nor restarts the
/// grace period of an earlier obstacle.
pub(super) fn add_for_failure(
    status: &mut ClusterStatus,
    failure: &SpecProblem,
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) {
    let earlier = previous
        .filter(|previous| previous.observed_generation == status.observed_generation)
        .and_then(|previous| previous.get(Stalled));

    let (reason, message) = match earlier.and_then(|earlier| Some((earlier.reason()?, &earlier.message))) {
        _ if failure.kind != ProblemKind::NotApplied => (Reason::NotApplied, &failure.message),
        None | Some((Reason::NotObserved, _)) => (Reason::NotObserved, &failure.message),
        Some(earlier) => earlier,
    };
    let obstacle = Obstacle { reason, message: message.clone(), grace_period: grace_period(failure.kind) };
    report(status, obstacle, previous, now);
}

fn grace_period(problem: ProblemKind) -> Duration {
    match problem {
        ProblemKind::Invalid | ProblemKind::Rejected | ProblemKind::Unfit => Duration::ZERO,
        ProblemKind::Denied => DENIAL,
        // This also covers a volume that is growing, and a failed request.
        ProblemKind::Warning | ProblemKind::NotApplied => PROGRESS_DEADLINE,
    }
}

fn report(status: &mut ClusterStatus, obstacle: Obstacle, previous: Option<&ClusterStatus>, now: Timestamp) {
    let Obstacle { reason, message, grace_period } = obstacle;

    // A new spec or another obstacle gets a grace period of its own.
    let generation = status.observed_generation;
    let previous = previous.filter(|previous| {
        previous.observed_generation == generation && previous.reason(Stalled) == Some(reason)
    });
    let before = previous.and_then(|previous| previous.get(Stalled));

    let fact = if has_lasted(before, grace_period, now) {
        explain_in_ready(status, &message);
        Fact::new(Stalled, true, reason, message)
    } else {
        Fact::unknown(Stalled, reason, message)
    };
    status.conditions.push(fact.into_condition(generation, previous, now));
}

fn has_lasted(before: Option<&Condition>, grace_period: Duration, now: Timestamp) -> bool {
    if before.is_some_and(Condition::is_true) {
        return true;
    }

    let since = before.and_then(|condition| condition.last_transition_time.parse().ok());
    elapsed(since.unwrap_or(now), now) >= grace_period
}

/// Replaces a message of `Ready` that suggests progress.
fn explain_in_ready(status: &mut ClusterStatus, cause: &str) {
    let Some(ready) = status.conditions.iter_mut().find(|condition| condition.kind() == Some(Ready)) else {
        return;
    };

    if matches!(ready.reason(), Some(Reason::Forming | Reason::MembersNotReady | Reason::Operation(_))) {
        cause.clone_into(&mut ready.message);
    }
}

/// Returns the obstacle with the shortest grace period.
fn obstacle(status: &ClusterStatus, world: &World, decision: &Decision) -> Option<Obstacle> {
    if status.holds(Ready) || is_stopped_on_request(world) {
        return None;
    }

    let obstacles =
        [in_spec(status, world), in_decision(status, world, decision), in_members(status, world, decision)];
    obstacles.into_iter().flatten().min_by_key(|obstacle| obstacle.grace_period)
}

fn is_stopped_on_request(world: &World) -> bool {
    world.desired.paused || world.desired.asleep || world.is_stopped() || world.is_abandoned()
}

/// Returns the obstacle that `SpecApplied` reports.
fn in_spec(status: &ClusterStatus, world: &World) -> Option<Obstacle> {
    let applied = status.get(SpecApplied)?;
    let reason = applied.reason()?;

    let grace_period = match reason {
        Reason::NotApplied if is_spec_refused(world) => Duration::ZERO,
        Reason::NotApplied | Reason::RolloutStopped if is_edit_at_fault(world) => Duration::ZERO,
        Reason::VolumesLeft => CLEANUP,
        Reason::CertificatesNotReady => LATE_OBJECT,
        Reason::NotApplied | Reason::RolloutStopped => {
            let grace_periods = world.desired.problems.iter().map(|problem| grace_period(problem.kind));
            grace_periods.chain(for_refused_pod(world)).min().unwrap_or(PROGRESS_DEADLINE)
        }
        _ => return None,
    };
    Some(Obstacle { reason, message: applied.message.clone(), grace_period })
}

/// Returns whether the planner refuses the spec's version or placement without trying it.
fn is_spec_refused(world: &World) -> bool {
    upgrade::refusal(world).is_some() || outgoing::refusal(world).is_some()
}

/// Returns the grace period for an edit that is rejected because the API server refuses its Pod.
fn for_refused_pod(world: &World) -> Option<Duration> {
    if !configuration::is_rejected(world) {
        return None;
    }
    world.pod_refusal.map(grace_period)
}

/// Returns whether an edit has failed, and no late object or node explains that.
fn is_edit_at_fault(world: &World) -> bool {
    let Some(failure) = configuration::last_failure(world) else {
        return false;
    };

    match failure.kind {
        // The member has had its time to start. A retry changes nothing until a member serves with the edit.
        FailureKind::Member => matches!(configuration::edit(world), Edit::Rejected(_) | Edit::Unproven),
        FailureKind::Placement => false,
        FailureKind::Trial => {
            // Only a Pod refers to other objects. The backoff doubles, so it is about as long as the trials have failed.
            let changes_pod =
                configuration::known_good(world).is_some_and(|good| good.pod != world.desired.pod);
            let may_lack_object = changes_pod && failure.backoff < LATE_OBJECT;
            configuration::is_rejected(world) && !may_lack_object
        }
    }
}

/// Returns the obstacle that the planner waits for.
fn in_decision(status: &ClusterStatus, world: &World, decision: &Decision) -> Option<Obstacle> {
    let is_forming = world.record.cluster_id.is_none();
    let is_refused = world
        .desired
        .awaited_credentials
        .as_ref()
        .is_some_and(|awaited| awaited.is_refused);

    let grace_period = match decision.waiting_on()? {
        _ if is_forming && (is_refused || world.members.iter().any(cannot_form)) => LATE_OBJECT,
        WaitingOn::Administrator => LATE_OBJECT,
        // Such a cluster may have no member yet that `Degraded` could report.
        WaitingOn::Restore | WaitingOn::Member | WaitingOn::Retry if is_forming => PROGRESS_DEADLINE,
        _ => return None,
    };
    Some(Obstacle { reason: status.reason(Ready)?, message: decision.reason().to_owned(), grace_period })
}

/// Returns whether an initial member keeps crashing, or lacks its backup or the key for it.
fn cannot_form(member: &Member) -> bool {
    member.crash_loop_log().is_some() || matches!(member.blocker, Some(Blocker::RestoreRefused(_)))
}

/// Returns the obstacle that `Degraded` reports.
fn in_members(status: &ClusterStatus, world: &World, decision: &Decision) -> Option<Obstacle> {
    let degraded = status.get(Degraded)?;
    let reason = degraded.reason()?;

    // Planned changes pass through these states, or proceed in spite of them.
    let allows_progress = matches!(
        reason,
        Reason::Operation(_)
            | Reason::MissingVoters
            | Reason::AddedByHand
            | Reason::CpuStarved
            | Reason::CpuThrottled
    );
    if !degraded.is_true() || allows_progress || is_moving_data(world, decision) {
        return None;
    }

    Some(Obstacle { reason, message: degraded.message.clone(), grace_period: PROGRESS_DEADLINE })
}

/// Returns whether work is in progress whose duration depends on the size of the data.
fn is_moving_data(world: &World, decision: &Decision) -> bool {
    matches!(decision.waiting_on(), Some(WaitingOn::CatchUp | WaitingOn::Maintenance))
        || world.members.iter().any(|member| member.blocker == Some(Blocker::Restoring))
}
