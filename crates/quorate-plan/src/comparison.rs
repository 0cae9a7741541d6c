//! When the data of the voters is compared, and at which revision.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use super::{
    divergence::{Divergence, Outcome, Question},
    policy::Policy,
    view::View,
    world::{Membership, World, waited},
};

/// What is to be compared now: after each change of the voters, and again after a while. `None` while nothing is, or not every
/// voter answers; only the first comparison does without those that are silent, since nobody goes before there was one.
pub fn due(world: &World, now: Timestamp) -> Option<Question> {
    let Membership::Known(list) = &world.membership else { return None };
    let view = View::new(world, list, now);
    let voters: BTreeSet<_> =
        view.own_voters().filter(|seat| !seat.awaits_verdict(world)).map(|seat| seat.listed.id).collect();
    let last = world.divergence.as_ref();
    // A join changes the voters several times in a row, and a large database holds each of them up for seconds.
    let joins = world.record.open_join().is_some();
    if last.is_some_and(|last| {
        (joins || last.voters == voters) && waited(last.at, now) < pause(last, &world.policy)
    }) {
        return None;
    }
    let reports = world.incarnations.iter().filter_map(|one| Some((&one.name, one.report.as_ref()?)));
    let mut asked: Vec<_> = reports.filter(|(_, report)| voters.contains(&report.id)).collect();
    if asked.len() < voters.len() && last.is_some() {
        return None;
    }
    asked.sort_by_key(|(_, report)| report.leader == Some(report.id));
    Some(Question {
        revision: asked.iter().map(|(_, report)| report.revision).min()?,
        members: asked.into_iter().map(|(name, report)| (name.clone(), report.id)).collect(),
        voters: voters.len(),
    })
}

/// When the last comparison was made, if all of today's voters took part and agreed.
pub fn agreed(world: &World) -> Option<Timestamp> {
    let Membership::Known(list) = &world.membership else { return None };
    let last = world.divergence.as_ref().filter(|last| last.outcome == Outcome::Agree)?;
    let all = View::new(world, list, last.at).own_voters().all(|seat| last.voters.contains(&seat.listed.id));
    all.then_some(last.at)
}

/// How long members are left to their work after a comparison. However large the database is, one takes a member at most a
/// thousandth of its time; one that came to no result a hundredth, since an answer that never came took the whole deadline.
fn pause(last: &Divergence, policy: &Policy) -> Duration {
    let (pause, share) = match last.outcome {
        Outcome::Unclear(_) | Outcome::Forbidden => (policy.compare / 9, 100),
        Outcome::Agree | Outcome::Differ(_) => (policy.compare, 1000),
    };
    pause.max(last.took * share)
}
