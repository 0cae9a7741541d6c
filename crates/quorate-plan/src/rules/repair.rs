//! Voters that are not what they should be: replaced on evidence or on request, waited for otherwise.

use crate::{
    changes::{
        departure::{self, Purpose},
        start,
    },
    decision::{Decision, Operation, OperationKind},
    divergence::{self, Outcome},
    quorum::quorum,
    view::{Seat, View},
    world::{ClusterState, Incarnation, waited},
};

/// Replaces a voter whose data is lost or bad: removed first and added after, under a new name. Dead ones go first.
pub fn replace_lost(view: &View<'_>) -> Option<Decision> {
    let (seat, fault) = view
        .voters
        .iter()
        .filter_map(|seat| seat.data_fault().map(|fault| (seat, fault)))
        .min_by_key(|(seat, _)| (seat.serving(view.world), !seat.begun()))?;
    let why = format!("{} is replaced: {fault}", seat.label());
    let since = seat.incarnation.and_then(|one| one.lost_since);
    if since.is_some_and(|since| waited(since, view.now) < view.world.policy.certain) {
        let member = seat.incarnation.map(|one| one.name.clone());
        return Some(Decision::wait(
            Operation { kind: OperationKind::Replace, member, since },
            format!("{why}, in a moment: the data of others may turn out to be lost too"),
        ));
    }
    Some(departure::decide(view, seat, Purpose::Replace, &why))
}

/// Replaces an unhealthy voter because a person asked for it.
pub fn replace_requested_unhealthy(view: &View<'_>) -> Option<Decision> {
    replace_requested(view, |seat| !seat.healthy(view.world))
}

/// Replaces a healthy voter because a person asked for it.
pub fn replace_requested_healthy(view: &View<'_>) -> Option<Decision> {
    replace_requested(view, |seat| seat.healthy(view.world))
}

fn replace_requested(view: &View<'_>, which: impl Fn(&Seat<'_>) -> bool) -> Option<Decision> {
    let asked = |seat: &&Seat<'_>| seat.incarnation.is_some_and(|one| one.replace_requested) && which(seat);
    let seat = view.voters.iter().filter(asked).min_by_key(|seat| !seat.begun())?;
    let why = format!("{} is replaced on request", seat.label());
    Some(departure::decide(view, seat, Purpose::Replace, &why))
}

/// Waits while a voter is not healthy for a reason that passes, or that only a person can mend. Shrinking does not
/// wait, if the unhealthy one is the one that goes.
pub fn wait_for_unhealthy(view: &View<'_>) -> Option<Decision> {
    let one = view.own_voters().find(|seat| !seat.healthy(view.world))?.incarnation?;
    let detail = start::obstacle(one).unwrap_or_else(|| format!("{} runs and is not ready yet", one.name));
    Some(Decision::wait(
        Operation { kind: OperationKind::Recover, member: Some(one.name.clone()), since: None },
        format!("waiting for {} to be healthy: {detail}", one.name),
    ))
}

/// Replaces a voter whose data differs from that of a quorum: the leader first, since it would give its data to whoever joins.
pub fn replace_corrupt(view: &View<'_>) -> Option<Decision> {
    let Outcome::Differ(hashes) = &view.world.divergence.as_ref()?.outcome else { return None };
    if !view.world.may_outvote() {
        return None;
    }
    let hash_of = |seat: &Seat<'_>| hashes.iter().find(|(name, _)| seat.is(name)).map(|(_, hash)| *hash);
    let holders = |hash| view.voters.iter().filter(move |seat| hash_of(seat) == Some(hash));
    let outvoted = |odd: &&Seat<'_>| {
        let mut others = hashes.iter().filter(|(_, hash)| hash_of(odd).is_some_and(|own| own != *hash));
        others.any(|(_, hash)| outvote(view, holders(*hash), odd))
    };
    let odd = view.voters.iter().filter(outvoted);
    let seat = odd.min_by_key(|seat| (!seat.begun(), view.leader() != Some(seat.listed.id)))?;
    let why = format!("{} is replaced: {}", seat.label(), divergence::describe(hashes));
    Some(departure::decide(view, seat, Purpose::Replace, &why))
}

/// Replaces a voter that its own check keeps from starting, once all others are found to hold the same data.
pub fn replace_outvoted(view: &View<'_>) -> Option<Decision> {
    let (odd, others): (Vec<&Seat<'_>>, Vec<_>) =
        view.voters.iter().partition(|seat| seat.awaits_verdict(view.world));
    let (seat, compared) = (odd.first()?, view.world.divergence.as_ref()?);
    let agree = compared.outcome == Outcome::Agree
        && compared.voters == others.iter().map(|seat| seat.listed.id).collect()
        && outvote(view, others.into_iter(), seat);
    let why =
        format!("{} is replaced: its data differs from that of all other voters, which agree", seat.label());
    agree.then(|| departure::decide(view, seat, Purpose::Replace, &why))
}

/// Whether voters that agree are a quorum against another one. A member that joins gets the leader's data, right or wrong: it
/// counts against an older member only if all voters were seen to agree since.
fn outvote<'s>(view: &View<'_>, agreeing: impl Iterator<Item = &'s Seat<'s>>, odd: &Seat<'_>) -> bool {
    let until = view.world.findings.agreed.max(odd.incarnation.map(|one| one.created));
    let founded =
        |one: &Incarnation| one.admission.as_ref().is_some_and(|told| told.state == ClusterState::New);
    let witnesses =
        agreeing.filter_map(|seat| seat.incarnation).filter(|one| founded(one) || Some(one.created) <= until);
    witnesses.count() >= quorum(view.voters.len())
}

/// While nobody knows whose data is right, only a person's request removes a member.
pub fn wait_while_data_differs(view: &View<'_>) -> Option<Decision> {
    let reason = "the members hold different data, so the membership is left alone; compare them, then `quorate replace` the \
                  one whose data is wrong";
    view.data_differs().then(|| Decision::wait(None, reason))
}
