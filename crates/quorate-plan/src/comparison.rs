//! Decides when to compare the voters' data, and at which revision.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use super::{
    divergence::{Comparison, Divergence, Outcome},
    policy::Policy,
    view::View,
    world::{Membership, World, waited},
};

/// Returns the comparison to run, if one is due. Data is compared periodically and after every change to the
/// set of voters.
///
/// Returns `None` while any voter is unresponsive. Two comparisons skip such voters, because removals wait for
/// them: the first one, and the one that finds out whether the operator still lacks its role.
pub fn due(world: &World, now: Timestamp) -> Option<Comparison> {
    let Membership::Known(list) = &world.membership else { return None };
    let view = View::new(world, list, now);
    let voters: BTreeSet<_> = view
        .managed_voters()
        .filter(|entry| !entry.awaits_verdict(world))
        .map(|entry| entry.listed.id)
        .collect();
    let last = world.divergence.as_ref();
    let is_old = |last: &Divergence| waited(last.at, now) >= pause(last, &world.policy);
    // A migration changes the voters several times in a row, and hashing a large database would delay each
    // change by seconds.
    let joins = world.record.open_join().is_some();
    if last.is_some_and(|last| (joins || last.voters == voters) && !is_old(last)) {
        return None;
    }
    let reports =
        world.incarnations.iter().filter_map(|member| Some((&member.name, member.report.as_ref()?)));
    let mut queried: Vec<_> = reports.filter(|(_, report)| voters.contains(&report.id)).collect();
    let skips_silent = last.is_none_or(|last| last.outcome == Outcome::Forbidden && is_old(last));
    if queried.len() < voters.len() && !skips_silent {
        return None;
    }
    queried.sort_by_key(|(_, report)| report.leader == Some(report.id));
    Some(Comparison {
        revision: queried.iter().map(|(_, report)| report.revision).min()?,
        members: queried.into_iter().map(|(name, report)| (name.clone(), report.id)).collect(),
        voters: voters.len(),
    })
}

/// Returns the time of the last comparison, if all current voters took part in it and their hashes matched.
pub fn last_match(world: &World) -> Option<Timestamp> {
    let Membership::Known(list) = &world.membership else { return None };
    let last = world.divergence.as_ref().filter(|last| last.outcome == Outcome::Agree)?;
    let all =
        View::new(world, list, last.at).managed_voters().all(|entry| last.voters.contains(&entry.listed.id));
    all.then_some(last.at)
}

/// Returns the minimum delay until the next comparison. Regardless of the database size, a member spends at
/// most 0.1% of its time on comparisons. The limit is 1% after an inconclusive comparison, because a missing
/// response uses up the whole deadline.
fn pause(last: &Divergence, policy: &Policy) -> Duration {
    let (pause, share) = match last.outcome {
        Outcome::Unclear(_) | Outcome::Forbidden => (policy.compare / 9, 100),
        Outcome::Agree | Outcome::Differ(_) => (policy.compare, 1000),
    };
    pause.max(last.took * share)
}
