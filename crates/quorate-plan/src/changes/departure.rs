//! Takes a voter down, temporarily or permanently: drains its clients, transfers leadership, and then acts.

use std::time::Duration;

use jiff::Timestamp;

use super::{majority, obstacles, outgoing, precheck, recreate, template};
use crate::{
    decision::{Decision, Operation, OperationKind, RECHECK_INTERVAL, WaitingOn},
    links,
    name::MemberName,
    step::Step,
    view::{ListedMember, View},
    world::{Member, Process, waited},
};

/// Why a voter is taken down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The cluster has more voters than desired.
    ScaleIn,
    /// A new member replaces the voter after its removal.
    Replace,
    /// A successor that has caught up replaces the voter.
    Move,
    /// The voter restarts with its data, and with a new member template if the spec changed.
    Change,
    /// The voter keeps running but stops responding for a while. On the leader, this would let all client
    /// leases expire.
    Defragment,
}

/// Returns the next step of taking `entry` down.
pub(crate) fn decide(view: &View<'_>, entry: &ListedMember<'_>, purpose: Purpose, cause: &str) -> Decision {
    if let Some(preparation) = prepare(view, entry, purpose, cause) {
        return preparation;
    }

    let operation = operation(view, entry, purpose);
    let step = match (purpose, entry.member) {
        (Purpose::Change, Some(member)) => recreate::change(view.world, member),
        (Purpose::Defragment, Some(member)) => Step::Defragment { name: member.name.clone() },
        (Purpose::Defragment, None) => {
            return Decision::wait(
                WaitingOn::Member,
                operation,
                format!("{cause}; the member no longer exists"),
            );
        }
        // A member that no longer exists on the platform cannot be updated, so it is removed.
        (Purpose::Change, None) | (Purpose::ScaleIn | Purpose::Replace | Purpose::Move, _) => {
            Step::Remove { id: entry.listed.id, name: entry.label() }
        }
    };

    Decision::act(operation, vec![step], cause)
}

/// Returns the next step before `entry` may go down, or `None` if it may go down now. The quorum check
/// ([`View::may_lose`]) always comes first.
pub(crate) fn prepare(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    cause: &str,
) -> Option<Decision> {
    let wait = |on, reason: String| Some(Decision::wait(on, operation(view, entry, purpose), reason));

    // The restart would take effect when the machine returns, possibly together with that of another member.
    if purpose == Purpose::Change
        && let Some(member) = entry.member
        && let Some(silence) = view.world.unreachable_reason(member)
    {
        return wait(WaitingOn::Member, format!("{cause}; waiting because {silence}"));
    }
    if let Err(refusal) = view.may_lose(entry) {
        return wait(WaitingOn::Quorum, format!("{cause}; waiting to protect quorum: {refusal}"));
    }

    let member = entry.member?;
    if !member.running() {
        return None;
    }

    if purpose == Purpose::Change
        && let Some(preparation) = prepare_restart(view, entry, member, cause)
    {
        return Some(preparation);
    }

    // A member that receives no client traffic can go without disturbing clients, and changing it may be
    // what lets the other members receive traffic again.
    if member.closed.is_none()
        && let Some(wait) = wait_for_other_members(view, entry, member, purpose)
    {
        return Some(wait);
    }

    yield_to_comparison(view, entry, operation(view, entry, purpose), cause)
        .or_else(|| drain_clients(view, member, operation(view, entry, purpose), cause))
        .or_else(|| step_down(view, entry, purpose, cause))
}

/// Returns a wait or a trial, unless the member is known to come back from a restart.
fn prepare_restart(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    member: &Member,
    cause: &str,
) -> Option<Decision> {
    if entry.is_healthy(view.world) && outgoing::is_on_drained_node(view.world, member) {
        let reason = format!(
            "{cause}; waiting because its Pod could not return to {}, which is being drained: make room for its \
             successor on another node, or run `kubectl uncordon {0}`",
            member.node
        );
        return Some(Decision::wait(WaitingOn::Room, operation(view, entry, Purpose::Change), reason));
    }

    if let Some(obstacle) = obstacles::to_restart(view, entry) {
        let reason = format!("{cause}; waiting because {obstacle}");
        // Without an operation, a member that is already drained gets its clients back.
        return Some(Decision::wait(WaitingOn::Preparation, None, reason));
    }

    obstacles::missing_trials(view, entry)
}

/// Returns the next step of draining a member, or `None` once its clients have had time to move. A closed member has
/// none, and is drained only so that it gets none in the meantime.
fn drain_clients(view: &View<'_>, member: &Member, operation: Operation, cause: &str) -> Option<Decision> {
    let Some(draining) = member.draining else {
        let drain = Step::Drain { name: member.name.clone() };
        return Some(Decision::act(operation, vec![drain], format!("{cause}; draining its clients first")));
    };

    if member.closed.is_some() {
        return None;
    }

    let Some(propagated_at) = draining.propagated_at else {
        let reason = format!("{cause}; waiting until clients are no longer routed to it");
        return Some(Decision::wait(WaitingOn::Clients, operation, reason));
    };

    let remaining = view.world.policy.drain_period.saturating_sub(waited(propagated_at, view.now));
    if !remaining.is_zero() {
        let reason = format!("{cause}; waiting for its clients to move to other members");
        return Some(wait_for_clients(operation, remaining, reason));
    }

    None
}

fn wait_for_clients(operation: Operation, remaining: Duration, reason: String) -> Decision {
    Decision::Wait {
        on: WaitingOn::Clients,
        operation: Some(operation),
        reason,
        requeue_after: remaining.min(RECHECK_INTERVAL),
    }
}

/// Returns the next step of moving the leadership away from `entry`, or `None` if that is not needed.
fn step_down(view: &View<'_>, entry: &ListedMember<'_>, purpose: Purpose, cause: &str) -> Option<Decision> {
    let wait = |reason: String| Decision::wait(WaitingOn::Leader, operation(view, entry, purpose), reason);
    let leader = view.leader();

    // The member may be the leader, and losing the leader blocks writes for about a second.
    if leader.is_none() && entry.is_serving(view.world) {
        return Some(wait(format!("{cause}; waiting for a member to report the leader")));
    }
    if leader != Some(entry.listed.id) {
        return None;
    }

    if let Some(obstacle) = links::obstacle_to_transfer(view) {
        return Some(wait(format!("{cause}; it is the leader, and {obstacle}")));
    }

    // Without the root role the operator cannot transfer leadership. For a restart that is acceptable,
    // because etcd transfers leadership on shutdown.
    if purpose == Purpose::Change && view.world.missing_role.is_some() {
        return None;
    }

    Some(transfer_leadership(view, entry, purpose, cause))
}

/// Returns a wait if a comparison is running. Without `entry`, the voter that hashes may be needed for the quorum.
pub(crate) fn yield_to_comparison(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    operation: Operation,
    cause: &str,
) -> Option<Decision> {
    if !view.world.is_comparing || !entry.is_healthy(view.world) {
        return None;
    }

    Some(wait_for_comparison(operation, cause))
}

/// The wait is the same before and during a comparison, so that its start causes no write of the status.
pub(crate) fn wait_for_comparison(operation: Operation, cause: &str) -> Decision {
    let reason = format!("{cause}; waiting until the members' data has been compared");
    Decision::wait(WaitingOn::Evidence, operation, reason)
}

/// Like [`decide`], for removals that are not urgent: no voter is removed until the members' data has been
/// compared once. A previous operator process may have found a divergence that this one does not know about.
pub(crate) fn decide_after_comparison(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    cause: &str,
) -> Decision {
    let decision = decide(view, entry, purpose, cause);

    let is_removal = decision.steps().iter().any(|step| matches!(step, Step::Remove { .. }));
    if is_removal && let Some(wait) = await_comparison(view, entry, purpose, cause) {
        return wait;
    }

    decision
}

/// Returns a wait if the members' data has not been compared yet, or not since a requested replacement began.
pub(crate) fn await_comparison(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    cause: &str,
) -> Option<Decision> {
    if view.world.divergence.is_some() && !precheck::is_pending(view) {
        return None;
    }

    Some(wait_for_comparison(operation(view, entry, purpose), cause))
}

/// Returns a wait while another voter takes no clients, or came back so recently that its clients may not have
/// reconnected yet.
fn wait_for_other_members(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    leaving: &Member,
    purpose: Purpose,
) -> Option<Decision> {
    let operation = operation(view, entry, purpose);

    // The removal follows the promotion at once, so the successor's start counts while it is still a learner. The
    // successor has no clients that could reconnect, and those of the drained voter have already moved.
    let is_handover = purpose == Purpose::Move && leaving.draining.is_some();
    let others: Vec<_> = view
        .listed_members()
        .filter(|other| is_handover || !other.listed.learner)
        .filter(|other| !other.is(&leaving.name))
        .collect();
    let members = || others.iter().filter_map(|other| other.member);

    // Another member may stay closed to clients indefinitely. A drained member that is being scaled in need
    // not wait for that, and an unhealthy member must not.
    let is_drained_for_scale_in = purpose == Purpose::ScaleIn && leaving.draining.is_some();
    let ignores_closed_members = is_handover || is_drained_for_scale_in || !entry.is_healthy(view.world);
    if !ignores_closed_members
        && let Some(closed) = members().find(|member| member.running() && member.closed.is_some())
    {
        let reason = format!(
            "waiting before taking down {}, because clients are not routed to {}",
            leaving.name, closed.name
        );
        // A member that the operation does not name gets its clients back, and the closed member can go first.
        return Some(wait_for_clients(Operation::on_cluster(operation.kind), RECHECK_INTERVAL, reason));
    }

    // The clients of a member that is not in service yet have nowhere to go.
    if leaving.draining.is_none()
        && leaving.data_loss_evidence().is_none()
        && let Some(cause) = others.iter().find_map(|other| links::hold(view, other))
    {
        let reason = format!("waiting before taking down {}, because {cause}", leaving.name);
        return Some(wait_for_clients(operation, RECHECK_INTERVAL, reason));
    }

    // A readiness gate that was held opens only at the end of a pass, however long ago the member was undrained.
    let has_clients = entry.is_healthy(view.world) && leaving.draining.is_none() && !leaving.awaits_service;
    let ages = members().filter_map(|member| {
        if has_clients && member.running() && member.is_entering_service() {
            return Some((&member.name, Duration::ZERO));
        }

        let counts_only_start = is_handover || member.closed.is_some();
        Some((&member.name, waited(back_since(member, counts_only_start)?, view.now)))
    });
    let (name, age) = ages.min_by_key(|(_, age)| *age)?;
    let remaining = view.world.policy.settle_delay.saturating_sub(age);
    if remaining.is_zero() {
        return None;
    }

    let reason = format!("waiting for clients to reconnect to {name} before taking down {}", leaving.name);
    Some(wait_for_clients(operation, remaining, reason))
}

/// Returns when a running member started or got its clients back, whichever is later.
fn back_since(member: &Member, counts_only_start: bool) -> Option<Timestamp> {
    let Process::Running { since } = member.process else {
        return None;
    };

    match member.returned {
        Some(returned) if !counts_only_start => Some(returned.max(since)),
        _ => Some(since),
    }
}

/// Transfers leadership to the oldest healthy voter that is neither due for a move nor corrupt, which is the last
/// to be taken down itself. That voter must be [connected](links) to the other followers.
pub(crate) fn transfer_leadership(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    reason: &str,
) -> Decision {
    let candidate = view
        .healthy()
        .filter(|other| other.listed.id != entry.listed.id && links::missing(view, other).is_none())
        .filter_map(|other| Some((other, other.member?)))
        .filter(|(_, member)| member.draining.is_none())
        .min_by_key(|(other, member)| {
            (
                majority::is_outvoted(view, other),
                outgoing::cause(view.world, member).is_some(),
                member.created,
            )
        })
        .map(|(other, member)| (other.listed.id, member.name.clone()));

    // During a migration, prefer a source member: source members stay while any of Quorate's members leaves.
    let source = view.healthy().find(|other| other.unmanaged && !entry.unmanaged);
    let candidate = source
        .map(|source| (source.listed.id, MemberName(source.label())))
        .or(candidate);

    let operation = operation(view, entry, purpose);
    match candidate {
        Some((to, name)) => Decision::act(
            operation,
            vec![Step::MoveLeader { from: entry.listed.id, to, to_name: name.clone() }],
            format!("{reason}; transferring leadership to {name} first"),
        ),
        None => Decision::wait(
            WaitingOn::Leader,
            operation,
            format!("{reason}; it is the leader, and no other voter can take over"),
        ),
    }
}

fn operation(view: &View<'_>, entry: &ListedMember<'_>, purpose: Purpose) -> Operation {
    let kind = match purpose {
        Purpose::ScaleIn => OperationKind::ScaleIn,
        Purpose::Replace | Purpose::Move => OperationKind::Replace,
        Purpose::Defragment => OperationKind::Defragment,
        Purpose::Change => template::kind(view.world, entry.member),
    };
    Operation::on_draining(kind, entry.member)
}
