//! Taking a voter down, for a while or for good: tell clients, hand leadership over, then act.

use std::time::Duration;

use super::{recipe, recreate};
use crate::{
    decision::{Decision, Operation, OperationKind, RECHECK_INTERVAL},
    name::MemberName,
    step::Step,
    view::{Seat, View},
    world::{Incarnation, Process, waited},
};

/// Why a voter is taken down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Fewer members are wanted.
    ScaleIn,
    /// Another one takes its place.
    Replace,
    /// It comes back on its own data, from another recipe where the spec changed.
    Change,
    /// It runs on, and answers nobody for a while. A leader would let the leases of all clients run out meanwhile.
    Defragment,
}

/// The next act of taking `seat` down. Nothing goes around the gate.
pub fn decide(view: &View<'_>, seat: &Seat<'_>, purpose: Purpose, why: &str) -> Decision {
    let operation = || operation(view, seat, purpose);
    let wait_for = |time: Duration, reason: String| Decision::Wait {
        operation: Some(operation()),
        reason,
        again: time.min(RECHECK_INTERVAL),
    };
    let wait = |reason: String| Decision::wait(operation(), reason);
    let act = |step: Step, reason: String| Decision::act(operation(), vec![step], reason);

    if let Err(refusal) = view.may_lose(seat) {
        return wait(format!("{why}, but it stays for now: {refusal}"));
    }
    if let Some(one) = seat.incarnation.filter(|one| one.running()) {
        // Who has no clients disturbs none, and may be what the others need to be open again.
        if let Some((left, reason)) = unsettled(view, one, purpose).filter(|_| one.closed.is_none()) {
            return wait_for(left, reason);
        }
        let Some(told) = one.draining else {
            let drain = Step::Drain { name: one.name.clone() };
            return act(drain, format!("{why}: clients are told to leave it first"));
        };
        let Some(spread) = told.spread else {
            return wait(format!("{why}: clients are still sent to it"));
        };
        let left = view.world.policy.drain.saturating_sub(waited(spread, view.now));
        if !left.is_zero() {
            return wait_for(left, format!("{why}: clients are leaving it"));
        }
        // Where etcd refuses that to the operator, a leader that only restarts hands over by itself as it ends.
        let asked = purpose != Purpose::Change || view.world.missing_role.is_none();
        match view.leader() {
            Some(leader) if leader == seat.listed.id && asked => return hand_over(view, seat, purpose, why),
            // It may be the leader itself, and taking a leader away costs a second of writes.
            None if seat.serving(view.world) => {
                return wait(format!("{why}: no member says who the leader is"));
            }
            Some(_) | None => {}
        }
    }
    let step = match (purpose, seat.incarnation) {
        (Purpose::Change, Some(one)) => recreate::change(view.world, one),
        (Purpose::Defragment, Some(one)) => Step::Defragment { name: one.name.clone() },
        (Purpose::Defragment, None) => return wait(format!("{why}, but nothing of it exists")),
        // Nothing of it exists that could be changed.
        (Purpose::Change, None) | (Purpose::ScaleIn | Purpose::Replace, _) => {
            Step::Remove { id: seat.listed.id, name: seat.label() }
        }
    };
    act(step, why.to_owned())
}

/// The same for what can wait: nobody goes for good before the members' data was compared once. Until then a difference may
/// have been known to nobody but an operator that ended.
pub fn once_compared(view: &View<'_>, seat: &Seat<'_>, purpose: Purpose, why: &str) -> Decision {
    let decision = decide(view, seat, purpose, why);
    let removes = decision.steps().iter().any(|step| matches!(step, Step::Remove { .. }));
    if removes && view.world.divergence.is_none() {
        let reason = format!("{why}: the members' data is compared first");
        return Decision::wait(operation(view, seat, purpose), reason);
    }
    decision
}

/// Clients of a member that came back a moment ago may not have found it again: how long they still have, and in words.
fn unsettled(view: &View<'_>, leaving: &Incarnation, purpose: Purpose) -> Option<(Duration, String)> {
    // A member may be closed to clients for ever, for all that is known. Who has none any more and gets none again need not wait
    // for that to end, and who lost its data must not: only the start of the others counts then.
    let told_for_good = purpose == Purpose::ScaleIn && leaving.draining.is_some();
    let only_starts = told_for_good || leaving.data_fault().is_some();
    let back = |one: &Incarnation| match one.process {
        Process::Running { since } => {
            let returned = one.returned.filter(|_| !only_starts || one.closed.is_none());
            Some(waited(returned.map_or(since, |back| back.max(since)), view.now))
        }
        Process::NotStarted | Process::Exited { .. } | Process::Blocked { .. } => None,
    };
    let others =
        view.voters.iter().filter_map(|seat| seat.incarnation).filter(|one| one.name != leaving.name);
    let (name, age) = others.filter_map(|one| Some((&one.name, back(one)?))).min_by_key(|(_, age)| *age)?;
    let left = view.world.policy.settle.saturating_sub(age);
    (!left.is_zero())
        .then(|| (left, format!("waiting for clients to come back to {name} before {} goes", leaving.name)))
}

/// Leadership goes to the healthy voter that has served longest, since it is the last to be taken down itself.
pub fn hand_over(view: &View<'_>, seat: &Seat<'_>, purpose: Purpose, why: &str) -> Decision {
    let candidate = view
        .healthy()
        .filter(|other| other.listed.id != seat.listed.id)
        .filter_map(|other| other.incarnation.map(|one| (other.listed.id, one)))
        .filter(|(_, one)| one.draining.is_none())
        .min_by_key(|(_, one)| one.created)
        .map(|(id, one)| (id, one.name.clone()));
    // Old members stay as long as any of Quorate's goes.
    let old = view.healthy().find(|other| other.by_hand && !seat.by_hand);
    let candidate = old.map(|old| (old.listed.id, MemberName(old.label()))).or(candidate);
    let operation = operation(view, seat, purpose);
    match candidate {
        Some((to, name)) => Decision::act(
            operation,
            vec![Step::MoveLeader { from: seat.listed.id, to, to_name: name.clone() }],
            format!("{why}: it leads, so leadership goes to {name} first"),
        ),
        None => Decision::wait(operation, format!("{why}: it leads, and no other voter is fit to lead")),
    }
}

fn operation(view: &View<'_>, seat: &Seat<'_>, purpose: Purpose) -> Operation {
    let kind = match purpose {
        Purpose::ScaleIn => OperationKind::ScaleIn,
        Purpose::Replace => OperationKind::Replace,
        Purpose::Defragment => OperationKind::Defragment,
        Purpose::Change => recipe::kind(view.world, seat.incarnation),
    };
    Operation::on_draining(kind, seat.incarnation)
}
