//! Takes a voter down, temporarily or permanently: drains its clients, transfers leadership, and then acts.

use std::time::Duration;

use super::{obstacles, outgoing, recreate, template};
use crate::{
    decision::{Decision, Operation, OperationKind, RECHECK_INTERVAL, WaitingOn},
    links,
    name::MemberName,
    step::Step,
    view::{ListedMember, View},
    world::{Incarnation, Process, waited},
};

/// Why a voter is taken down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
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
pub fn decide(view: &View<'_>, entry: &ListedMember<'_>, purpose: Purpose, cause: &str) -> Decision {
    if let Some(preparation) = prepare(view, entry, purpose, cause) {
        return preparation;
    }
    let operation = operation(view, entry, purpose);
    let step = match (purpose, entry.incarnation) {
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
pub fn prepare(view: &View<'_>, entry: &ListedMember<'_>, purpose: Purpose, cause: &str) -> Option<Decision> {
    let operation = || operation(view, entry, purpose);
    let wait_for = |on, time: Duration, reason: String| {
        Some(Decision::Wait { on, operation: Some(operation()), reason, again: time.min(RECHECK_INTERVAL) })
    };
    let wait = |on, reason: String| wait_for(on, RECHECK_INTERVAL, reason);

    let silence = entry.incarnation.and_then(|member| view.world.silence(member));
    // The restart would take effect when the machine returns, possibly together with that of another member.
    if let Some(silence) = silence.filter(|_| purpose == Purpose::Change) {
        return wait(WaitingOn::Member, format!("{cause}; waiting because {silence}"));
    }
    if let Err(refusal) = view.may_lose(entry) {
        return wait(WaitingOn::Quorum, format!("{cause}; waiting to protect quorum: {refusal}"));
    }
    let member = entry.incarnation.filter(|member| member.running())?;
    if purpose == Purpose::Change
        && entry.healthy(view.world)
        && outgoing::is_on_drained_node(view.world, member)
    {
        return wait(
            WaitingOn::Room,
            format!(
                "{cause}; waiting because its Pod could not return to {}, which is being drained: make room for its \
             successor on another node, or run `kubectl uncordon {0}`",
                member.node
            ),
        );
    }
    if purpose == Purpose::Change
        && let Some(obstacle) = obstacles::to_restart(view, entry)
    {
        // Without an operation, a member that is already drained gets its clients back.
        return Some(Decision::wait(
            WaitingOn::Preparation,
            None,
            format!("{cause}; waiting because {obstacle}"),
        ));
    }
    if purpose == Purpose::Change
        && let Some(trials) = obstacles::untried(view, entry)
    {
        return Some(trials);
    }
    // A member that receives no client traffic can go without disturbing clients, and changing it may be
    // what lets the other members receive traffic again.
    if let Some((left, reason)) = unsettled(view, member, purpose).filter(|_| member.closed.is_none()) {
        return wait_for(WaitingOn::Clients, left, reason);
    }
    if let Some(wait) = yield_to_comparison(view, entry, operation(), cause) {
        return Some(wait);
    }
    let Some(draining) = member.draining else {
        let drain = Step::Drain { name: member.name.clone() };
        return Some(Decision::act(operation(), vec![drain], format!("{cause}; draining its clients first")));
    };
    let Some(propagated) = draining.spread else {
        return wait(
            WaitingOn::Clients,
            format!("{cause}; waiting until clients are no longer routed to it"),
        );
    };
    let left = view.world.policy.drain.saturating_sub(waited(propagated, view.now));
    if !left.is_zero() {
        return wait_for(
            WaitingOn::Clients,
            left,
            format!("{cause}; waiting for its clients to move to other members"),
        );
    }
    if view.leader() == Some(entry.listed.id)
        && let Some(obstacle) = links::obstacle_to_transfer(view)
    {
        return wait(WaitingOn::Leader, format!("{cause}; it is the leader, and {obstacle}"));
    }
    // Without the root role the operator cannot transfer leadership. For a restart that is acceptable,
    // because etcd transfers leadership on shutdown.
    let requested = purpose != Purpose::Change || view.world.missing_role.is_none();
    match view.leader() {
        Some(leader) if leader == entry.listed.id && requested => {
            Some(transfer_leadership(view, entry, purpose, cause))
        }
        // The member may be the leader, and losing the leader blocks writes for about a second.
        None if entry.serving(view.world) => {
            wait(WaitingOn::Leader, format!("{cause}; waiting for a member to report the leader"))
        }
        Some(_) | None => None,
    }
}

/// Returns a wait if a comparison is running. Without `entry`, the voter that hashes may be needed for the quorum.
pub fn yield_to_comparison(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    operation: Operation,
    cause: &str,
) -> Option<Decision> {
    if !view.world.is_comparing || !entry.healthy(view.world) {
        return None;
    }

    let reason = format!("{cause}; waiting until the members' data has been compared");
    Some(Decision::wait(WaitingOn::Evidence, operation, reason))
}

/// Like [`decide`], for removals that are not urgent: no voter is removed until the members' data has been
/// compared once. A previous operator process may have found a divergence that this one does not know about.
pub fn decide_after_comparison(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    cause: &str,
) -> Decision {
    let decision = decide(view, entry, purpose, cause);
    let removes = decision.steps().iter().any(|step| matches!(step, Step::Remove { .. }));
    await_comparison(view, entry, purpose, cause)
        .filter(|_| removes)
        .unwrap_or(decision)
}

/// Returns a wait if the members' data has not been compared yet.
pub fn await_comparison(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    cause: &str,
) -> Option<Decision> {
    view.world.divergence.is_none().then(|| {
        Decision::wait(
            WaitingOn::Evidence,
            operation(view, entry, purpose),
            format!("{cause}; comparing the members' data first"),
        )
    })
}

/// Returns the remaining time and a reason to wait if another voter came back so recently that its clients
/// may not have reconnected yet.
fn unsettled(view: &View<'_>, leaving: &Incarnation, purpose: Purpose) -> Option<(Duration, String)> {
    // Another member may stay closed to clients indefinitely. A drained member that is being scaled in need
    // not wait for that, and a member that lost its data must not. For those, only the start times of closed
    // members count.
    let reported_permanently = purpose == Purpose::ScaleIn && leaving.draining.is_some();
    let only_starts = reported_permanently || leaving.data_loss_evidence().is_some();
    // The removal follows the promotion at once, so the successor's start counts while it is still a learner. The
    // successor has no clients that could reconnect, and those of the drained voter have already moved.
    let hands_over = purpose == Purpose::Move && leaving.draining.is_some();
    let returned = |member: &Incarnation| match member.process {
        Process::Running { since } => {
            let returned = member
                .returned
                .filter(|_| !hands_over && (!only_starts || member.closed.is_none()));
            Some(waited(returned.map_or(since, |returned| returned.max(since)), view.now))
        }
        Process::NotStarted | Process::Exited { .. } | Process::Blocked { .. } => None,
    };
    let counted = view.listed_members().filter(|entry| hands_over || !entry.listed.learner);
    let others = Vec::from_iter(counted.filter(|entry| !entry.is(&leaving.name)));
    // The clients of a member that is not in service yet have nowhere to go.
    if leaving.draining.is_none()
        && !only_starts
        && let Some(cause) = others.iter().find_map(|entry| links::hold(view, entry))
    {
        return Some((
            RECHECK_INTERVAL,
            format!("waiting before taking down {}, because {cause}", leaving.name),
        ));
    }
    let members = others.iter().filter_map(|entry| entry.incarnation);
    let (name, age) = members
        .filter_map(|member| Some((&member.name, returned(member)?)))
        .min_by_key(|(_, age)| *age)?;
    let left = view.world.policy.settle.saturating_sub(age);
    (!left.is_zero()).then(|| {
        (left, format!("waiting for clients to reconnect to {name} before taking down {}", leaving.name))
    })
}

/// Transfers leadership to the oldest healthy voter that is not due for a move, which is the last to be taken down
/// itself. That voter must be [connected](links) to the other followers.
pub fn transfer_leadership(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    purpose: Purpose,
    reason: &str,
) -> Decision {
    let candidate = view
        .healthy()
        .filter(|other| other.listed.id != entry.listed.id && links::missing(view, other).is_none())
        .filter_map(|other| other.incarnation.map(|member| (other.listed.id, member)))
        .filter(|(_, member)| member.draining.is_none())
        .min_by_key(|(_, member)| (outgoing::cause(view.world, member).is_some(), member.created))
        .map(|(id, member)| (id, member.name.clone()));
    // During a migration, prefer a source member: source members stay while any of Quorate's members leaves.
    let old = view.healthy().find(|other| other.unmanaged && !entry.unmanaged);
    let candidate = old.map(|old| (old.listed.id, MemberName(old.label()))).or(candidate);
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
        Purpose::Change => template::kind(view.world, entry.incarnation),
    };
    Operation::on_draining(kind, entry.incarnation)
}
