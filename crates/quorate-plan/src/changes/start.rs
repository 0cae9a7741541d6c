//! Restarts members with their existing data, which is cheap and always safe to try.

use std::time::Duration;

use jiff::Timestamp;

use super::template;
use crate::{
    decision::{Decision, Operation, OperationKind},
    evidence::{V2_DATA, exit_cause, reports_v2_data, shorten},
    initial_check::{self, Start},
    presence::Presence,
    step::Step,
    world::{Blocker, Member, PlatformKind, Process, World, waited},
};

/// How long to wait before retrying a member that could not be started. This is longer than the delay after a
/// failed step, so that other members are handled in between.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Starts each of `members` that is admitted and not running, once its backoff has elapsed.
pub(crate) fn decide(world: &World, members: &[&Member], now: Timestamp) -> Option<Decision> {
    let mut due: Vec<_> = members
        .iter()
        .copied()
        .filter(|member| member.admission.is_some() && is_due(world, member, now))
        .collect();
    // Execution stops at the first failed step, so members that could not start before go last.
    due.sort_by_key(|member| match member.process {
        Process::Blocked { at, .. } => Some(at),
        _ => None,
    });
    let first = due.first()?;

    let are_new = due
        .iter()
        .all(|member| member.process == Process::NotStarted && !member.data.started);
    let reason = if are_new {
        format!("starting {} for the first time", names(&due))
    } else if due.len() > 1 {
        format!("starting {} stopped members with their existing data", due.len())
    } else {
        restart_reason(first)
    };
    let kind = if are_new {
        OperationKind::ScaleOut
    } else {
        return_kind(world, first)
    };

    Some(Decision::Act {
        steps: due.iter().map(|member| step(world, member)).collect(),
        operation: Operation { kind, member: Some(first.name.clone()), since: None },
        reason,
        gives_up: None,
    })
}

fn restart_reason(member: &Member) -> String {
    match &member.process {
        Process::Exited { failures: 0, .. } => {
            format!("starting stopped member {} with its existing data", member.name)
        }
        Process::Exited { failures, log_tail, .. } => {
            format!(
                "restarting {} with its existing data: {}",
                member.name,
                describe_exit(member, *failures, log_tail)
            )
        }
        Process::Blocked { reason, .. } => {
            format!("retrying the start of {}, which failed: {reason}", member.name)
        }
        _ => format!("starting {} with its existing data", member.name),
    }
}

/// On Kubernetes, a PVC that has lost its EtcdMember needs a new EtcdMember to start.
fn step(world: &World, member: &Member) -> Step {
    let name = member.name.clone();
    if member.has_unknown_template && member.is_adopted() && world.platform == PlatformKind::Kubernetes {
        return Step::Adopt { name, is_sole_volume: false, transport: member.transport.clone() };
    }

    Step::Start { name, check: can_check(world, member) }
}

/// Returns whether Quorate has taken a member down, and its return shows no sign of a failure. Such a member stays
/// drained until it serves again.
pub(crate) fn is_planned(world: &World, member: &Member) -> bool {
    let Some(drained_at) = member.draining_since() else {
        return false;
    };

    let is_normal = match member.process {
        Process::NotStarted => true,
        Process::Running { since } => since >= drained_at,
        Process::Exited { failures, .. } => failures == 0,
        Process::Blocked { .. } => matches!(
            member.blocker,
            Some(Blocker::Stopping | Blocker::Stopped | Blocker::Starting | Blocker::Infrastructure)
        ),
    };

    is_normal
        && stall(member).is_none()
        && world.unreachable_reason(member).is_none()
        && member.data_loss_evidence().is_none()
        && member.data.risk().is_none()
}

/// Returns the operation that a member's return to service belongs to. Once every member has the new template, a
/// rolling update looks like any other restart.
pub(crate) fn return_kind(world: &World, member: &Member) -> OperationKind {
    if !is_planned(world, member) {
        return OperationKind::Recover;
    }

    let outdated_member = world.members.iter().find(|other| template::next(world, other).is_some());
    template::kind(world, outdated_member)
}

/// Returns the advice for running members that find no leader.
pub(crate) fn network_advice(world: &World) -> &'static str {
    match world.platform {
        PlatformKind::Kubernetes => {
            "check that NetworkPolicies let the members reach each other's peer ports"
        }
        PlatformKind::Hosts => "check that firewalls let the members reach each other's peer ports",
        PlatformKind::Local => "check the members' logs",
    }
}

/// Returns whether the cluster allows etcd's initial corruption check. Only the platform knows how the member stopped.
fn can_check(world: &World, member: &Member) -> bool {
    let responding = world.members.iter().filter(|other| other.report.is_some()).count();
    let has_quorum = initial_check::has_quorum(responding, world.members.len());

    Start { is_first: member.data.is_absent(), has_quorum, ..Start::default() }.runs_check()
}

fn is_due(world: &World, member: &Member, now: Timestamp) -> bool {
    // A member that lost its data must never vote again under its old ID.
    if member.data_loss_evidence().is_some() {
        return false;
    }

    match &member.process {
        // Retrying a start on an unreachable machine would keep all later rules from running.
        Process::NotStarted => world.presence(member) != Presence::Unobserved,
        Process::Running { .. } => false,
        // The platform restarts the member on its own.
        Process::Exited { .. } | Process::Blocked { .. } if member.supervised => false,
        Process::Exited { at, failures, .. } => waited(*at, now) >= world.policy.restart_after(*failures),
        Process::Blocked { at, .. } => waited(*at, now) >= RETRY_INTERVAL,
    }
}

/// Describes why a member is not running, starting with its name. Returns `None` if it is running or was
/// never started, and its data is readable.
pub(crate) fn obstacle(member: &Member) -> Option<String> {
    match &member.process {
        Process::Blocked { reason, .. } if !member.data.is_unreadable() => {
            Some(format!("{} {}", member.name, describe_blocked(member, reason)))
        }
        _ => cause(member).map(|cause| format!("{}: {cause}", member.name)),
    }
}

/// Returns the [obstacles](obstacle) of `members`, with the root cause first.
pub(crate) fn obstacles<'m>(members: impl IntoIterator<Item = &'m Member>) -> Vec<String> {
    let mut members = Vec::from_iter(members);
    members.sort_by_key(|member| Origin::for_member(member));
    members.into_iter().filter_map(obstacle).collect()
}

/// Where the obstacle of a member comes from, in the order of interest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    OwnFault,
    /// The member waits for its platform.
    Platform,
    /// The member is in a stage that every start or stop goes through.
    Progress,
    /// Any obstacle of another member would explain this one.
    Peers,
}

impl Origin {
    fn for_member(member: &Member) -> Self {
        match member.blocker {
            Some(Blocker::Infrastructure) => Self::Platform,
            Some(Blocker::Starting | Blocker::Stopping | Blocker::Restoring) => Self::Progress,
            Some(Blocker::Peers) => Self::Peers,
            None if member.running() && member.resources.stall == Some(crate::Stall::Dns) => Self::Peers,
            _ => Self::OwnFault,
        }
    }
}

/// Like [`obstacle`], for messages that already name the member.
pub(crate) fn cause(member: &Member) -> Option<String> {
    if member.data.is_unreadable() {
        return member.data.risk();
    }

    match &member.process {
        Process::Running { .. } => stall(member).map(|stall| format!("it {stall}")),
        Process::NotStarted => None,
        Process::Exited { failures: 0, .. } => Some("etcd was stopped".into()),
        Process::Exited { failures, log_tail, .. } => Some(describe_exit(member, *failures, log_tail)),
        Process::Blocked { reason, .. } => Some(format!("it {}", describe_blocked(member, reason))),
    }
}

/// Describes what a running member that is not serving waits for, as the predicate of a sentence.
pub(crate) fn stall(member: &Member) -> Option<&'static str> {
    let is_serving = member.report.as_ref().is_some_and(|report| report.ready);
    if !member.running() || is_serving {
        return None;
    }

    member.resources.stall.map(|stall| match stall {
        crate::Stall::Disk => "is waiting for its disk, which is slow or hung",
        crate::Stall::Dns => {
            "cannot resolve the names of its peers; check the cluster's DNS, and that NetworkPolicies allow port 53"
        }
    })
}

fn describe_blocked(member: &Member, reason: &str) -> String {
    match member.blocker {
        Some(Blocker::Restoring) => format!("is {reason}"),
        Some(Blocker::Starting | Blocker::Infrastructure) => format!("is starting: {reason}"),
        Some(Blocker::Stopped) => format!("is down: {reason}"),
        Some(Blocker::Stopping) => format!("is stopping: {reason}"),
        _ => format!("cannot start: {reason}"),
    }
}

fn describe_exit(member: &Member, failures: u32, log: &str) -> String {
    let times = if failures == 1 {
        String::new()
    } else {
        format!(" {failures} times in a row")
    };

    match member.resources.oom_killed {
        Some(_) => format!("etcd exited{times}; it ran out of memory"),
        None => format!("etcd exited{times}{}", last_log_line(log)),
    }
}

fn names(members: &[&Member]) -> String {
    members
        .iter()
        .map(|member| member.name.0.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

fn last_log_line(log: &str) -> String {
    if reports_v2_data(log) {
        return format!("; {V2_DATA}");
    }

    match exit_cause(log) {
        Some(line) => format!("; last log line: {}", shorten(line)),
        None => String::new(),
    }
}
