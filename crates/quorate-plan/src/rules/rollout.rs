//! Rolling updates and rolling restarts, one member at a time.
//!
//! Each member keeps its template until the rolling update reaches it, even if it restarts in the meantime,
//! so a bad spec never affects more than one member. The update stops at a member that does not become
//! healthy. Unhealthy members are updated first, so reverting the spec fixes that member.

use std::time::Duration;

use crate::{
    changes::{
        departure::{self, Purpose},
        roll::{lagging, may_update_next, operation, progress, recreate_reason},
        start,
        template::{self, difference},
        timing, upgrade,
    },
    decision::{Decision, Operation},
    evidence,
    view::{ListedMember, View},
    world::{Incarnation, Process, elapsed},
};

/// How long an updated member may take to become healthy before the update is reported as stopped. A crash is
/// reported immediately.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Updates a running but unhealthy voter before any healthy voter, because the update may fix it.
pub fn update_unhealthy(view: &View<'_>) -> Option<Decision> {
    let runs = |member: &Incarnation| member.running() && view.world.silence(member).is_none();
    let unhealthy =
        |entry: &&ListedMember<'_>| entry.incarnation.is_some_and(runs) && !entry.healthy(view.world);
    let entry = view
        .voters
        .iter()
        .filter(unhealthy)
        .find(|entry| due(view, entry) && may_update_next(view, entry))?;
    change(view, entry)
}

/// Waits for an updated voter to become healthy while other members still have to be updated.
pub fn wait(view: &View<'_>) -> Option<Decision> {
    let other = view
        .listed_members()
        .filter_map(|entry| entry.incarnation)
        .find(|member| difference(view.world, member).is_some())?;
    let entry = blocking_voter(view)?;
    let member = entry.incarnation?;
    let reason = stopped(view).unwrap_or_else(|| {
        format!(
            "waiting for {} to become healthy: {}; {}",
            member.name,
            unready_reason(member, "not ready yet"),
            progress(view)
        )
    });
    let operation = Operation {
        kind: template::kind(view.world, Some(other)),
        member: Some(member.name.clone()),
        since: member.draining_since(),
    };
    Some(Decision::wait(operation, reason))
}

/// Returns why the rolling update has stopped, or `None` if it is still progressing.
pub fn stopped(view: &View<'_>) -> Option<String> {
    let member = blocking_voter(view)?.incarnation?;
    let limit =
        READY_TIMEOUT.max(timing::elections(view.world.incarnations.iter().map(|member| &member.options)));
    let abandons = match &member.process {
        Process::Exited { failures, .. } => *failures > 0,
        Process::Blocked { at, .. } => !member.supervised || elapsed(*at, view.now) >= limit,
        Process::Running { since } => elapsed(*since, view.now) >= limit,
        Process::NotStarted => false,
    };
    let others = if differing(view) { ", the others are unchanged" } else { "" };
    abandons.then(|| {
        format!(
            "the rolling update stopped at {}: {}; {}{others}; fix or revert the spec",
            member.name,
            unready_reason(member, "not becoming ready"),
            progress(view)
        )
    })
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
fn unready_reason(member: &Incarnation, otherwise: &str) -> String {
    let closed = member.closed.as_ref().map(|reason| format!("clients are not routed to it: {reason}"));
    start::cause(member).or(closed).unwrap_or_else(|| format!("it is running but {otherwise}"))
}

/// Returns whether any member differs from the spec.
fn differing(view: &View<'_>) -> bool {
    view.listed_members()
        .any(|entry| entry.incarnation.is_some_and(|member| difference(view.world, member).is_some()))
}

/// Returns the updated voter that holds up the rolling update by not serving clients. The last member of an
/// update counts too, and is recognized by still being drained.
fn blocking_voter<'v, 'a>(view: &'v View<'a>) -> Option<&'v ListedMember<'a>> {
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

/// Updates or restarts the next healthy voter, the leader last.
pub fn next(view: &View<'_>) -> Option<Decision> {
    let leader = view.leader();
    let entry = view.voters.iter().filter(|entry| due(view, entry)).min_by_key(|entry| {
        let member = entry.incarnation;
        let open = member.is_none_or(|member| member.closed.is_none());
        (!entry.is_drained(), open, leader == Some(entry.listed.id), member.map(|member| member.created))
    })?;
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(operation(view, entry), reason));
    }
    change(view, entry)
}

/// Returns whether a voter has a pending restart, or an update that it can receive.
fn due(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    entry
        .incarnation
        .is_some_and(|member| member.restart_due(view.now) || template::next(view.world, member).is_some())
}

fn change(view: &View<'_>, entry: &ListedMember<'_>) -> Option<Decision> {
    let member = entry.incarnation?;
    let desired = template::next(view.world, member);
    let reason = match &desired {
        Some(_) => recreate_reason(view, member),
        None => format!("restarting {} on request", member.name),
    };
    let prepared = desired.and_then(|template| upgrade::prepare(view, entry, template.version));
    Some(prepared.unwrap_or_else(|| departure::decide(view, entry, Purpose::Change, &reason)))
}
