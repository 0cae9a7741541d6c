//! Members whose place is not the one that the spec asks for, such as one with too small a volume or on a host that leaves: where only another place
//! mends that and the spec wants it, they are replaced one by one.

use super::{
    departure::{self, Purpose},
    roll,
};
use crate::{
    decision::{Decision, Operation, OperationKind},
    evidence, hosts,
    view::{Seat, View},
    world::{Incarnation, World},
};

/// Why a member is replaced for its place; `None` when its place is right, or when the spec leaves it there.
pub fn due<'a>(world: &World, one: &'a Incarnation) -> Option<&'a str> {
    one.misplaced.as_deref().filter(|_| world.desired.replaces_misplaced)
}

/// Replaces a voter that ends again and again where its place is not right, as on a volume that is full: another place may
/// be what it needs, and none that serves has to go for it. While the members' data differ, it may hold the right ones; and
/// where the spec may be what it fails with, its successor would do no better.
pub fn next_failing(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() {
        return None;
    }
    let helps = |one: &Incarnation| {
        let for_its_place = |words: &str| evidence::of_a_full_disk(words) || !roll::on_trial(view, one);
        due(view.world, one).is_some() && one.keeps_ending().is_some_and(for_its_place)
    };
    let seat = view.voters.iter().find(|seat| seat.incarnation.is_some_and(helps))?;
    replace(view, seat)
}

/// Replaces the next of the voters whose place is not right: the leader last, and none while another one is not healthy.
pub fn next(view: &View<'_>) -> Option<Decision> {
    if view.healthy().count() < view.own_voters().count() {
        return None;
    }
    let leader = view.leader();
    let wrong = |seat: &&Seat<'_>| seat.incarnation.is_some_and(|one| due(view.world, one).is_some());
    let seat = view.voters.iter().filter(wrong).min_by_key(|seat| {
        (!seat.begun(), leader == Some(seat.listed.id), seat.incarnation.map(|one| one.created))
    })?;
    if let Some(reason) = roll::lagging(view) {
        let member = seat.incarnation.map(|one| one.name.clone());
        let operation = Operation { kind: OperationKind::Replace, member, since: None };
        return Some(Decision::wait(operation, reason));
    }
    replace(view, seat)
}

fn replace(view: &View<'_>, seat: &Seat<'_>) -> Option<Decision> {
    let why = due(view.world, seat.incarnation?)?;
    let why = format!("{} is replaced, since {why} ({})", seat.label(), progress(view.world));
    // Its successor needs this host, or another one.
    let host = view.world.hosts.iter().find(|host| seat.incarnation.is_some_and(|one| one.node == host.name));
    if host.is_some_and(|host| host.leaving || host.trouble.is_some())
        && let Err(none) = hosts::choose(&view.world.hosts)
    {
        return Some(Decision::wait(None, format!("{why}, but {none}")));
    }
    Some(departure::once_compared(view, seat, Purpose::Replace, &why))
}

/// What is said of the places of members in `SpecApplied`; `None` when all are right.
pub fn pending(world: &World) -> Option<String> {
    world.record.cluster_id?;
    let wrong: Vec<_> = world
        .incarnations
        .iter()
        .filter_map(|one| Some(format!("{}: {}", one.name, one.misplaced.as_ref()?)))
        .collect();
    if wrong.is_empty() {
        return None;
    }
    let wrong = wrong.join("; ");
    Some(match world.desired.replaces_misplaced {
        true => format!("{}; still to be replaced: {wrong}", progress(world)),
        false => format!(
            "spec.storage is not applied to members that exist ({wrong}); they keep their volumes: with \
             storage.resizePolicy: Replace, members with new volumes take their place one after the other"
        ),
    })
}

fn progress(world: &World) -> String {
    let right = world.incarnations.iter().filter(|one| one.misplaced.is_none()).count();
    let what = if world.hosts.is_empty() { "have the storage of the spec" } else { "stay where they are" };
    format!("{right} of {} members {what}", world.incarnations.len())
}
