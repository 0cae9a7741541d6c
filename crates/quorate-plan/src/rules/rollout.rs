//! Rolling changes: from what the members were made from to what the spec says, one member at a time.
//!
//! Each member keeps its recipe until a roll gives it another one, so that a bad one never reaches more than the first
//! member: whatever restarts beside a roll comes back as it was. A member that does not come back stops the roll, and
//! whoever is not healthy is changed first, so that a spec that is put back mends it.

use std::time::Duration;

use crate::{
    changes::{
        departure::{self, Purpose},
        recipe::{self, difference},
        roll::{lagging, operation, progress, unhindered, words},
        start, timing, upgrade,
    },
    decision::{Decision, Operation},
    evidence,
    view::{Seat, View},
    world::{Incarnation, Process, elapsed},
};

/// How long a member that was changed may take to serve before the roll counts as stopped. A process that ended says so
/// at once.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Changes a voter that runs and is not healthy, before any that is: that may be what it needs.
pub fn mend(view: &View<'_>) -> Option<Decision> {
    let ill =
        |seat: &&Seat<'_>| seat.incarnation.is_some_and(Incarnation::running) && !seat.healthy(view.world);
    let seat = view.voters.iter().filter(ill).find(|seat| due(view, seat) && unhindered(view, seat))?;
    change(view, seat)
}

/// Waits for a voter that was changed and is not healthy yet, while others are still to be changed.
pub fn wait(view: &View<'_>) -> Option<Decision> {
    let other =
        view.seats().filter_map(|seat| seat.incarnation).find(|one| difference(view.world, one).is_some())?;
    let seat = held_up_by(view)?;
    let one = seat.incarnation?;
    let reason = stopped(view).unwrap_or_else(|| {
        format!(
            "waiting for {} to be healthy: {}; {}",
            one.name,
            hindrance(one, "is not ready yet"),
            progress(view)
        )
    });
    let operation = Operation {
        kind: recipe::kind(view.world, Some(other)),
        member: Some(one.name.clone()),
        since: one.draining_since(),
    };
    Some(Decision::wait(operation, reason))
}

/// Why the roll does not go on by itself, in words; `None` while it does.
pub fn stopped(view: &View<'_>) -> Option<String> {
    let one = held_up_by(view)?.incarnation?;
    let limit = READY_TIMEOUT.max(timing::elections(view.world.incarnations.iter().map(|one| &one.options)));
    let gives_up = match &one.process {
        Process::Exited { failures, .. } => *failures > 0,
        Process::Blocked { at, .. } => !one.supervised || elapsed(*at, view.now) >= limit,
        Process::Running { since } => elapsed(*since, view.now) >= limit,
        Process::NotStarted => false,
    };
    let others = if differing(view) { ", the others are as they were" } else { "" };
    gives_up.then(|| {
        format!(
            "the roll stopped at {}: {}; {}{others}: correct the spec, or put it back",
            one.name,
            hindrance(one, "does not get ready"),
            progress(view)
        )
    })
}

/// What the member that stopped the roll said before its last words, if it ended.
pub fn last_log(view: &View<'_>) -> Option<String> {
    let Process::Exited { last_words, .. } = &held_up_by(view)?.incarnation?.process else { return None };
    let lines: Vec<_> = evidence::lines_before(last_words).into_iter().map(evidence::shorten).collect();
    (!lines.is_empty()).then(|| format!("its log before that: {}", lines.join(" | ")))
}

/// What keeps a member that was changed from serving.
fn hindrance(one: &Incarnation, otherwise: &str) -> String {
    let closed = one.closed.as_ref().map(|why| format!("clients are not sent to {}: {why}", one.name));
    start::obstacle(one).or(closed).unwrap_or_else(|| format!("{} runs and {otherwise}", one.name))
}

/// Whether some member is not as the spec says yet.
fn differing(view: &View<'_>) -> bool {
    view.seats().any(|seat| seat.incarnation.is_some_and(|one| difference(view.world, one).is_some()))
}

/// The voter that was changed and does not serve: while others are still to be changed, and the last one of a roll, which
/// clients are told to leave until it is back.
fn held_up_by<'v, 'a>(view: &'v View<'a>) -> Option<&'v Seat<'a>> {
    let others = differing(view);
    view.voters.iter().find(|seat| {
        let Some(one) = seat.incarnation.filter(|one| difference(view.world, one).is_none()) else {
            return false;
        };
        match seat.healthy(view.world) {
            _ if view.world.findings.defragmenting.as_ref() == Some(&one.name) => false,
            true => others && one.closed.is_some(),
            false => others || one.draining.is_some(),
        }
    })
}

/// Changes or restarts the next of the healthy voters: the leader last.
pub fn next(view: &View<'_>) -> Option<Decision> {
    let leader = view.leader();
    let seat = view.voters.iter().filter(|seat| due(view, seat)).min_by_key(|seat| {
        let one = seat.incarnation;
        let open = one.is_none_or(|one| one.closed.is_none());
        (!seat.begun(), open, leader == Some(seat.listed.id), one.map(|one| one.created))
    })?;
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(operation(view, seat), reason));
    }
    change(view, seat)
}

/// Whether a voter has to be changed or restarted, and can be now.
fn due(view: &View<'_>, seat: &Seat<'_>) -> bool {
    seat.incarnation.is_some_and(|one| one.restart_due(view.now) || recipe::next(view.world, one).is_some())
}

fn change(view: &View<'_>, seat: &Seat<'_>) -> Option<Decision> {
    let one = seat.incarnation?;
    let wanted = recipe::next(view.world, one);
    let why = match &wanted {
        Some(_) => format!("{} is {}", one.name, words(view, one)),
        None => format!("{} is restarted on request", one.name),
    };
    let prepared = wanted.and_then(|recipe| upgrade::prepare(view, seat, recipe.version));
    Some(prepared.unwrap_or_else(|| departure::decide(view, seat, Purpose::Change, &why)))
}
