//! Tells the administrator how to end a wait that may not end by itself.

use std::time::Duration;

use crate::{
    changes::start,
    decision::Decision,
    view::View,
    world::{Incarnation, Process, World, elapsed},
};

/// How long a member may take to start before replacing it is suggested.
const PATIENCE: Duration = Duration::from_secs(60);

/// Adds the way out to the reason of a wait that names no command. Whatever a rule is waiting for, a silent
/// machine or a member that stays out of service holds it up.
pub fn add(world: &World, view: Option<&View<'_>>, decision: &mut Decision) {
    let Decision::Wait { reason, .. } = decision else { return };
    // Without a quorum, no single member can be given up, and the reason describes the outage as a whole.
    let outage = world.record.cluster_id.is_some() && view.is_none();
    if outage || world.desired.paused || world.is_abandoned() || reason.contains('`') {
        return;
    }
    let silent = world.incarnations.iter().find_map(|member| world.silence(member));
    if let Some(advice) = silent.map(str::to_owned).or_else(|| replacement(view?, reason)) {
        *reason = format!("{reason}; {advice}");
    }
}

fn replacement(view: &View<'_>, reason: &str) -> Option<String> {
    // A replacement would fail in the same way with a bad spec, and is pointless during a restore.
    if reason.contains("revert the spec") || view.world.successor.is_some() {
        return None;
    }
    let out = |member: &Incarnation| view.world.findings.defragmenting.as_ref() != Some(&member.name);
    let voters = view.voters.iter().filter_map(|seat| {
        seat.incarnation
            .filter(|member| out(member) && (!seat.healthy(view.world) || member.closed.is_some()))
    });
    let reserved = view.unlisted().filter(|member| member.admission.is_none());
    let overdue = voters.chain(reserved).filter(|member| is_overdue(view, member));
    let member = overdue.min_by_key(|member| member.replace_requested)?;
    // A requested replacement waits for the quorum, which this member may be needed for.
    if member.replace_requested {
        return Some(format!(
            "{}; fix that, or revert a change of the spec that caused it",
            start::obstacle(member)?
        ));
    }
    let name = &member.name;
    Some(format!("if {name} does not recover, fix the cause or run `quorate replace {name}`"))
}

fn is_overdue(view: &View<'_>, member: &Incarnation) -> bool {
    // Outside Kubernetes, a failed start is retried and gets a new time at each attempt.
    let (now, retried) = (view.now, view.world.domain.is_none() && member.admission.is_some());
    match member.process {
        Process::Running { since: at } => elapsed(at, now) >= PATIENCE,
        Process::Blocked { at, .. } => retried || elapsed(at, now) >= PATIENCE,
        Process::Exited { .. } => member.keeps_ending().is_some(),
        Process::NotStarted => false,
    }
}
