//! Carries out a restore or recovery in the stages of [`crate::restore`].
//!
//! A new member receives the data and forms a separate cluster. The existing cluster keeps serving until the
//! new cluster does, so an unavailable backup causes no downtime. The previous members are then discarded,
//! the new cluster takes over, and more members join it through the ordinary scale-out.

use jiff::Timestamp;

use crate::{
    changes::{first_certificates, initial_members::reserve_all, start},
    configuration,
    decision::{Decision, Operation, OperationKind, RECHECK_INTERVAL, WaitingOn},
    restore::{self, Next, Withdrawal},
    retries,
    step::Step,
    tls_migration,
    view::View,
    world::{Blocker, Failure, Member, Membership, Successor, World},
};

/// Withdraws a refused request. A member that was refused its data is discarded first: after a crash between the two
/// steps, a new member is refused again.
pub(crate) fn withdraw(world: &World, now: Timestamp) -> Option<Decision> {
    let successor = world.successor.as_ref()?;

    let mut steps = Vec::new();
    let withdrawal = if let Some(refusal) = restore::refusal(world) {
        Withdrawal::Recovery(refusal)
    } else {
        let member = successor.member.as_ref()?;
        let Some(Blocker::RestoreRefused(reason)) = &member.blocker else {
            return None;
        };
        // Without previous members there is no cluster to go back to, so the request stays.
        if world.members.is_empty() || needs_other_configuration(world, member, now) {
            return None;
        }

        steps.push(Step::Discard { name: member.name.clone() });
        Withdrawal::Source(reason.clone())
    };

    let reason = format!("withdrawing the request: {withdrawal}");
    steps.push(Step::WithdrawRestore(withdrawal));
    Some(act(steps, reason))
}

/// Returns the next step of the restore. While there is no step and the existing cluster has quorum, or if the
/// request is refused, returns `None` so that the other rules keep managing the existing members.
pub(crate) fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    let Successor { member, waits_for_volume } = world.successor.as_ref()?;
    let report = member
        .as_ref()
        .and_then(|member| member.report.as_ref())
        .filter(|report| report.ready);
    let cluster_to_recover = if *waits_for_volume { Some(world) } else { None };
    let next = restore::next(cluster_to_recover, report.is_some()).ok()?;

    let Some(member) = member else {
        if world.members.is_empty()
            && let Some(decision) = first_certificates::prepare(world, operation())
        {
            return Some(decision);
        }

        let steps = reserve_all(world, world.domain.as_ref()?);
        return Some(act(steps, "creating a member for the restored data"));
    };

    // The spec may have changed since the member was created.
    if let Some(side) = tls_migration::excess_plaintext(world, member) {
        let steps = vec![Step::Discard { name: member.name.clone() }];
        return Some(act(steps, format!("recreating {}: the spec requires {side} TLS", member.name)));
    }

    if report.is_none() && needs_other_configuration(world, member, now) {
        let steps = vec![Step::Discard { name: member.name.clone() }];
        let cause = start::cause(member).unwrap_or_else(|| "it is not becoming ready".into());
        return Some(act(steps, format!("recreating {} from another configuration: {cause}", member.name)));
    }

    if let Some(reason) = failure(member) {
        if retries::hold(world, member, Failure::Data, now).is_some() {
            return wait_without_quorum(world, member, now);
        }

        let steps = vec![Step::Discard { name: member.name.clone() }];
        let decision = act(steps, format!("recreating {}: {reason}", member.name));
        return Some(decision.giving_up(member, Failure::Data));
    }

    let previous = &world.members;
    match next {
        Next::Switch if previous.is_empty() => {
            let cluster_id = report?.cluster_id;
            let steps = vec![Step::RecordFormed { cluster_id }];
            Some(act(steps, format!("{} has taken over as the cluster, with ID {cluster_id}", member.name)))
        }
        Next::Switch => {
            Some(discard_previous(previous, format!("{} is serving the restored data", member.name)))
        }
        // A recovery was not refused, so these members serve no clients and never will again.
        Next::Load if *waits_for_volume => {
            Some(discard_previous(previous, format!("{} needs the volume of a previous member", member.name)))
        }
        Next::Load => {
            start::decide(world, &[member], now).or_else(|| wait_without_quorum(world, member, now))
        }
    }
}

/// Returns whether the new member does not start, and another configuration is due for it.
fn needs_other_configuration(world: &World, member: &Member, now: Timestamp) -> bool {
    let is_failing = configuration::is_suspect(member)
        || configuration::has_failed(world, member, now)
        || matches!(member.blocker, Some(Blocker::RestoreRefused(_)));
    is_failing && configuration::is_outdated_founder(world, member)
}

fn wait_without_quorum(world: &World, member: &Member, now: Timestamp) -> Option<Decision> {
    match world.membership {
        Membership::Known(_) => None,
        Membership::Unknown { .. } => Some(waiting(world, member, now)),
    }
}

/// Reports the progress of the restore if no other rule acts. `quorate restore` reads the guard's message from
/// the reason, so another wait must not hide it.
pub(crate) fn wait(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let member = view.world.successor.as_ref()?.member.as_ref()?;
    let restore = waiting(view.world, member, view.now);

    match decision {
        Decision::Settled => Some(restore),
        // The other operation stays, because it decides which members remain drained.
        Decision::Wait { on, operation: other, reason, requeue_after } => Some(Decision::Wait {
            on: *on,
            operation: other.clone().or_else(|| Some(operation())),
            reason: format!("{reason}; {}", restore.reason()),
            requeue_after: RECHECK_INTERVAL.min(*requeue_after),
        }),
        Decision::Act { .. } => None,
    }
}

/// Returns why the new member has to be recreated.
fn failure(member: &Member) -> Option<String> {
    member.misplaced.clone().or_else(|| member.data_loss_evidence())
}

fn waiting(world: &World, member: &Member, now: Timestamp) -> Decision {
    let cause = if let Some(failure) = failure(member)
        && let Some(hold) = retries::hold(world, member, Failure::Data, now)
    {
        Some(format!("{failure}; {hold}"))
    } else {
        start::cause(member)
    };
    let detail = cause.map(|reason| format!(": {reason}")).unwrap_or_default();
    let rollback_advice = if world.members.is_empty() {
        restore::rollback_advice(world)
    } else {
        String::new()
    };

    Decision::wait(
        WaitingOn::Restore,
        operation(),
        format!("waiting for {} to load the restored data{detail}{rollback_advice}", member.name),
    )
}

/// Discards the previous members. Their data is kept (see `Platform::discard` in `quorate-reconciler`). Members with
/// data go first: after a crash, the survivors alone could look like a complete cluster.
fn discard_previous(previous: &[Member], reason: String) -> Decision {
    let mut members: Vec<_> = previous.iter().collect();
    members.sort_by_key(|member| member.data_loss_evidence().is_some());

    let steps = members
        .iter()
        .map(|member| Step::Discard { name: member.name.clone() })
        .collect();
    act(
        steps,
        format!("{reason}; removing the {} previous members and moving their data aside", previous.len()),
    )
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Restore)
}

fn act(steps: Vec<Step>, reason: impl Into<String>) -> Decision {
    Decision::act(operation(), steps, reason)
}
