//! From the members there are to the members that are wanted, one at a time.

use crate::{
    changes::{
        departure::{self, Purpose},
        surplus::surplus,
        timing, tls_migration,
    },
    decision::{Decision, Operation, OperationKind},
    hosts,
    name::MemberName,
    quorum::ClusterSize,
    step::Step,
    view::{Seat, View},
    world::{Incarnation, Process, Recipe, World, elapsed},
};

/// Takes one voter out when there are too many. Clients are told of all that go at once: they leave once instead of
/// moving from one to the next, and have left the second by the time the first is gone.
pub fn shrink(view: &View<'_>) -> Option<Decision> {
    let surplus = surplus(view);
    let victim = surplus.first()?;
    let wanted = view.world.wanted();
    let count = view.own_voters().count();
    let why = format!("{} goes: {count} voters are there and {wanted} are wanted", victim.label());
    let mut decision = departure::once_compared(view, victim, Purpose::ScaleIn, &why);
    if let Decision::Act { steps, .. } = &mut decision
        && matches!(steps.as_slice(), [Step::Drain { .. }])
    {
        let others = surplus.iter().skip(1).filter_map(|seat| seat.incarnation);
        let told = others.filter(|one| one.running() && one.draining.is_none());
        steps.extend(told.map(|one| Step::Drain { name: one.name.clone() }));
    }
    Some(decision)
}

/// When too many voters are there and one of them is not healthy, or clients are not sent to it, that one goes, rather than
/// being waited for. While the members' data differ, it may hold the right ones.
pub fn shrink_by_unhealthy(view: &View<'_>) -> Option<Decision> {
    let open = |seat: &Seat<'_>| seat.incarnation.is_none_or(|one| one.closed.is_none());
    let all_well = view.voters.iter().all(|seat| seat.healthy(view.world) && open(seat));
    if all_well || view.data_differs() { None } else { shrink(view) }
}

/// A missing voter comes before a healthy one goes: with two of three left, the gate would hold the second of two
/// requests for ever, and the first one's successor would never be added. With fewer than the smallest size, that holds
/// even while the members' data differ: without a third voter, no request could be followed any more.
pub fn fill_up(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() && !are_few(view) { None } else { grow(view) }
}

/// Whether a further member is waited for that the cluster can do without.
pub fn waits_for_more(view: &View<'_>) -> bool {
    !are_few(view) && matches!(fill_up(view), Some(Decision::Wait { .. }))
}

fn are_few(view: &View<'_>) -> bool {
    view.own_voters().count() < ClusterSize::MIN as usize
}

/// Adds one learner when there are too few voters: a place first, so that its name and address are known to the end.
fn grow(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let wanted = world.wanted();
    let count = view.own_voters().count();
    if count >= wanted {
        return None;
    }
    let reason = format!("{count} voters are there and {wanted} are wanted");
    if let Some(learner) = view.learners.iter().find(|seat| seat.by_hand) {
        return Some(Decision::wait(
            None,
            format!("{reason}, but etcd has one learner already: {}", learner.words_by_hand()),
        ));
    }
    let place = place(view);
    if let Some((one, why)) = place.and_then(|one| Some((one, being_made(one)?))) {
        let member = Some(one.name.clone());
        return Some(Decision::wait(
            Operation { kind: OperationKind::ScaleOut, member, since: Some(one.created) },
            format!("{reason}; waiting for the place of {}: {why}", one.name),
        ));
    }
    let step = match place {
        Some(one) => {
            let peer_url = tls_migration::joining_url(world, one).to_owned();
            Step::AddLearner { name: one.name.clone(), peer_url }
        }
        None => {
            if let Some(why) = hosts::choose(&world.hosts).err().filter(|_| !world.hosts.is_empty()) {
                return Some(Decision::wait(None, format!("{reason}, but {why}")));
            }
            let serial = world.record.serial + 1;
            let name = MemberName::nth(&world.cluster, &world.uid, serial);
            Step::Reserve { name, serial, recipe: Box::new(recipe(world)), admission: None }
        }
    };
    let since = place.map(|one| one.created);
    let member = Some(MemberName(step.member().to_owned()));
    let operation = Operation { kind: OperationKind::ScaleOut, member, since };
    Some(Decision::act(operation, vec![step], reason))
}

/// The place made for the next member, if it can still be used.
fn place<'a>(view: &View<'a>) -> Option<&'a Incarnation> {
    // What changed in the spec since may be what keeps it from getting ready.
    let made_as_now = |one: &Incarnation| one.behind.is_none() && one.misplaced.is_none();
    let one = view.unlisted().find(|one| one.admission.is_none() && made_as_now(one))?;
    // Where nobody else starts members, a learner's time counts from here: one that waited long for etcd to accept the add would
    // be given up as soon as it is added.
    let fresh = one.supervised || elapsed(one.created, view.now) < view.world.policy.learner / 2;
    // Reached in another way than is wanted by now, it would meet members that it can't talk to.
    let reached = one.transport == tls_migration::joining(view.world);
    (fresh && reached).then_some(one)
}

/// Why a place is not ready yet. etcd hears of the member after that: its slot for a learner is not held for a Pod that
/// can't be scheduled, and nobody asks for a name that does not exist yet.
fn being_made(one: &Incarnation) -> Option<&str> {
    match &one.process {
        Process::Blocked { why, .. } if one.supervised => Some(why),
        _ => None,
    }
}

/// What a new member is made from. It gets the version that the others run: a version is changed by a rolling upgrade,
/// not by the way. Options that are for another version, or that etcd does not start with, come by the roll too; until
/// then it has those of a member that runs. Its times go with those of all others, however far a roll of them is.
fn recipe(world: &World) -> Recipe {
    let oldest = world.incarnations.iter().min_by_key(|one| (one.version, one.created));
    let version = oldest.map_or(world.desired.version, |one| one.version);
    let fit = version == world.desired.version && world.desired.unfit.is_empty();
    let options = oldest.filter(|_| !fit).map_or(&world.desired.options, |one| &one.options);
    let others = world.incarnations.iter().map(|one| &one.options);
    Recipe { version, options: timing::joining(others, options), transport: tls_migration::joining(world) }
}

/// Deletes what is no member (any more): its removal was confirmed by this very list, or it was never added.
pub fn clear_away(view: &View<'_>) -> Option<Decision> {
    let learns = view.learners.iter().any(|seat| !seat.by_hand);
    let grows = view.own_voters().count() < view.world.wanted() && !learns;
    let next = place(view).map(|one| &one.name);
    let gone: Vec<&Incarnation> =
        view.unlisted().filter(|one| one.admission.is_some() || !grows || next != Some(&one.name)).collect();
    let first = gone.first()?;
    let reason = match first.admission {
        Some(_) => {
            format!("etcd confirmed that {} is not a member any more: its process and data go", first.name)
        }
        None => format!("the place made for {} is not needed", first.name),
    };
    let steps = gone.iter().map(|one| Step::Discard { name: one.name.clone() }).collect();
    Some(Decision::act(Operation::on_draining(OperationKind::ScaleIn, Some(first)), steps, reason))
}
