//! Checks planned moves. The invariants hold in every seed, and the tests add what limits the room for a successor:
//! required anti-affinity, a lack of spare hosts, drained nodes, and a StorageClass that does not exist.

use std::collections::BTreeSet;

use quorate_plan::{Member, MemberListEntry, Membership, Sides, World, divergence::Outcome, hosts};
use quorate_test_tag::tag;

use crate::{
    invariants::{self, Violation, require},
    model::{Model, good_options},
    run,
    seeds::{self, assert_covered, run_seeds},
    waits::{WAITS_TERMINATE, stall},
};

pub const KEEPS_VOTERS: &str = "a planned move keeps its voters";
pub const BRIEFLY_EVEN: &str = "the additional voter is brief";
pub const COSTS_NOTHING: &str = "a successor that cannot start costs nothing";

fn member_of<'w>(world: &'w World, listed: &MemberListEntry) -> Option<&'w Member> {
    world.members.iter().find(|member| member.is_at(&listed.peer_urls))
}

/// Returns whether a member was observed to serve with its data.
pub fn is_healthy(world: &World, listed: &MemberListEntry) -> bool {
    member_of(world, listed).is_some_and(|member| {
        let is_ready = member.report.as_ref().is_some_and(|report| report.ready);
        is_ready && member.running() && member.data_loss_evidence().is_none()
    })
}

/// Checks the removal of a voter.
pub fn check_removal(
    model: &Model,
    world: &World,
    voter: &MemberListEntry,
    step: impl Fn() -> String,
) -> Result<(), Violation> {
    let (Membership::Known(list), Some(member)) = (&world.membership, member_of(world, voter)) else {
        return Ok(());
    };
    let host = world.hosts.iter().find(|host| host.name == member.node);
    let is_due = member.replace_requested
        || (member.misplaced.is_some() && world.desired.replaces_misplaced)
        || host.is_some_and(|host| host.leaving);
    let differs = world
        .divergence
        .as_ref()
        .is_some_and(|last| matches!(last.outcome, Outcome::Differ(_)));
    if !is_due || !is_healthy(world, voter) || differs {
        return Ok(());
    }
    let others = list.iter().filter(|other| !other.learner && other.id != voter.id);
    let remaining = others.filter(|other| is_healthy(world, other)).count();
    require(remaining >= world.desired.size.get() || takes_room(model, world, member), KEEPS_VOTERS, || {
        format!("{}: {remaining} healthy voters remain", step())
    })
}

/// Returns whether a successor needs the machine of `member`.
fn takes_room(model: &Model, world: &World, member: &Member) -> bool {
    if model.machines.nodes {
        let mut occupants = model.members.iter().filter_map(|successor| model.occupant(successor));
        return occupants.any(|occupant| occupant.name == member.name);
    }
    let keeps_zones = |spare: &hosts::Host| {
        let mut after = world.hosts.clone();
        for host in &mut after {
            host.occupied = host.name == spare.name || (host.occupied && host.name != member.node);
        }
        hosts::zone_warning(&after).is_none() || hosts::zone_warning(&world.hosts).is_some()
    };
    let mut spares = world
        .hosts
        .iter()
        .filter(|host| !host.occupied && !host.leaving && host.problem.is_none());
    world.hosts.iter().any(|host| host.name == member.node && !host.leaving) && !spares.any(keeps_zones)
}

/// Checks that a promotion beyond the desired size leaves nothing to do but a removal.
pub fn check_promotion(
    world: &World,
    list: &[MemberListEntry],
    step: impl Fn() -> String,
) -> Result<(), Violation> {
    let voters = || list.iter().filter(|member| !member.learner);
    if voters().count() < world.desired.size.get() {
        return Ok(());
    }
    let reports = voters().filter_map(|voter| member_of(world, voter)?.report.as_ref());
    let leaders = reports.filter_map(|report| Some((report.term, report.leader?)));
    let leader = leaders.max_by_key(|(term, _)| *term).map(|(_, leader)| leader);
    let has_handed_over = |voter: &MemberListEntry| {
        Some(voter.id) != leader && member_of(world, voter).is_some_and(|member| member.draining.is_some())
    };
    require(
        voters().all(|voter| is_healthy(world, voter)) && voters().any(has_handed_over),
        BRIEFLY_EVEN,
        step,
    )
}

/// Forms a cluster on nodes or hosts, with up to two spare machines.
fn form(model: &mut Model) -> Result<(), Violation> {
    (model.supervised, model.full, model.may_lose_majority) = (true, false, false);
    (model.desired.tls, model.desired.replaces_misplaced) = (Sides::default(), true);
    model.machines.nodes = model.rng.per_mille(600);
    model.machines.exclusive = model.machines.nodes && model.rng.per_mille(600);
    let count = model.desired.size.get() + model.rng.below(3);
    (0..count).for_each(|_| model.machines.add());
    model.faulty = false;
    let stalled = stall(model, None)?;
    model.faulty = true;
    require(stalled.is_none(), WAITS_TERMINATE, || format!("{stalled:?}"))
}

/// Requests a move. The operator crashes and loses responses meanwhile, as in every seed.
fn request_move(model: &mut Model) {
    let index = model.rng.below(model.members.len());
    let (name, node) = (model.members[index].name.clone(), model.members[index].node.clone());
    match model.rng.below(4) {
        0 if model.missing_class.is_none() => {
            model.storage += 1;
            model.trace_event(|| "edit: storage".into());
        }
        1 => {
            model
                .machines
                .all
                .iter_mut()
                .for_each(|machine| machine.drained |= machine.name == node);
            model.trace_event(|| format!("edit: drain {node}"));
        }
        _ => {
            model.members[index].replace_requested = true;
            model.trace_event(|| format!("edit: replace {name}"));
        }
    }
}

fn voters(model: &Model) -> BTreeSet<u32> {
    let entries = model.etcd.iter().flat_map(|etcd| &etcd.entries);
    entries.filter(|entry| !entry.learner).map(|entry| entry.uid).collect()
}

/// Adds machines until every move has finished, and no member is left on a drained machine.
fn finish(model: &mut Model) -> Result<(), Violation> {
    model.faulty = false;
    model.members.iter_mut().for_each(|member| member.slow = false);
    for _ in 0..20 {
        let is_settled = stall(model, None)?.is_none();
        if is_settled
            && model
                .members
                .iter()
                .all(|member| !model.machines.for_member(member).unwrap().drained)
        {
            model.coverage.hit("end: converged");
            return invariants::converged(model).map_err(|detail| Violation::new(WAITS_TERMINATE, detail));
        }
        model.coverage.hit("administrator: machine added");
        (0..3).for_each(|_| model.machines.add());
    }
    Err(Violation::new(WAITS_TERMINATE, "the moves do not finish although there is room"))
}

#[tag(seeded)]
#[test]
fn a_move_removes_first_only_to_make_room() {
    let cover = run_seeds("a_move_removes", seeds::with_regressions(100), |model| {
        form(model)?;
        run::with_faults(model, None, request_move)?;
        finish(model)
    });
    let events = [
        "move: added first",
        "move: removed first",
        "operator crashed after an effect",
        "promote: answer lost",
        "administrator: machine added",
        "end: converged",
    ];
    assert_covered(&cover, &events);
}

#[tag(seeded)]
#[test]
fn a_successor_that_cannot_start_costs_nothing() {
    let cover = run_seeds("a_successor_that", seeds::with_regressions(100), |model| {
        form(model)?;
        let before = voters(model);
        model.storage += 1;
        model.missing_class = Some(model.storage);
        // A host has no StorageClass, so its removal would always make room.
        if !model.machines.nodes {
            (0..3).for_each(|_| model.machines.add());
        }
        run::with_faults(model, None, |model| {
            let node = model.members[model.rng.below(model.members.len())].node.clone();
            if model.machines.nodes && model.rng.per_mille(100) {
                model
                    .machines
                    .all
                    .iter_mut()
                    .for_each(|machine| machine.drained |= machine.name == node);
            } else {
                model.desired.options = good_options(model.rng.below(3) as i64);
            }
        })?;
        model.faulty = false;
        let stalled = stall(model, None)?;
        let is_updated = invariants::members(model).all(|member| member.options == model.desired.options);
        // A member on a drained node is not restarted, because its Pod could not return.
        let is_held =
            invariants::members(model).any(|member| model.machines.for_member(member).unwrap().drained);
        // Any start may find its data directory emptied, and that member is removed regardless of the move.
        let has_lost_data = model.coverage.count("fault: emptied, stopped") > 0;
        require(
            has_lost_data || (voters(model) == before && (is_updated || is_held)),
            COSTS_NOTHING,
            || format!("{stalled:?}"),
        )?;
        model.storage += 1;
        finish(model)
    });
    assert_covered(&cover, &["roll: options", "operator crashed after an effect", "end: converged"]);
}
