//! Detects a rolling update that has stopped at a member, and describes the cause.

use std::time::Duration;

use super::{
    in_place, obstacles,
    roll::progress,
    start,
    template::{self, difference},
};
use crate::{
    configuration, evidence, space, timing,
    view::{ListedMember, View},
    world::{Blocker, Member, Process, World, elapsed},
};

/// How long an updated member may take to become healthy before the update is reported as stopped. A crash is
/// reported immediately.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns why the rolling update has stopped, or `None` if it is still progressing.
pub(crate) fn stopped(view: &View<'_>) -> Option<String> {
    let Some(entry) = blocking_voter(view) else {
        return unprepared(view).or_else(|| in_place::stopped(view));
    };
    let member = entry.member?;
    if !has_failed_to_return(view, member) {
        return None;
    }

    let others = if has_outdated_member(view) {
        ", the others are unchanged"
    } else {
        ""
    };
    let remedy = remedy(view.world, member);
    Some(format!(
        "the rolling update stopped at {}: {}; {}{others}; {remedy}",
        member.name,
        unready_reason(member, "not becoming ready"),
        progress(view)
    ))
}

/// Returns whether an updated member has crashed, cannot start, or has used up its time to become healthy.
fn has_failed_to_return(view: &View<'_>, member: &Member) -> bool {
    if member.data.is_unreadable() {
        return true;
    }

    let options = view.world.members.iter().map(|member| &member.options);
    let limit = READY_TIMEOUT.max(timing::elections(options));
    match &member.process {
        Process::Exited { failures, .. } => *failures > 0,
        Process::Blocked { .. } if member.blocker == Some(Blocker::Infrastructure) => false,
        Process::Blocked { .. } if member.blocker == Some(Blocker::Unschedulable) => {
            configuration::has_failed(view.world, member, view.now)
        }
        Process::Blocked { at, .. } => !member.supervised || elapsed(*at, view.now) >= limit,
        Process::Running { since } => elapsed(*since, view.now) >= limit,
        Process::NotStarted => false,
    }
}

fn remedy(world: &World, member: &Member) -> String {
    // etcd opens its client port only once it has reached a leader.
    let lacks_leader =
        member.running() && member.report.as_ref().is_none_or(|report| report.leader.is_none());

    if space::is_full(member) {
        space::remedy(world, member).to_owned()
    } else if start::stall(member).is_some() {
        "if the change caused that, revert the spec".to_owned()
    } else if lacks_leader {
        format!("{}, and otherwise fix or revert the spec", start::network_advice(world))
    } else {
        "fix or revert the spec".to_owned()
    }
}

/// Returns whether a voter is out of service only for a planned restart, which is not overdue.
pub(crate) fn is_restarting(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    let Some(member) = entry.member else {
        return false;
    };

    let is_recent = member
        .draining_since()
        .is_some_and(|since| elapsed(since, view.now) < READY_TIMEOUT);
    !entry.is_healthy(view.world)
        && start::is_planned(view.world, member)
        && (is_recent || member.blocker == Some(Blocker::Stopped))
}

/// Returns why the update cannot take down the next member.
fn unprepared(view: &View<'_>) -> Option<String> {
    let is_due = |member| template::next(view.world, member).is_some();
    let mut due = view.healthy().filter(|entry| entry.member.is_some_and(is_due));
    let (entry, obstacle) = due.find_map(|entry| Some((entry, obstacles::to_restart(view, entry)?)))?;

    let is_data_at_risk = view.world.members.iter().any(|member| member.data.risk().is_some());
    if !is_data_at_risk && obstacles::rejection(view, entry).is_none() {
        return Some(format!("the rolling update waits, because {obstacle}; {}", progress(view)));
    }

    Some(format!(
        "the rolling update stopped without taking a member down, because {obstacle}; {}; fix that or revert the spec",
        progress(view)
    ))
}

/// Returns the log lines before the last log line of the member that stopped the update, if it exited.
pub(crate) fn last_log(view: &View<'_>) -> Option<String> {
    let Process::Exited { log_tail, .. } = &blocking_voter(view)?.member?.process else {
        return None;
    };

    let lines: Vec<_> = evidence::lines_before(log_tail).into_iter().map(evidence::shorten).collect();
    (!lines.is_empty()).then(|| format!("preceding log lines: {}", lines.join(" | ")))
}

/// Describes why an updated member is not serving clients.
pub(crate) fn unready_reason(member: &Member, otherwise: &str) -> String {
    let closed = member
        .closed
        .as_ref()
        .map(|reason| format!("clients are not routed to it: {reason}"));
    start::cause(member)
        .or(closed)
        .unwrap_or_else(|| format!("it is running but {otherwise}"))
}

/// Returns whether any member differs from the spec.
fn has_outdated_member(view: &View<'_>) -> bool {
    view.listed_members()
        .any(|entry| entry.member.is_some_and(|member| difference(view.world, member).is_some()))
}

/// Returns the updated voter that holds up the rolling update by not serving clients. The last member of an
/// update counts too, and is recognized by still being drained.
pub(crate) fn blocking_voter<'v, 'a>(view: &'v View<'a>) -> Option<&'v ListedMember<'a>> {
    let is_unfinished = has_outdated_member(view);
    view.voters.iter().find(|entry| blocks_update(view, entry, is_unfinished))
}

fn blocks_update(view: &View<'_>, entry: &ListedMember<'_>, is_unfinished: bool) -> bool {
    let world = view.world;
    let Some(member) = entry.member else {
        return false;
    };
    if difference(world, member).is_some() {
        return false;
    }

    let is_out_for_other_reason = member.replace_requested
        || member.data_loss_evidence().is_some()
        || world.unreachable_reason(member).is_some()
        || world.findings.defragmenting.as_ref() == Some(&member.name);
    if is_out_for_other_reason {
        return false;
    }

    if entry.is_healthy(world) {
        return is_unfinished && member.closed.is_some();
    }

    let is_scaling_in = view.managed_voters().count() > world.desired_size();
    is_unfinished || (member.draining.is_some() && !is_scaling_in)
}
