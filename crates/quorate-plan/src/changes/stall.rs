//! Detects a rolling update that has stopped at a member, and describes the cause.

use std::time::Duration;

use super::{
    in_place, obstacles,
    roll::progress,
    start,
    template::{self, difference},
};
use crate::{
    evidence, space, timing,
    view::{ListedMember, View},
    world::{Blocker, Incarnation, Process, elapsed},
};

/// How long an updated member may take to become healthy before the update is reported as stopped. A crash is
/// reported immediately.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns why the rolling update has stopped, or `None` if it is still progressing.
pub fn stopped(view: &View<'_>) -> Option<String> {
    let Some(entry) = blocking_voter(view) else {
        return unprepared(view).or_else(|| in_place::stopped(view));
    };
    let member = entry.incarnation?;
    let limit =
        READY_TIMEOUT.max(timing::elections(view.world.incarnations.iter().map(|member| &member.options)));
    let abandons = match &member.process {
        _ if member.data.is_unreadable() => true,
        Process::Exited { failures, .. } => *failures > 0,
        Process::Blocked { .. } if member.blocker == Some(Blocker::Infrastructure) => false,
        Process::Blocked { at, .. } => !member.supervised || elapsed(*at, view.now) >= limit,
        Process::Running { since } => elapsed(*since, view.now) >= limit,
        Process::NotStarted => false,
    };
    let others = if differing(view) {
        ", the others are unchanged"
    } else {
        ""
    };
    // etcd opens its client port only once it has reached a leader.
    let lacks_leader =
        member.running() && member.report.as_ref().is_none_or(|report| report.leader.is_none());
    let remedy = if space::is_full(member) {
        space::remedy(view.world, member).to_owned()
    } else if start::stall(member).is_some() {
        "if the change caused that, revert the spec".to_owned()
    } else if lacks_leader {
        format!("{}, and otherwise fix or revert the spec", start::network_advice(view.world))
    } else {
        "fix or revert the spec".to_owned()
    };
    abandons.then(|| {
        format!(
            "the rolling update stopped at {}: {}; {}{others}; {remedy}",
            member.name,
            unready_reason(member, "not becoming ready"),
            progress(view)
        )
    })
}

/// Returns whether a voter is out of service only for a planned restart, which is not overdue.
pub fn is_restarting(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    entry.incarnation.is_some_and(|member| {
        let is_recent = member
            .draining_since()
            .is_some_and(|since| elapsed(since, view.now) < READY_TIMEOUT);
        !entry.healthy(view.world)
            && start::is_planned(view.world, member)
            && (is_recent || member.blocker == Some(Blocker::Stopped))
    })
}

/// Returns why the update cannot take down the next member.
fn unprepared(view: &View<'_>) -> Option<String> {
    let is_due = |member| template::next(view.world, member).is_some();
    let mut due = view.healthy().filter(|entry| entry.incarnation.is_some_and(is_due));
    let (entry, obstacle) = due.find_map(|entry| Some((entry, obstacles::to_restart(view, entry)?)))?;

    let is_data_at_risk = view.world.incarnations.iter().any(|member| member.data.risk().is_some());
    if !is_data_at_risk && obstacles::rejection(view, entry).is_none() {
        return Some(format!("the rolling update waits, because {obstacle}; {}", progress(view)));
    }

    Some(format!(
        "the rolling update stopped without taking a member down, because {obstacle}; {}; fix that or revert the spec",
        progress(view)
    ))
}

/// Returns the log lines before the last log line of the member that stopped the update, if it exited.
pub fn last_log(view: &View<'_>) -> Option<String> {
    let Process::Exited { last_words: log_tail, .. } = &blocking_voter(view)?.incarnation?.process else {
        return None;
    };
    let lines: Vec<_> = evidence::lines_before(log_tail).into_iter().map(evidence::shorten).collect();
    (!lines.is_empty()).then(|| format!("preceding log lines: {}", lines.join(" | ")))
}

/// Describes why an updated member is not serving clients.
pub fn unready_reason(member: &Incarnation, otherwise: &str) -> String {
    let closed = member
        .closed
        .as_ref()
        .map(|reason| format!("clients are not routed to it: {reason}"));
    start::cause(member)
        .or(closed)
        .unwrap_or_else(|| format!("it is running but {otherwise}"))
}

/// Returns whether any member differs from the spec.
fn differing(view: &View<'_>) -> bool {
    view.listed_members()
        .any(|entry| entry.incarnation.is_some_and(|member| difference(view.world, member).is_some()))
}

/// Returns the updated voter that holds up the rolling update by not serving clients. The last member of an
/// update counts too, and is recognized by still being drained.
pub fn blocking_voter<'v, 'a>(view: &'v View<'a>) -> Option<&'v ListedMember<'a>> {
    let others = differing(view);
    view.voters.iter().find(|entry| {
        let Some(member) = entry.incarnation.filter(|member| difference(view.world, member).is_none()) else {
            return false;
        };
        // These members are out of service for a reason other than the update.
        if member.replace_requested
            || member.data_loss_evidence().is_some()
            || view.world.silence(member).is_some()
        {
            return false;
        }
        match entry.healthy(view.world) {
            _ if view.world.findings.defragmenting.as_ref() == Some(&member.name) => false,
            true => others && member.closed.is_some(),
            false => {
                others
                    || (member.draining.is_some()
                        && view.managed_voters().count() <= view.world.desired_size())
            }
        }
    })
}
