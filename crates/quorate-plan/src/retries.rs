//! Stops a repair that does not help.
//!
//! If a successor fails as its predecessor did, the cause is probably outside the member. Each further attempt would
//! cost a volume and destroy the evidence, so the successor is kept:
//!
//! * A member that has only timed out, or is on a drained node, stays, because it joins as soon as the cause is fixed.
//! * A member whose data is lost is replaced after a growing delay, and at most [`MAX_ATTEMPTS`] times.
//!
//! The count starts again when the spec changes, when a repair has helped, and in a new reconciler.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    decision::Decision,
    name::MemberName,
    world::{Attempts, Failure, Member, World, waited},
};

/// How many members are given up in a row. The delays between them add up to an hour and a half.
pub const MAX_ATTEMPTS: u32 = 8;
/// The time between the first two attempts. It triples with each further attempt.
const FIRST_DELAY: Duration = Duration::from_secs(5);
/// A repair has helped if the cluster matches the spec after this time.
const RESET_AFTER: Duration = Duration::from_secs(600);

/// Returns the value of [`World::attempts`] for the pass after `decision`.
pub fn after(world: &World, decision: &Decision, now: Timestamp) -> Option<Attempts> {
    match (decision, world.attempts.clone()) {
        (Decision::Settled, Some(attempts)) if waited(attempts.at, now) >= RESET_AFTER => None,
        (Decision::Act { gives_up: Some(failed), .. }, None) => {
            Some(Attempts { serial: world.record.serial, count: 1, last: failed.clone(), at: now })
        }
        (Decision::Act { gives_up: Some(failed), .. }, Some(attempts))
            if is_further_attempt(world, &attempts, &failed.name) =>
        {
            Some(Attempts {
                count: attempts.count.saturating_add(1),
                last: failed.clone(),
                at: now,
                ..attempts
            })
        }
        (_, attempts) => attempts,
    }
}

/// Returns why a failed member is kept and what ends that, or `None` if the member may be given up.
pub(crate) fn hold(world: &World, member: &Member, failure: Failure, now: Timestamp) -> Option<String> {
    let attempts = world.attempts.as_ref()?;
    if !is_further_attempt(world, attempts, &member.name) {
        return None;
    }

    // An ephemeral member loses its data with every Pod, and has no volume.
    if member.replace_requested || (member.ephemeral && failure == Failure::Data) {
        return None;
    }

    let is_stuck_like_its_predecessor = failure != Failure::Data && failure == attempts.last.failure;
    let next = if attempts.count >= MAX_ATTEMPTS || is_stuck_like_its_predecessor {
        "there is no further attempt".to_owned()
    } else {
        let delay = FIRST_DELAY * 3_u32.pow(attempts.count.saturating_sub(1));
        if waited(attempts.at, now) >= delay {
            return None;
        }
        format!("the next attempt is at {:.0}", attempts.at.checked_add(delay).ok()?)
    };

    Some(format!(
        "{} attempts in a row have failed, so {name} is kept for inspection, and {next}; fix the cause, and if {name} \
         does not recover, run `quorate replace {name}`",
        attempts.count.saturating_add(1),
        name = member.name
    ))
}

/// Returns whether giving up a member would be a further attempt: the member is a successor, and is not already being
/// given up.
fn is_further_attempt(world: &World, attempts: &Attempts, name: &MemberName) -> bool {
    let mut later_serials = attempts.serial + 1..=world.record.serial;
    attempts.last.name != *name
        && later_serials.any(|serial| MemberName::nth(&world.cluster, &world.uid, serial) == *name)
}
