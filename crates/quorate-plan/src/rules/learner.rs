//! Promotes a learner once it has caught up, or removes it if it fails to catch up.

use crate::{
    changes::{
        admission::admission_due,
        learners, moves,
        outgoing::{self, Outgoing},
        start,
    },
    decision::{Decision, Operation, OperationKind, WaitingOn},
    step::Step,
    view::{ListedMember, View},
    world::{Failure, Member, Process, World},
};

/// Admits, promotes or removes the learner. etcd allows at most one learner.
pub(crate) fn decide(view: &View<'_>) -> Option<Decision> {
    let entry = view.learners.iter().find(|entry| !entry.unmanaged)?;
    let Some(member) = entry.member else {
        let reason =
            format!("removing learner {}: etcd lists it, but the member no longer exists", entry.label());
        return Some(remove_learner(entry, None, reason));
    };

    if let Some(evidence) = abandonment_reason(view.world, member) {
        let reason = format!("removing learner {}: {evidence}", member.name);
        return Some(remove_learner(entry, Some(member), reason));
    }

    let is_host_leaving = view.world.host_of(member).is_some_and(|host| host.leaving);
    let outgoing = outgoing::awaiting_successor(view);
    let is_surplus = view.managed_voters().count() >= view.world.desired_size() && outgoing.is_none();
    if is_surplus || is_host_leaving {
        let reason = format!("removing learner {}: it is no longer needed", member.name);
        return Some(remove_learner(entry, Some(member), reason));
    }

    advance(view, entry, member, outgoing)
}

/// Returns the next step for a learner that is still needed. `outgoing` is the voter that it replaces in a move.
fn advance(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    member: &Member,
    outgoing: Option<Outgoing<'_>>,
) -> Option<Decision> {
    let operation = match outgoing {
        Some(_) => moves::operation(member),
        None => Operation { kind: OperationKind::ScaleOut, ..moves::operation(member) },
    };
    let context = outgoing
        .map(|voter| format!("{}; ", voter.reason(view.world)))
        .unwrap_or_default();
    let failure = learners::failure(view, member);
    let is_lost = matches!(failure, Some((Failure::Data, _)));

    // Admit before checking the timeout, because on Kubernetes the timeout counts from admission.
    if !is_lost && let Some(admission) = admission_due(view, entry, member) {
        let steps = vec![Step::Admit { name: member.name.clone(), admission }];
        let reason = format!("{context}configuring learner {} to join the cluster", member.name);
        return Some(Decision::act(operation, steps, reason));
    }

    let hold = learners::hold_reason(view, member);
    if hold.is_none()
        && let Some((failure, cause)) = failure
    {
        let verb = if is_lost { "removing" } else { "replacing" };
        let reason = format!("{verb} learner {}: {cause}", member.name);
        return Some(remove_learner(entry, Some(member), reason).giving_up(member, failure));
    }

    let delay = promotion_delay(view, entry, member);
    if let Some(hold) = hold
        && (is_lost || delay.is_some())
    {
        // The rule `wait-for-successor` reports the learner of a move.
        if outgoing.is_some() {
            return None;
        }
        return Some(Decision::wait(WaitingOn::Backoff, operation, hold));
    }

    // A move is not urgent, so it gives way to other changes while its successor cannot start.
    if outgoing.is_some() && moves::is_failing(view, member) {
        return None;
    }
    if let Some(reason) = delay {
        return Some(Decision::wait(WaitingOn::CatchUp, operation, context + &reason));
    }

    if let Some(outgoing) = outgoing {
        // An additional voter would raise the quorum while a voter is down, so the repair comes first.
        if view.unhealthy_managed().next().is_some() {
            return None;
        }
        if let Some(preparation) = moves::hand_over(view, outgoing) {
            return Some(preparation);
        }
    }

    // Naming the outgoing voter keeps it drained.
    let operation = match outgoing {
        Some(voter) => Operation::on_draining(OperationKind::Replace, Some(voter.member)),
        None => operation,
    };
    let promote = Step::Promote { name: member.name.clone(), id: entry.listed.id };
    let reason = format!("{context}promoting learner {}, which has caught up", member.name);
    Some(Decision::act(operation, vec![promote], reason))
}

/// Returns why a learner is given up without waiting for its timeout. It has no vote and no data of its own.
fn abandonment_reason(world: &World, member: &Member) -> Option<String> {
    if member.replace_requested {
        return Some("its replacement was requested".into());
    }
    if world.lost_node(member).is_some() {
        return Some(format!("its node {} is not ready", member.node));
    }

    let cannot_start = !member.data.started && matches!(member.process, Process::Blocked { .. });
    if cannot_start { member.misplaced.clone() } else { None }
}

/// Returns why the learner cannot be promoted yet. Only its own report from this pass shows that it has caught up:
/// etcd's check would also promote a stopped learner.
fn promotion_delay(view: &View<'_>, entry: &ListedMember<'_>, member: &Member) -> Option<String> {
    // Include voters that lost their data directory: they still report the raft index, and may be the only
    // voters that responded in time.
    let serving = view.voters.iter().filter(|voter| voter.is_serving(view.world));
    let newest = serving.filter_map(ListedMember::report).map(|report| report.raft_index).max();
    let Some(newest) = newest else {
        return Some(format!("cannot promote learner {} while no voter is serving", member.name));
    };

    let report = match &member.report {
        Some(report) if report.id == entry.listed.id && member.data.is_present() => report,
        _ => return Some(describe_unresponsive(view.world, member)),
    };

    // A learner receives entries over its own connections, but snapshots only over connections that
    // the leader opens.
    let disconnected = view
        .voters
        .iter()
        .find(|voter| voter.source_member.is_some_and(|source| source.misses_learner));
    if let Some(voter) = disconnected {
        let source = voter.label();
        let url = entry.listed.peer_urls.join(", ");
        return Some(format!(
            "waiting for source member {source} to reach {url}; check that it can resolve that name and \
             connect to that port"
        ));
    }

    let behind = newest.saturating_sub(report.applied_index);
    if behind > view.world.policy.max_learner_lag {
        return Some(format!("waiting for {} to catch up: {behind} of {newest} entries behind", member.name));
    }

    None
}

fn describe_unresponsive(world: &World, member: &Member) -> String {
    let detail = match start::cause(member) {
        Some(cause) => format!(": {cause}"),
        None if world.record.open_join().is_some() => {
            format!(": the leader must reach it at {} to send the data", member.peer_url)
        }
        None => String::new(),
    };

    format!("waiting for learner {} to respond{detail}", member.name)
}

/// Removes the learner. It has no vote, so no quorum check is needed.
fn remove_learner(entry: &ListedMember<'_>, member: Option<&Member>, reason: String) -> Decision {
    let operation = Operation {
        kind: OperationKind::ScaleIn,
        member: member.map(|member| member.name.clone()),
        since: member.map(|member| member.created),
    };
    let remove = Step::Remove { id: entry.listed.id, name: entry.listed.name.clone() };
    Decision::act(operation, vec![remove], reason)
}
