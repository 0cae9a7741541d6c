//! The `Degraded` condition: whether a member, a host or the data has a problem.

use std::time::Duration;

use jiff::Timestamp;

use super::{ConditionType::Degraded, Reason, fact::Fact, maintenance, members::problem, resources};
use crate::{
    Decision, Member, OperationKind, PlatformKind, Process,
    changes::{learners, majority, stall},
    elapsed,
    rules::resize,
    view::{ListedMember, View},
};

/// How long an initial member may take to start before it counts as unhealthy.
const START_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The same on Kubernetes, which first provisions and attaches a volume, and pulls the images.
pub(super) const POD_START_GRACE_PERIOD: Duration = Duration::from_secs(60);
/// The alarm that etcd raises when it detects that a member's data differs from that of its peers.
const CORRUPT: &str = "CORRUPT";

/// Returns the condition with the gravest problem. `lost` is the `QuorumLost` condition.
pub(super) fn condition(view: &View<'_>, lost: &Fact, decision: &Decision, now: Timestamp) -> Fact {
    if view.data_differs() {
        return Fact::new(Degraded, true, Reason::DataDiverged, majority::describe(view));
    }
    if lost.status == Some(true) {
        return Fact::new(Degraded, true, lost.reason, lost.message.clone());
    }
    if let Some(message) = describe_alarms(view, decision) {
        return Fact::new(Degraded, true, Reason::AlarmActive, message);
    }
    if let Some((reason, message)) = health_problem(view, now) {
        return Fact::new(Degraded, true, reason, message);
    }
    if let Some(missing) = &view.world.missing_role {
        return Fact::new(Degraded, true, Reason::RoleMissing, missing.to_string());
    }

    let unmanaged: Vec<_> = view
        .unmanaged()
        .filter(|entry| entry.source_member.is_none())
        .map(ListedMember::unmanaged_message)
        .collect();
    if !unmanaged.is_empty() {
        return Fact::new(Degraded, true, Reason::AddedByHand, unmanaged.join("; "));
    }

    let has_formed = view.world.record.cluster_id.is_some();
    if has_formed && let Some((reason, message)) = resize::shortage(view) {
        return Fact::new(Degraded, true, reason, message);
    }
    if let Some(pressure) = resources::cpu(view.world) {
        return Fact::new(Degraded, true, pressure.reason, pressure.message);
    }

    if lost.status.is_none() {
        return Fact::unknown(Degraded, lost.reason, lost.message.clone());
    }

    let voters = view.managed_voters().count();
    let desired = view.world.desired_size();
    if has_formed && voters < desired {
        let message = format!("{voters} of {desired} voters exist, and all are healthy");
        return Fact::new(Degraded, false, Reason::AsExpected, message);
    }

    Fact::new(Degraded, false, Reason::AsExpected, "no member is unhealthy")
}

fn describe_alarms(view: &View<'_>, decision: &Decision) -> Option<String> {
    let raised: Vec<_> = alarms(view)
        .map(|(alarm, member)| format!("{alarm} on {}", member.name))
        .collect();
    if raised.is_empty() {
        return None;
    }

    let mut message = format!("active etcd alarms: {}", raised.join(", "));
    if has_corrupt_alarm(view) {
        message += "; to resume writes, replace the corrupt member with `quorate replace`, or run \
                    `etcdctl alarm disarm`";
    }
    if let Some(advice) = maintenance::remedy(view.world, decision) {
        message += &format!("; {advice}");
    }

    Some(message)
}

/// Describes the unhealthy hosts and members, if there are any.
fn health_problem(view: &View<'_>, now: Timestamp) -> Option<(Reason, String)> {
    let problems = member_problems(view, now);

    let mut host_problems: Vec<_> = view.world.hosts.iter().filter_map(|host| host.problem.clone()).collect();
    if !host_problems.is_empty() {
        // The problem of a member may quote that of its host.
        host_problems.retain(|host| !problems.iter().any(|member| member.contains(host)));
        return Some((Reason::HostsUnhealthy, [host_problems, problems].concat().join("; ")));
    }
    if problems.is_empty() {
        return None;
    }

    let is_planned_restart =
        problems.len() == 1 && view.voters.iter().any(|entry| stall::is_restarting(view, entry));
    let reason = if is_planned_restart {
        Reason::Operation(OperationKind::Restart)
    } else {
        Reason::MembersUnhealthy
    };
    Some((reason, problems.join("; ")))
}

fn member_problems(view: &View<'_>, now: Timestamp) -> Vec<String> {
    if view.world.record.cluster_id.is_none() {
        let overdue = view.unlisted().filter(|member| !is_new(view, member, now));
        return overdue.filter_map(|member| problem(view.world, member)).collect();
    }

    // If a member list is available, unlisted members are being added or removed and do not count as
    // unhealthy.
    let has_member_list = view.listed_members().next().is_some();
    if has_member_list {
        view.listed_members()
            .filter_map(|entry| listed_member_problem(view, entry))
            .collect()
    } else {
        view.unlisted().filter_map(|member| problem(view.world, member)).collect()
    }
}

/// Describes the problem of a listed member, if it has one.
fn listed_member_problem(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    let world = view.world;
    if entry.unmanaged && world.record.open_join().is_some() && !entry.is_serving(world) {
        return Some(format!("source member {} is not serving", entry.label()));
    }

    let member = match entry.member {
        Some(member) => member,
        None if entry.unmanaged || entry.listed.learner => return None,
        None => return Some(format!("{}: the member no longer exists", entry.label())),
    };
    if world.findings.defragmenting.as_ref() == Some(&member.name) {
        return None;
    }

    // A learner may be slow to start, and counts as unhealthy only if it keeps failing.
    if entry.listed.learner {
        return match learners::hold_reason(view, member) {
            Some(hold) => Some(hold),
            None if member.crash_loop_log().is_some() => problem(world, member),
            None => None,
        };
    }

    if !entry.is_healthy(world) || member.data.risk().is_some() {
        return Some(problem(world, member).unwrap_or_else(|| format!("{} is not serving", member.name)));
    }

    let reason = member.closed.as_ref()?;
    Some(format!("clients are not routed to {}: {reason}", member.name))
}

/// Returns whether etcd rejects all writes, because it has found a corrupt member.
pub(super) fn has_corrupt_alarm(view: &View<'_>) -> bool {
    alarms(view).any(|(alarm, _)| alarm == CORRUPT)
}

/// Returns the active alarms, each with the member that reports it.
fn alarms<'a>(view: &View<'a>) -> impl Iterator<Item = (&'a str, &'a Member)> {
    let members = view.listed_members().filter_map(|entry| entry.member);
    members.flat_map(|member| {
        let alarms = member.report.iter().flat_map(|report| &report.alarms);
        alarms.map(move |alarm| (alarm.as_str(), member))
    })
}

/// Returns whether an initial member is still starting up, for example waiting for its Pod or its peers.
fn is_new(view: &View<'_>, member: &Member, now: Timestamp) -> bool {
    let limit = if view.world.platform == PlatformKind::Kubernetes {
        POD_START_GRACE_PERIOD
    } else {
        START_GRACE_PERIOD
    };
    !matches!(member.process, Process::Exited { .. }) && elapsed(member.created, now) < limit
}
