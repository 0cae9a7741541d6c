//! Scales the cluster to the desired size, one member at a time.

use crate::{
    changes::{
        departure::{self, Purpose},
        obstacles, outgoing, precheck, recreate, reservation,
        surplus::surplus,
        template,
    },
    configuration,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    hosts,
    name::MemberName,
    quorum::ClusterSize,
    reason::Reason,
    step::Step,
    view::View,
    world::{Change, Member, TrialError, World},
};

/// Removes one surplus voter. All surplus voters are drained together, so that clients move only once and
/// have left the second voter by the time the first is removed.
pub(crate) fn shrink(view: &View<'_>) -> Option<Decision> {
    let surplus = surplus(view);
    let leaving = surplus.first()?;

    let desired = view.world.desired_size();
    let count = view.managed_voters().count();
    let reason = format!("removing {} to scale in from {count} to {desired} voters", leaving.label());
    let mut decision = departure::decide_after_comparison(view, leaving, Purpose::ScaleIn, &reason);

    if let Decision::Act { steps, .. } = &mut decision
        && matches!(steps.as_slice(), [Step::Drain { .. }])
    {
        let others = surplus.iter().skip(1).filter_map(|entry| entry.member);
        let draining = others.filter(|member| member.running() && member.draining.is_none());
        steps.extend(draining.map(|member| Step::Drain { name: member.name.clone() }));
    }

    Some(decision)
}

/// Scales in without waiting if a voter is unhealthy or closed to clients, and removes that voter first. Does
/// nothing while the members' data diverges, because that voter may hold the correct copy.
pub(crate) fn shrink_by_unhealthy(view: &View<'_>) -> Option<Decision> {
    let all_in_service = view.voters.iter().all(|entry| {
        let is_open = entry.member.is_none_or(|member| member.closed.is_none());
        entry.is_healthy(view.world) && is_open
    });
    if all_in_service || view.data_differs() {
        return None;
    }

    shrink(view)
}

/// Adds a missing voter before any healthy voter is taken down. Otherwise, with two of three voters left, the
/// quorum check would block the second of two replacements forever, and the first would never be completed.
///
/// Below the minimum cluster size, this applies even while the members' data diverges, because no replacement
/// request can be carried out without a third voter.
pub(crate) fn scale_out(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() && !is_below_minimum(view) {
        return None;
    }

    open_sole_voter(view).or_else(|| grow(view))
}

/// Applies `serverOnly` to the only member of a restored cluster. A rolling update needs three voters, and clients
/// without a certificate would be locked out until then. The restart interrupts none of them.
fn open_sole_voter(view: &View<'_>) -> Option<Decision> {
    let [voter] = view.voters.as_slice() else {
        return None;
    };
    let member = voter.member?;
    if !view.world.desired.server_only || member.server_only {
        return None;
    }

    // An optional restore that found no backup has no earlier clients, so it waits for the rolling update.
    let has_started_empty =
        view.world.desired.restores && view.world.restored.is_none() && !member.is_adopted();
    if has_started_empty {
        return None;
    }

    // The member holds the only copy of the data, so it must be able to return, and nothing else may change.
    if member.ephemeral
        || obstacles::to_restart(view, voter).is_some()
        || template::drift(view.world, member).is_some()
        || outgoing::is_on_drained_node(view.world, member)
    {
        return None;
    }

    let config = configuration::build(view.world, member.configuration(), member.transport.clone(), true);
    let operation = Operation::on_draining(OperationKind::Roll, Some(member));
    let change = Change::Restart(config.clone());
    if let Some(trial) = obstacles::trial(view.world, member, change.clone()) {
        return Some(Decision::trials(operation, vec![trial]));
    }
    let may_proceed =
        matches!(view.world.trials.result(&member.name, &change), Some(Ok(()) | Err(TrialError::Skipped)));
    if !may_proceed {
        return None;
    }

    let reason = format!(
        "restarting {}, the only member, so that it accepts clients without a certificate",
        member.name
    );
    Some(Decision::act(operation, vec![recreate::step(member, config)], reason))
}

/// Returns whether a scale-out is waiting although the cluster already has the minimum size. The new member
/// may never get a node or host, so urgent work does not wait for it.
pub(crate) fn waits_for_more(view: &View<'_>) -> bool {
    !is_below_minimum(view) && matches!(scale_out(view), Some(Decision::Wait { .. }))
}

/// Describes a cluster that cannot get its next member, or else has too few voters to tolerate a failure.
pub(crate) fn shortage(view: &View<'_>) -> Option<(Reason, String)> {
    let voters = view.voters.len();
    let desired = view.world.desired_size();
    if voters == 0 || view.managed_voters().count() >= desired {
        return None;
    }

    let count = format!("with {voters} of {desired} voters");
    if voters >= ClusterSize::MIN as usize {
        let reason = obstacle(view)?;
        return Some((Reason::TooFewVoters, format!("{count}, {reason}")));
    }

    let risk = format!("{count}, the cluster tolerates no failure");
    match obstacle(view) {
        Some(reason) => Some((Reason::TooFewVoters, format!("{risk}, and {reason}"))),
        None => Some((Reason::MissingVoters, risk)),
    }
}

/// Returns what keeps the next member from being added, if that is more than the usual delay.
fn obstacle(view: &View<'_>) -> Option<String> {
    if !view.learners.is_empty() {
        return None;
    }

    match reservation::usable(view).first() {
        Some(member) if !reservation::is_overdue(view, member) => None,
        Some(member) => {
            let delay = reservation::delay(view.world, member)?;
            Some(format!("{} cannot be provisioned: {delay}", member.name))
        }
        // Deleting a removed member frees its host.
        None if !view.world.assigns_hosts() || view.unlisted().next().is_some() => None,
        None => hosts::choose(&view.world.hosts).err(),
    }
}

fn is_below_minimum(view: &View<'_>) -> bool {
    view.managed_voters().count() < ClusterSize::MIN as usize
}

/// Adds one learner if voters are missing. New members are reserved first, which fixes their names and addresses.
fn grow(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let desired = world.desired_size();
    let count = view.managed_voters().count();
    if count >= desired {
        return None;
    }

    let reason = format!("scaling out from {count} to {desired} voters");
    if let Some(learner) = view.learners.iter().find(|entry| entry.unmanaged) {
        let reason = format!("{reason}, but etcd already has a learner: {}", learner.unmanaged_message());
        return Some(Decision::wait(WaitingOn::Administrator, None, reason));
    }

    let operation =
        |name: MemberName, since| Operation { kind: OperationKind::ScaleOut, member: Some(name), since };
    let unreserved = reservation::missing(view);
    if let Some(member) = reservation::usable(view).first() {
        let name = &member.name;
        let operation = operation(name.clone(), Some(member.created));
        let Some(cause) = reservation::delay(world, member) else {
            if precheck::is_pending(view) {
                return Some(departure::wait_for_comparison(operation, &reason));
            }
            return Some(Decision::act(operation, vec![reservation::add_learner(world, member)], reason));
        };
        if unreserved.is_empty() {
            let cause = reservation::with_remedy(view, member, cause);
            let reason = format!("{reason}; waiting for {name} to be provisioned: {cause}");
            return Some(Decision::wait(WaitingOn::Room, operation, reason));
        }
    }

    if world.assigns_hosts()
        && let Err(cause) = hosts::choose(&world.hosts)
    {
        return Some(Decision::wait(WaitingOn::Room, None, format!("{reason}, but {cause}")));
    }

    let name = MemberName(unreserved.first()?.member().to_owned());
    Some(Decision::act(operation(name, None), unreserved, reason))
}

/// Deletes members that are not in the confirmed member list, because they were removed or never added.
pub(crate) fn delete_removed(view: &View<'_>) -> Option<Decision> {
    let reserved = reservation::usable(view);
    let removed: Vec<_> = view
        .unlisted()
        .filter(|member| reserved.iter().all(|kept| kept.name != member.name))
        .collect();
    let first = removed.first()?;

    let reason = deletion_reason(view.world, first);
    let steps = removed
        .iter()
        .map(|member| Step::Discard { name: member.name.clone() })
        .collect();
    let decision = Decision::act(Operation::on_draining(OperationKind::ScaleIn, Some(first)), steps, reason);

    Some(match reservation::failure(view, first) {
        Some(failure) => decision.giving_up(first, failure),
        None => decision,
    })
}

fn deletion_reason(world: &World, member: &Member) -> String {
    if member.admission.is_some() {
        return format!("deleting {}: etcd confirmed that it is no longer a member", member.name);
    }

    let reason = if world.unreachable_reason(member).is_some() {
        &format!("{} does not respond", member.node)
    } else if let Some(difference) = &member.misplaced {
        difference.as_str()
    } else if outgoing::is_on_drained_node(world, member) {
        "its node is being drained"
    } else {
        "it is outdated or no longer needed"
    };
    format!("deleting {}, which is not in the member list: {reason}", member.name)
}
