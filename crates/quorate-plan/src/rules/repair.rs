//! Replaces voters on evidence of data loss, and otherwise waits for unhealthy voters to recover.

use crate::{
    changes::{
        departure::{self, Purpose},
        moves, obstacles, reservation, start,
    },
    decision::{Decision, Operation, OperationKind, WaitingOn},
    divergence::{self, Outcome},
    quorum::quorum,
    retries,
    view::{ListedMember, View},
    world::{ClusterState, Failure, Incarnation, waited},
};

/// Replaces a voter whose data is lost or corrupt. The voter is removed first, and its replacement is added
/// afterward under a new name. Voters that are not serving go first.
pub fn replace_lost(view: &View<'_>) -> Option<Decision> {
    let (entry, evidence) = view
        .voters
        .iter()
        .filter_map(|entry| entry.data_loss_evidence().map(|evidence| (entry, evidence)))
        .min_by_key(|(entry, _)| (entry.serving(view.world), !entry.is_drained()))?;
    let reason = format!("replacing {}: {evidence}", entry.label());
    let since = entry.incarnation.and_then(|member| member.lost_since);
    if since.is_some_and(|since| waited(since, view.now) < view.world.policy.certain) {
        let member = entry.incarnation.map(|member| member.name.clone());
        return Some(Decision::wait(
            WaitingOn::Evidence,
            Operation { kind: OperationKind::Replace, member, since },
            format!("{reason}; waiting briefly in case other members have lost their data too"),
        ));
    }
    Some(replace(view, entry, &reason))
}

/// Removes a voter with lost or wrong data, unless replacing its predecessor has not helped.
fn replace(view: &View<'_>, entry: &ListedMember<'_>, reason: &str) -> Decision {
    let decision = departure::decide(view, entry, Purpose::Replace, reason);
    let Some(member) = entry.incarnation else {
        return decision;
    };
    let is_in_the_way = view.unhealthy_managed().any(|other| !other.is(&member.name))
        || view.managed_voters().count() > view.world.desired_size();
    match retries::hold(view.world, member, Failure::Data, view.now) {
        Some(hold) if !is_in_the_way => {
            let operation = Operation::on_draining(OperationKind::Replace, Some(member));
            Decision::wait(WaitingOn::Backoff, operation, format!("{reason}; {hold}"))
        }
        _ => decision.giving_up(member, Failure::Data),
    }
}

/// Waits while a voter is unhealthy for a reason that is transient or needs an administrator. Scaling in does
/// not wait if it removes that voter.
pub fn wait_for_unhealthy(view: &View<'_>) -> Option<Decision> {
    let member = view.unhealthy_managed().next()?.incarnation?;
    let detail =
        view.world
            .unobserved(member)
            .or_else(|| start::cause(member))
            .unwrap_or_else(|| match member.report.as_ref().is_some_and(|report| report.leader.is_none()) {
                true => "it has no leader, and may be cut off from its peers".into(),
                false => "it is running but not ready yet".into(),
            });
    let successor = reservation::usable(view)
        .first()
        .copied()
        .filter(|_| moves::has_successor(view));
    let stalled = successor
        .and_then(start::obstacle)
        .map(|obstacle| format!("; the new member {obstacle}"));
    let refused = obstacles::failed_restart(view.world, member).map(|failure| format!("; {failure}"));
    let detail = detail + &refused.unwrap_or_default();
    Some(Decision::wait(
        WaitingOn::Member,
        Operation {
            kind: start::return_kind(view.world, member),
            member: Some(member.name.clone()),
            since: None,
        },
        format!("waiting for {} to become healthy: {detail}{}", member.name, stalled.unwrap_or_default()),
    ))
}

/// Replaces a voter whose data differs from that of a quorum. The leader goes first, because it would copy
/// its data to new members.
pub fn replace_corrupt(view: &View<'_>) -> Option<Decision> {
    let Outcome::Differ(hashes) = &view.world.divergence.as_ref()?.outcome else {
        return None;
    };
    if !view.world.may_outvote() {
        return None;
    }
    let hash_of =
        |entry: &ListedMember<'_>| hashes.iter().find(|(name, _)| entry.is(name)).map(|(_, hash)| *hash);
    let holders = |hash| view.voters.iter().filter(move |entry| hash_of(entry) == Some(hash));
    let outvoted = |divergent: &&ListedMember<'_>| {
        let mut others = hashes
            .iter()
            .filter(|(_, hash)| hash_of(divergent).is_some_and(|current| current != *hash));
        others.any(|(_, hash)| outvote(view, holders(*hash), divergent))
    };
    let divergent = view.voters.iter().filter(outvoted);
    let entry =
        divergent.min_by_key(|entry| (!entry.is_drained(), view.leader() != Some(entry.listed.id)))?;
    let reason = format!("replacing {}: {}", entry.label(), divergence::describe(hashes));
    Some(replace(view, entry, &reason))
}

/// Replaces a voter that fails etcd's initial corruption check, once the hashes of all other voters match.
pub fn replace_outvoted(view: &View<'_>) -> Option<Decision> {
    let (divergent, others): (Vec<&ListedMember<'_>>, Vec<_>) =
        view.voters.iter().partition(|entry| entry.awaits_verdict(view.world));
    let (entry, compared) = (divergent.first()?, view.world.divergence.as_ref()?);
    let agree = compared.outcome == Outcome::Agree
        && compared.voters == others.iter().map(|entry| entry.listed.id).collect()
        && outvote(view, others.into_iter(), entry);
    let reason =
        format!("replacing {}: its data differs from that of all other voters, which agree", entry.label());
    agree.then(|| replace(view, entry, &reason))
}

/// Returns whether the `agreeing` voters form a quorum of independent copies against `divergent`. A joining member
/// copies the leader's data, correct or not, so it counts against an older member only if the hashes of all
/// voters have matched since it joined.
fn outvote<'s>(
    view: &View<'_>,
    agreeing: impl Iterator<Item = &'s ListedMember<'s>>,
    divergent: &ListedMember<'_>,
) -> bool {
    let until = view
        .world
        .findings
        .agreed
        .max(divergent.incarnation.map(|member| member.created));
    let founded = |member: &Incarnation| {
        member
            .admission
            .as_ref()
            .is_some_and(|admission| admission.state == ClusterState::New)
    };
    let witnesses = agreeing
        .filter_map(|entry| entry.incarnation)
        .filter(|member| founded(member) || Some(member.created) <= until);
    witnesses.count() >= quorum(view.voters.len())
}

/// Blocks planned changes while it is unknown which data is correct. A member is removed only on request.
pub fn wait_while_data_differs(view: &View<'_>) -> Option<Decision> {
    let reason = "the members have different data, so planned changes are on hold; compare their data, and \
                  then run `quorate replace` on the member whose data is wrong";
    view.data_differs()
        .then(|| Decision::wait(WaitingOn::Administrator, None, reason))
}
