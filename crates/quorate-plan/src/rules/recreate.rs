//! Recreates stopped members from the configuration that they should have, which takes no running member down.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    changes::{
        obstacles,
        recreate::{is_failing_to_start, is_reached_by_update, loses_data, stays_down, step},
        roll, start,
        template::{self, difference, would_change},
        upgrade,
    },
    configuration,
    decision::{Decision, Operation},
    quorum::quorum,
    view::{ListedMember, View},
    world::{Member, MemberConfig, Process, World, elapsed},
};

/// How long a process must run before it no longer counts as crash looping.
const STABLE_UPTIME: Duration = Duration::from_secs(10);
/// How long running members may take to form a quorum before their template is suspected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// After this many exits in a row, a member is not expected to recover with its template.
const LASTING_FAILURES: u32 = 6;
/// The same for the time during which a member cannot start.
const LASTING_BLOCK: Duration = Duration::from_secs(300);

/// Recreates a stopped member, if the other voters form a quorum without it or if it is failing anyway.
pub(crate) fn stopped(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let (entry, config) = view
        .listed_members()
        .find_map(|entry| Some((entry, next_config(view, entry)?)))?;
    let member = entry.member?;
    let operation = roll::operation(view, entry);

    if would_serve_again(member)
        && let Some(trial) = obstacles::trial(world, member, obstacles::restart(world, member))
    {
        return Some(Decision::trials(operation, vec![trial]));
    }

    let cause = start::cause(member).unwrap_or_else(|| "it has not started yet".into());
    let reason = format!("{}: {cause}", roll::recreate_reason(view, member));
    Some(Decision::act(operation, vec![step(member, config)], reason))
}

/// Returns what a stopped member may be recreated from now.
fn next_config(view: &View<'_>, entry: &ListedMember<'_>) -> Option<MemberConfig> {
    let world = view.world;
    let member = entry.member?;
    if !stays_down(member, view.now) || !is_intact(world, member) || !is_next_in_line(view, entry, member) {
        return None;
    }

    let has_nothing_to_lose = entry.listed.learner || (is_failing_to_start(member) && !loses_data(member));
    if !has_nothing_to_lose && view.may_lose(entry).is_err() {
        return None;
    }
    if would_serve_again(member) && obstacles::failed_restart(world, member).is_some() {
        return None;
    }

    let config = template::next(world, member)?;
    if upgrade::needs_preparation(world, member, config.version) {
        return within_minor(world, config, member);
    }
    Some(config)
}

fn is_next_in_line(view: &View<'_>, entry: &ListedMember<'_>, member: &Member) -> bool {
    needs_other_configuration(view.world, member) || roll::may_update_next(view, entry)
}

/// Returns whether a member's configuration may be what keeps it down, and there is another one. Such a member has no
/// clients to lose, so it waits for no other member.
fn needs_other_configuration(world: &World, member: &Member) -> bool {
    let has_other = configuration::goal(world, member).configuration != member.configuration();
    template::is_falling_back(world, member) || (configuration::is_suspect(member) && has_other)
}

/// Returns whether the platform can recreate a member, and the member could then start.
fn is_intact(world: &World, member: &Member) -> bool {
    world.unreachable_reason(member).is_none()
        && member.admission.is_some()
        && member.data_loss_evidence().is_none()
}

/// Returns whether a stopped member is expected to serve again with its current template.
fn would_serve_again(member: &Member) -> bool {
    member.data.started && !is_failing_to_start(member)
}

/// Returns what a member is recreated from next, with its own minor version or with the cluster's.
fn next_without_quorum(world: &World, member: &Member) -> Option<MemberConfig> {
    let config = template::next(world, member)?;
    if config.version.minor() == member.version.minor() || configuration::is_cluster_at(world, config.version)
    {
        return Some(config);
    }

    within_minor(world, config, member)
}

/// Recreates one member while there is no quorum, in case its configuration is the cause. No minor version change
/// begins or continues.
pub(crate) fn without_quorum(world: &World, now: Timestamp) -> Option<Decision> {
    let members: Vec<_> = world
        .members
        .iter()
        .filter(|member| is_intact(world, member) && !loses_data(member))
        .collect();

    let mut due = failing(world, &members, now).into_iter().chain(stuck(world, &members, now));
    let (member, config) = due.find_map(|member| Some((member, next_without_quorum(world, member)?)))?;

    let reason = format!(
        "{} ({}): {}",
        roll::recreate_action(world, member),
        difference(world, member).unwrap_or_default(),
        start::cause(member).unwrap_or_else(|| "it is running, but no quorum forms".into())
    );

    let kind = template::kind(world, Some(member));
    let operation = Operation { kind, member: Some(member.name.clone()), since: None };
    Some(Decision::act(operation, vec![step(member, config)], reason))
}

/// Returns the failing members that may be recreated, in order. A change of TLS never falls back, so it reaches one
/// member at a time, and any member with a lasting failure.
fn failing<'a>(world: &World, members: &[&'a Member], now: Timestamp) -> Vec<&'a Member> {
    let down = || members.iter().copied().filter(|member| is_down(member, now));

    let misconfigured = down().filter(|member| needs_other_configuration(world, member));
    let next = down()
        .find(|member| is_reached_by_update(world, member))
        .or_else(|| down().find(|member| is_failing_to_start(member)));
    let lasting = down().filter(|member| has_lasting_failure(member, now));

    misconfigured
        .chain(next)
        .chain(lasting)
        .filter(|member| is_failing_to_start(member) && stays_down(member, now))
        .collect()
}

fn has_lasting_failure(member: &Member, now: Timestamp) -> bool {
    match member.process {
        Process::Exited { failures, .. } => failures >= LASTING_FAILURES,
        Process::Blocked { .. } => {
            member.unready_since.is_some_and(|since| elapsed(since, now) >= LASTING_BLOCK)
        }
        Process::Running { .. } | Process::NotStarted => false,
    }
}

/// Returns the running members if they are enough for a quorum, but none has become ready, for example because of a
/// CPU limit. No client is routed to them, so a restart interrupts nothing.
fn stuck<'a>(world: &World, members: &[&'a Member], now: Timestamp) -> Vec<&'a Member> {
    let running: Vec<_> = members.iter().copied().filter(|member| member.running()).collect();
    let admitted = world.members.iter().filter(|member| member.admission.is_some()).count();

    let is_stuck = running.len() >= quorum(admitted)
        && running.iter().all(|member| has_election_timed_out(member, now))
        && !members
            .iter()
            .any(|member| is_down(member, now) && is_reached_by_update(world, member));
    if is_stuck { running } else { Vec::new() }
}

fn has_election_timed_out(member: &Member, now: Timestamp) -> bool {
    match (&member.process, member.unready_since) {
        (Process::Running { since }, Some(unready)) => elapsed(unready.max(*since), now) >= ELECTION_TIMEOUT,
        _ => false,
    }
}

fn is_down(member: &Member, now: Timestamp) -> bool {
    match member.process {
        // Without quorum no member reports its status, so only its uptime shows that it has stopped crashing.
        Process::Running { since } => elapsed(since, now) < STABLE_UPTIME,
        Process::NotStarted => false,
        Process::Exited { .. } | Process::Blocked { .. } => true,
    }
}

/// Returns `config` with the member's current version, to fix a failing member whose minor version must not
/// change yet. Returns `None` if the member is not failing or nothing else would change.
fn within_minor(world: &World, mut config: MemberConfig, member: &Member) -> Option<MemberConfig> {
    if !is_failing_to_start(member) {
        return None;
    }

    config.template.version = member.version;
    // A custom image contains the other minor version.
    if let Some(pod) = &mut config.pod
        && pod.image.is_some()
    {
        pod.image = member.pod.as_ref().and_then(|own| own.image.clone());
    }

    would_change(world, &config, member).then_some(config)
}
