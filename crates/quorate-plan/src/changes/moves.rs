//! The steps of a planned move, which replaces a voter without reducing the number of healthy voters.
//!
//! 1. A successor is reserved, provisioned, and added as a learner.
//! 2. When the learner has caught up, the outgoing voter gives up its clients and its leadership.
//! 3. The successor is promoted, and the outgoing voter is removed in the next step.
//!
//! etcd's manual removes first, because an additional voter that never starts raises the quorum. A learner has no
//! vote, so it can fail at no cost. No step is recorded: each follows from the member list and the drained voter.

use super::{
    departure::{self, Purpose},
    learners, obstacles,
    outgoing::{self, Cause, Outgoing},
    precheck, reservation, roll, start,
};
use crate::{
    decision::{Decision, Operation, OperationKind, WaitingOn},
    hosts,
    view::View,
    world::{Blocker, Member, Process, waited},
};

/// The state of a move in a cluster whose voters are all healthy.
pub(crate) enum Move {
    /// The move continues, or waits for something that is about to happen.
    Advancing(Decision),
    /// The move may wait indefinitely, so all other changes come first.
    Stalled(Decision),
}

impl Move {
    /// Returns the decision unless the move has stalled.
    pub(crate) fn advancing(self) -> Option<Decision> {
        match self {
            Self::Advancing(decision) => Some(decision),
            Self::Stalled(_) => None,
        }
    }
}

/// Whether there is room for a successor beside the voters.
enum Room<'a> {
    /// A successor can be reserved.
    Available,
    /// The successor is reserved, and is not provisioned yet for this reason.
    Pending(&'a Member, String),
    /// The successor is provisioned.
    Ready(&'a Member),
    /// There is room only after this voter has been removed, for this reason.
    TakenBy(Outgoing<'a>, String),
    /// There is no room for this reason, and removing the voter would free none.
    Missing(String),
}

/// Returns the next step until the successor is a learner, or `None` if no voter is due for a cause in `causes`.
pub(crate) fn begin(view: &View<'_>, causes: &[Cause]) -> Option<Move> {
    let world = view.world;
    let outgoing = outgoing::awaiting_successor(view)?;
    if !causes.contains(&outgoing.cause) || view.unhealthy_managed().next().is_some() {
        return None;
    }

    let reason = outgoing.reason(world);
    let stall = |on, obstacle| Move::Stalled(Decision::wait(on, None, format!("{reason}, but {obstacle}")));
    if let Some(hold) = view
        .learners
        .iter()
        .find_map(|entry| learners::hold_reason(view, entry.member?))
    {
        return Some(stall(WaitingOn::Backoff, hold));
    }
    if let Some(obstacle) = obstacle(view, outgoing) {
        return Some(stall(WaitingOn::Room, obstacle));
    }

    Some(match room(view, outgoing) {
        Room::Available => Move::Advancing(reserve(view, outgoing, &reason)),
        Room::Pending(successor, delay) => {
            let delay = reservation::with_remedy(view, successor, delay);
            let reason =
                format!("{reason}; waiting for its successor {} to be provisioned: {delay}", successor.name);
            let wait = Decision::wait(WaitingOn::Room, operation(successor), reason);

            if reservation::is_overdue(view, successor) || outgoing::is_on_drained_node(world, successor) {
                Move::Stalled(wait)
            } else {
                Move::Advancing(wait)
            }
        }
        Room::Ready(successor) if precheck::is_pending(view) => {
            Move::Advancing(departure::wait_for_comparison(operation(successor), &reason))
        }
        Room::Ready(successor) => Move::Advancing(Decision::act(
            operation(successor),
            vec![reservation::add_learner(world, successor)],
            format!("{reason}; adding its successor {} first", successor.name),
        )),
        Room::TakenBy(outgoing, cause) => match obstacles::to_removal(view, outgoing.member) {
            Some(obstacle) => {
                let reason = format!("{}, but {obstacle}", outgoing.reason(world));
                Move::Stalled(Decision::wait(WaitingOn::Preparation, None, reason))
            }
            None => Move::Advancing(remove_first(view, outgoing, &cause)),
        },
        Room::Missing(obstacle) => stall(WaitingOn::Room, obstacle),
    })
}

/// Returns what keeps etcd from accepting a learner, or the outgoing voter from being removed afterward.
fn obstacle(view: &View<'_>, outgoing: Outgoing<'_>) -> Option<String> {
    if let Some(learner) = view.learners.first() {
        return Some(match learner.member {
            Some(member) => format!("its successor does not run: {}", start::obstacle(member)?),
            None => format!("etcd already has a learner: {}", learner.unmanaged_message()),
        });
    }

    if let Some(source) = view.source_members().find(|entry| !entry.is_healthy(view.world)) {
        return Some(format!("source member {} is not healthy", source.label()));
    }

    view.may_lose(&outgoing.entry).err()
}

/// Returns whether a successor that is a learner keeps failing to start.
pub(crate) fn is_failing(view: &View<'_>, learner: &Member) -> bool {
    let is_blocked = matches!(learner.process, Process::Blocked { .. });
    learner.crash_loop_log().is_some() || (is_blocked && reservation::is_overdue(view, learner))
}

/// Returns the next step that prepares the removal of `outgoing`, or `None` if its successor can be promoted. With the
/// additional voter, one zone may hold half of the votes, so nothing but the removal is left until after the promotion.
pub(crate) fn hand_over(view: &View<'_>, outgoing: Outgoing<'_>) -> Option<Decision> {
    let reason = outgoing.reason(view.world);
    departure::prepare(view, &outgoing.entry, Purpose::Move, &reason)
        .or_else(|| departure::await_comparison(view, &outgoing.entry, Purpose::Move, &reason))
}

/// Replaces a voter that is down. etcd accepts no learner until that voter is removed, so the successor is only
/// provisioned first. Returns `None` while that fails, because the voter may still return with its data.
pub(crate) fn replace_down(view: &View<'_>, outgoing: Outgoing<'_>) -> Option<Decision> {
    let reason = outgoing.reason(view.world);
    let remove = || departure::decide_after_comparison(view, &outgoing.entry, Purpose::Replace, &reason);

    if let Some(learner) = view.learners.iter().find_map(|entry| entry.member) {
        return if is_failing(view, learner) {
            None
        } else {
            Some(remove())
        };
    }

    match room(view, outgoing) {
        Room::Available if reservation::missing(view).is_empty() => None,
        Room::Available => Some(reserve(view, outgoing, &reason)),
        Room::Ready(_) => Some(remove()),
        Room::TakenBy(voter, _) if voter.member.name == outgoing.member.name => Some(remove()),
        Room::TakenBy(..) | Room::Pending(..) | Room::Missing(_) => None,
    }
}

/// Returns whether the successor of a move exists, as a reserved member or a learner.
pub(crate) fn has_successor(view: &View<'_>) -> bool {
    if outgoing::awaiting_successor(view).is_none() {
        return false;
    }

    let has_learner = view.learners.iter().any(|entry| entry.member.is_some());
    has_learner || !reservation::usable(view).is_empty()
}

/// Returns an operation on the successor. A drained voter gets its clients back meanwhile.
pub(crate) fn operation(successor: &Member) -> Operation {
    Operation {
        kind: OperationKind::Replace,
        member: Some(successor.name.clone()),
        since: Some(successor.created),
    }
}

fn reserve(view: &View<'_>, outgoing: Outgoing<'_>, reason: &str) -> Decision {
    let operation = Operation::on_cluster(OperationKind::Replace);

    // `kubectl delete pvc,pod` deletes the Pod a moment after the PVC, and then there is nothing to rescue.
    if let Some(since) = outgoing.member.lost_since
        && waited(since, view.now) < view.world.policy.data_loss_delay
    {
        let reason = format!("{reason}; waiting briefly in case its Pod is deleted too");
        return Decision::wait(WaitingOn::Evidence, operation, reason);
    }

    Decision::act(operation, reservation::missing(view), format!("{reason}; creating its successor first"))
}

fn remove_first(view: &View<'_>, outgoing: Outgoing<'_>, cause: &str) -> Decision {
    let operation = Operation::on_draining(OperationKind::Replace, Some(outgoing.member));
    if let Some(trial) = obstacles::trial(view.world, outgoing.member, obstacles::replacement(view.world)) {
        return Decision::trials(operation, vec![trial]);
    }

    // An administrator may have requested the replacement because the member lags.
    if outgoing.cause != Cause::Request
        && let Some(lag) = roll::lagging(view)
    {
        return Decision::wait(WaitingOn::CatchUp, operation, lag);
    }

    let reason = format!("{}; removing it first, because {cause}", outgoing.reason(view.world));
    departure::decide_after_comparison(view, &outgoing.entry, Purpose::Replace, &reason)
}

fn room<'a>(view: &View<'a>, outgoing: Outgoing<'a>) -> Room<'a> {
    let Some(successor) = reservation::usable(view).first().copied() else {
        return if view.world.assigns_hosts() {
            room_on_hosts(view, outgoing)
        } else {
            Room::Available
        };
    };
    let Some(delay) = reservation::delay(view.world, successor) else {
        return Room::Ready(successor);
    };

    let occupant = match &successor.blocker {
        Some(Blocker::RoomTakenBy(name)) => view.voters.iter().find(|entry| entry.is(name)),
        _ => None,
    };
    match occupant.and_then(|entry| Outgoing::from_voter(view, entry)) {
        Some(voter) => {
            Room::TakenBy(voter, format!("there is no room for {} beside it: {delay}", successor.name))
        }
        None => Room::Pending(successor, delay),
    }
}

fn room_on_hosts<'a>(view: &View<'a>, outgoing: Outgoing<'a>) -> Room<'a> {
    let world = view.world;
    let is_reusable = world
        .host_of(outgoing.member)
        .is_some_and(|host| !host.leaving && host.problem.is_none());
    if is_reusable && outgoing.member.keeps_address {
        return Room::TakenBy(outgoing, "a successor would need its address".into());
    }

    let mut hosts_after = hosts::vacating(&world.hosts, &outgoing.member.node);
    let spare = match hosts::choose(&hosts_after) {
        Ok(spare) => spare.name.clone(),
        // A spare host with a problem is waited for, because the problem may be brief.
        Err(_) if is_reusable && hosts_after.iter().all(|host| host.occupied || host.leaving) => {
            return Room::TakenBy(outgoing, "there is no spare host for its successor".into());
        }
        Err(obstacle) => return Room::Missing(obstacle),
    };
    for host in &mut hosts_after {
        if host.name == spare {
            host.occupied = true;
        }
    }

    let loses_zone_tolerance =
        hosts::zone_warning(&world.hosts).is_none() && hosts::zone_warning(&hosts_after).is_some();
    if is_reusable && loses_zone_tolerance {
        let cause =
            format!("with a successor on {spare}, the cluster would no longer tolerate a zone failure");
        return Room::TakenBy(outgoing, cause);
    }

    Room::Available
}
