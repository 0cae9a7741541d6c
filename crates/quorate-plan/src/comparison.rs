//! Decides when to compare the voters' data, and at which revision.
//!
//! A member applies no writes while it hashes, so a comparison and a planned stop exclude each other. This module
//! starts no comparison during a stop, and `changes::departure` begins no stop during a comparison.
//!
//! A rolling update postpones the next comparison until it has finished or has been stuck for five minutes. Repairs do
//! not wait. The data is also compared before a scale-out or a requested replacement, and after each, so that
//! a corrupt leader is found before the next independent copy is deleted.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use super::{
    changes::{precheck, start},
    decision::Decision,
    divergence::{Comparison, Divergence, Outcome},
    name::MemberId,
    policy::Policy,
    step::Step,
    view::{ListedMember, View, confirmed_view},
    world::{Member, Membership, Process, World, waited},
};

/// How long one member's stop postpones comparisons. A change that is stuck must not turn them off.
pub const MAX_POSTPONEMENT: Duration = Duration::from_secs(300);
/// How long after a member's return the next member of a rolling update is expected to stop.
const ROLLING_UPDATE_PAUSE: Duration = Duration::from_secs(30);

/// Returns the comparison to start alongside `decision`, if any.
pub fn next(world: &World, decision: &Decision, now: Timestamp) -> Option<Comparison> {
    let view = confirmed_view(world, now)?;
    let stops_a_voter = decision.steps().iter().any(|step| takes_down_healthy_voter(&view, step));
    if world.is_comparing || stops_a_voter {
        return None;
    }

    due(world, now)
}

/// Returns the comparison to run, if one is due. Data is compared periodically, and when the cluster has a new voter.
///
/// Returns `None` while any voter is drained or unresponsive. Three comparisons do not wait for such voters, because
/// changes wait for them: the first one, a precheck, and the one that finds out whether the operator still lacks its role.
pub fn due(world: &World, now: Timestamp) -> Option<Comparison> {
    let view = confirmed_view(world, now)?;
    let voters: BTreeSet<_> = compared_voters(&view).map(|entry| entry.listed.id).collect();

    let last = world.divergence.as_ref();
    let is_precheck = precheck::is_pending(&view);
    if !is_precheck && last.is_some_and(|last| !is_outdated(&view, last, &voters)) {
        return None;
    }

    let is_awaited =
        is_precheck || last.is_none_or(|last| last.outcome == Outcome::Forbidden && is_old(&view, last));
    let mut members = Vec::new();
    for entry in compared_voters(&view) {
        let is_leaving = entry.member.is_some_and(|member| is_in_planned_stop(&view, member));
        let may_include_leaving = is_awaited && entry.is_serving(world);
        if is_leaving && !may_include_leaving {
            return None;
        }

        if let Some(member) = entry.member
            && let Some(report) = entry.report()
            && report.id == entry.listed.id
        {
            members.push((member, report));
        } else if !is_awaited {
            return None;
        }
    }

    members.sort_by_key(|(_, report)| report.leader == Some(report.id));
    Some(Comparison {
        revision: members.iter().map(|(_, report)| report.revision).min()?,
        members: members
            .into_iter()
            .map(|(member, report)| (member.name.clone(), report.id))
            .collect(),
        voters: voters.len(),
    })
}

fn compared_voters<'v>(view: &'v View<'v>) -> impl Iterator<Item = &'v ListedMember<'v>> {
    view.managed_voters().filter(|entry| !entry.awaits_comparison(view.world))
}

fn takes_down_healthy_voter(view: &View<'_>, step: &Step) -> bool {
    match step {
        Step::Drain { name }
        | Step::Stop { name }
        | Step::Recreate { name, .. }
        | Step::Defragment { name } => view.healthy().any(|entry| entry.is(name)),
        Step::Remove { id, .. } | Step::Retire { id, .. } => {
            view.healthy().any(|entry| entry.listed.id == *id)
        }
        _ => false,
    }
}

/// Returns whether a member is about to be taken down, or is on its way back.
fn is_in_planned_stop(view: &View<'_>, member: &Member) -> bool {
    let Some(drained_at) = member.draining_since() else {
        return false;
    };
    if waited(drained_at, view.now) >= MAX_POSTPONEMENT {
        return false;
    }

    member.running() || start::is_planned(view.world, member)
}

fn is_outdated(view: &View<'_>, last: &Divergence, voters: &BTreeSet<MemberId>) -> bool {
    if have_voters_changed(view, last, voters) {
        return true;
    }

    let is_routine = matches!(last.outcome, Outcome::Agree | Outcome::Unclear(_));
    let may_be_rolling = view.world.members.iter().any(|member| has_just_returned(view, member));
    if is_routine && may_be_rolling {
        return false;
    }

    is_old(view, last)
}

/// Returns whether the voters have changed in a way that calls for a comparison before the periodic one.
fn have_voters_changed(view: &View<'_>, last: &Divergence, voters: &BTreeSet<MemberId>) -> bool {
    // A migration changes the voters several times in a row, and each change would wait for a comparison.
    let is_migrating = view.world.record.open_join().is_some();
    if is_migrating || last.voters == *voters {
        return false;
    }

    let awaits_verdict = view.voters.iter().any(|entry| entry.awaits_comparison(view.world));
    if awaits_verdict || last.outcome != Outcome::Agree {
        return true;
    }

    // A new voter has copied the leader, right or wrong. That has to show before the next replacement deletes
    // another independent copy.
    let has_new_voter = !voters.is_subset(&last.voters);
    let is_scaling_out = voters.len() < view.world.desired_size();
    has_new_voter && !is_scaling_out
}

fn has_just_returned(view: &View<'_>, member: &Member) -> bool {
    let Some(returned) = member.returned else {
        return false;
    };
    if member.closed.is_none() {
        return waited(returned, view.now) < ROLLING_UPDATE_PAUSE;
    }

    // The member is not in service yet, and may never be.
    matches!(member.process, Process::Running { since } if waited(since, view.now) < MAX_POSTPONEMENT)
}

fn is_old(view: &View<'_>, last: &Divergence) -> bool {
    waited(last.at, view.now) >= pause(last, &view.world.policy)
}

/// Returns the time of the last comparison, if all current voters took part in it and their hashes matched.
pub fn last_match(world: &World) -> Option<Timestamp> {
    let Membership::Known(list) = &world.membership else {
        return None;
    };
    let last = world.divergence.as_ref().filter(|last| last.outcome == Outcome::Agree)?;

    let covers_all_voters = View::new(world, list, last.at)
        .managed_voters()
        .all(|entry| last.voters.contains(&entry.listed.id));
    covers_all_voters.then_some(last.at)
}

/// Returns the minimum delay until the next comparison. Regardless of the database size, a member spends at
/// most 0.1% of its time on periodic comparisons. The limit is 1% after an inconclusive comparison, because a missing
/// response uses up the whole deadline.
fn pause(last: &Divergence, policy: &Policy) -> Duration {
    let (pause, share) = match last.outcome {
        Outcome::Unclear(_) | Outcome::Forbidden => (policy.comparison_interval / 9, 100),
        Outcome::Agree | Outcome::Differ(_) => (policy.comparison_interval, 1000),
    };
    pause.max(last.took * share)
}
