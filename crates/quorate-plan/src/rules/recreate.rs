//! Recreates stopped members from the current spec, which takes no running member down.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    changes::{
        obstacles,
        recreate::{fails, loses_data, stays_down, step, touched},
        roll, start,
        template::{self, changes, difference},
        upgrade,
    },
    decision::{Decision, Operation},
    quorum::quorum,
    view::View,
    world::{Incarnation, MemberTemplate, Process, World, elapsed},
};

/// How long a process must run before it no longer counts as crash looping.
const STEADY: Duration = Duration::from_secs(10);
/// How long running members may take to form a quorum before their template is suspected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// After this many exits in a row, a member is not expected to recover with its template.
const LASTING_FAILURES: u32 = 6;
/// The same for the time during which a member cannot start.
const LASTING_BLOCK: Duration = Duration::from_secs(300);

/// Recreates a stopped member from the current spec, if the other voters form a quorum without it or if it is
/// failing with its current template anyway.
pub fn stopped(view: &View<'_>) -> Option<Decision> {
    let (entry, member, template) = view.listed_members().find_map(|entry| {
        let member = entry
            .incarnation
            .filter(|member| stays_down(member, view.now) && view.world.silence(member).is_none())?;
        let fit = member.admission.is_some()
            && member.data_loss_evidence().is_none()
            && roll::may_update_next(view, entry);
        let free =
            entry.listed.learner || fails(member) && !loses_data(member) || view.may_lose(entry).is_ok();
        let template = template::next(view.world, member).filter(|_| fit && free)?;
        let blocked = upgrade::needs_preparation(view.world, member, template.version);
        let template = if blocked { within_minor(template, member)? } else { template };
        let is_refused =
            to_try(view, member).any(|tried| obstacles::failed_restart(view.world, tried).is_some());
        (!is_refused).then_some((entry, member, template))
    })?;
    let request = |tried| obstacles::trial(view.world, tried, obstacles::restart(view.world, tried));
    if let Some(trial) = to_try(view, member).find_map(request) {
        return Some(Decision::trials(roll::operation(view, entry), vec![trial]));
    }
    let cause = start::cause(member).unwrap_or_else(|| "it has not started yet".into());
    let reason = format!("{}: {cause}", roll::recreate_reason(view, member));
    Some(Decision::act(roll::operation(view, entry), vec![step(member, template)], reason))
}

/// Returns the members whose trials must pass before a stopped member is recreated. A member that crash loops or has
/// drifted does not wait for another member's trial: the spec may be its fix, and that trial may fail for another reason.
fn to_try<'a>(view: &View<'a>, member: &'a Incarnation) -> impl Iterator<Item = &'a Incarnation> {
    let can_wait = member.crash_loop_log().is_none() && member.drift.is_none();
    can_return(member).then_some(member).into_iter().chain(obstacles::stand_in(view).filter(|_| can_wait))
}

/// Returns whether a stopped member is expected to serve again with its current template.
fn can_return(member: &Incarnation) -> bool {
    member.data.started && !fails(member)
}

/// Recreates one member while there is no quorum, in case its old template is the cause. The minor version is never
/// changed.
pub fn without_quorum(world: &World, now: Timestamp) -> Option<Decision> {
    let is_safe = |member: &&Incarnation| {
        world.silence(member).is_none()
            && member.admission.is_some()
            && member.data_loss_evidence().is_none()
            && !loses_data(member)
    };
    let members: Vec<_> = world.incarnations.iter().filter(is_safe).collect();
    let mut candidates = failing(world, &members, now).chain(stuck(world, &members, now));
    let (member, template) = candidates.find_map(|member| {
        let template = template::next(world, member)?;
        let stays = template.version.minor() == member.version.minor();
        Some((member, if stays { template } else { within_minor(template, member)? }))
    })?;
    let reason = format!(
        "recreating {} to apply the spec ({}): {}",
        member.name,
        difference(world, member).unwrap_or_default(),
        start::cause(member).unwrap_or_else(|| "it is running, but no quorum forms".into())
    );
    let kind = template::kind(world, Some(member));
    let operation = Operation { kind, member: Some(member.name.clone()), since: None };
    Some(Decision::act(operation, vec![step(member, template)], reason))
}

/// Returns the failing members that may be recreated. The spec may be bad too, so an updated member has to run before
/// the next one follows. A member with a lasting failure has nothing to lose, and does not wait for that.
fn failing<'a>(
    world: &World,
    members: &[&'a Incarnation],
    now: Timestamp,
) -> impl Iterator<Item = &'a Incarnation> {
    let down = move || members.iter().copied().filter(move |member| is_down(member, now));
    let next = down().find(|member| touched(world, member)).or_else(|| down().find(|member| fails(member)));
    let lasting = down().filter(move |member| match member.process {
        Process::Exited { failures, .. } => failures >= LASTING_FAILURES,
        Process::Blocked { .. } => {
            member.unready_since.is_some_and(|since| elapsed(since, now) >= LASTING_BLOCK)
        }
        Process::Running { .. } | Process::NotStarted => false,
    });
    next.into_iter().chain(lasting).filter(move |member| fails(member) && stays_down(member, now))
}

/// Returns the running members if they are enough for a quorum, but none has become ready, for example because of a
/// CPU limit. No client is routed to them, so a restart interrupts nothing.
fn stuck<'a>(world: &World, members: &[&'a Incarnation], now: Timestamp) -> Vec<&'a Incarnation> {
    let has_timed_out = |member: &&Incarnation| match (&member.process, member.unready_since) {
        (Process::Running { since }, Some(unready)) => elapsed(unready.max(*since), now) >= ELECTION_TIMEOUT,
        _ => false,
    };
    let running: Vec<_> = members.iter().copied().filter(|member| member.running()).collect();
    let admitted = world.incarnations.iter().filter(|member| member.admission.is_some()).count();
    let is_stuck = running.len() >= quorum(admitted)
        && running.iter().all(has_timed_out)
        && !members.iter().any(|member| is_down(member, now) && touched(world, member));
    if is_stuck { running } else { Vec::new() }
}

fn is_down(member: &Incarnation, now: Timestamp) -> bool {
    match member.process {
        // Without quorum no member reports its status, so only its uptime shows that it has stopped crashing.
        Process::Running { since } => elapsed(since, now) < STEADY,
        Process::NotStarted => false,
        Process::Exited { .. } | Process::Blocked { .. } => true,
    }
}

/// Returns `template` with the member's current version, to fix a failing member whose minor version must not
/// change yet. Returns `None` if the member is not failing or nothing else would change.
fn within_minor(template: MemberTemplate, member: &Incarnation) -> Option<MemberTemplate> {
    let template = MemberTemplate { version: member.version, ..template };
    (fails(member) && changes(&template, member)).then_some(template)
}
