//! Replaces voters on evidence of data loss, and otherwise waits for unhealthy voters to recover.

use crate::{
    changes::{
        departure::{self, Purpose},
        majority, moves, obstacles, reservation, start,
    },
    decision::{Decision, Operation, OperationKind, WaitingOn},
    divergence::Outcome,
    retries,
    view::{ListedMember, View},
    world::{Failure, Member, World, waited},
};

/// Replaces a voter whose data is lost or corrupt. The voter is removed first, and its replacement is added
/// afterward under a new name. Voters that are not serving go first.
pub(crate) fn replace_lost(view: &View<'_>) -> Option<Decision> {
    let (entry, evidence) = view
        .voters
        .iter()
        .filter_map(|entry| entry.data_loss_evidence().map(|evidence| (entry, evidence)))
        .min_by_key(|(entry, _)| (entry.is_serving(view.world), !entry.is_drained()))?;
    let reason = format!("replacing {}: {evidence}", entry.label());

    let since = entry.member.and_then(|member| member.lost_since);
    if since.is_some_and(|since| waited(since, view.now) < view.world.policy.data_loss_delay) {
        let member = entry.member.map(|member| member.name.clone());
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
    let Some(member) = entry.member else {
        return decision;
    };

    let is_in_the_way = view.unhealthy_managed().any(|other| !other.is(&member.name))
        || view.managed_voters().count() > view.world.desired_size();
    if !is_in_the_way && let Some(hold) = retries::hold(view.world, member, Failure::Data, view.now) {
        let operation = Operation::on_draining(OperationKind::Replace, Some(member));
        return Decision::wait(WaitingOn::Backoff, operation, format!("{reason}; {hold}"));
    }

    decision.giving_up(member, Failure::Data)
}

/// Waits while a voter is unhealthy for a reason that is transient or needs an administrator. Scaling in does
/// not wait if it removes that voter.
pub(crate) fn wait_for_unhealthy(view: &View<'_>) -> Option<Decision> {
    let member = view.unhealthy_managed().next()?.member?;

    let cause = unhealthy_cause(view.world, member);
    let mut reason = format!("waiting for {} to become healthy: {cause}", member.name);
    if let Some(failure) = obstacles::failed_restart(view.world, member) {
        reason += &format!("; {failure}");
    }
    if let Some(successor) = reservation::usable(view).first()
        && moves::has_successor(view)
        && let Some(obstacle) = start::obstacle(successor)
    {
        reason += &format!("; the new member {obstacle}");
    }

    let kind = start::return_kind(view.world, member);
    let operation = Operation { kind, member: Some(member.name.clone()), since: None };
    Some(Decision::wait(WaitingOn::Member, operation, reason))
}

fn unhealthy_cause(world: &World, member: &Member) -> String {
    if let Some(cause) = world.unobserved(member).or_else(|| start::cause(member)) {
        return cause;
    }

    if member.report.as_ref().is_some_and(|report| report.leader.is_none()) {
        "it has no leader, and may be cut off from its peers".into()
    } else {
        "it is running but not ready yet".into()
    }
}

/// Replaces a voter whose data differs from that of a quorum. The leader goes first, because it would copy
/// its data to new members.
pub(crate) fn replace_corrupt(view: &View<'_>) -> Option<Decision> {
    if !view.world.may_outvote() {
        return None;
    }

    let entry = majority::outvoted(view)
        .into_iter()
        .min_by_key(|entry| (!entry.is_drained(), view.leader() != Some(entry.listed.id)))?;

    let reason = format!("replacing {}: {}", entry.label(), majority::describe(view));
    Some(replace(view, &entry, &reason))
}

/// Replaces a voter that fails etcd's initial corruption check, once the hashes of all other voters match.
pub(crate) fn replace_outvoted(view: &View<'_>) -> Option<Decision> {
    let (divergent, others): (Vec<&ListedMember<'_>>, Vec<_>) =
        view.voters.iter().partition(|entry| entry.awaits_comparison(view.world));
    let entry = divergent.first()?;
    let comparison = view.world.divergence.as_ref()?;

    let other_ids = others.iter().map(|entry| entry.listed.id).collect();
    let others_agree = comparison.outcome == Outcome::Agree && comparison.voters == other_ids;
    if !others_agree || !majority::is_independent_quorum(view, others.into_iter(), entry) {
        return None;
    }

    let reason =
        format!("replacing {}: its data differs from that of all other voters, which agree", entry.label());
    Some(replace(view, entry, &reason))
}

/// Blocks planned changes while it is unknown which data is correct. A member is removed only on request.
pub(crate) fn wait_while_data_differs(view: &View<'_>) -> Option<Decision> {
    if !view.data_differs() {
        return None;
    }

    let reason = "the members have different data, so planned changes are on hold; compare their data, and \
                  then run `quorate replace` on each member whose data is wrong";
    Some(Decision::wait(WaitingOn::Administrator, None, reason))
}
