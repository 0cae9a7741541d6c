//! Decides when a member has had enough time to start with its configuration.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    edit::{has_candidate, needed_by},
    health::{is_open, is_shut_off, is_suspect, is_waiting_for_administrator},
};
use crate::{
    quorum::quorum,
    world::{Blocker, DriftCause, Member, Process, World, elapsed},
};

/// How long a platform may fail to start a member, for example to schedule its Pod or to find its image.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a start may take that shows no error. Kubernetes waits six minutes before it detaches a volume by force, and
/// an autoscaler needs up to five minutes for a node.
const SLOW_START_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a Pod of the spec waits for a node when neither configuration has one. Karpenter removes a node that arrives
/// after its Pod is gone. Cluster Autoscaler keeps one for ten minutes, so a node for the other configuration is not lost.
const NODE_TIMEOUT: Duration = Duration::from_secs(360);
/// How long the rest of a Pod may keep clients from a healthy etcd, while no other member serves them.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether a member has had its time to start with its configuration, and has not come to serve.
pub(crate) fn has_failed(world: &World, member: &Member, now: Timestamp) -> bool {
    // Such a Pod shows the state of the member's previous configuration.
    let has_stale_pod = member
        .drift
        .as_ref()
        .is_some_and(|drift| matches!(drift.cause, DriftCause::StalePod(_)));
    if has_stale_pod || world.unreachable_reason(member).is_some() || is_waiting_for_administrator(member) {
        return false;
    }

    match member.process {
        Process::NotStarted => false,
        Process::Exited { .. } => is_suspect(member),
        Process::Blocked { at, .. } => is_suspect(member) && elapsed(at, now) >= start_timeout(world, member),
        Process::Running { since } => never_becomes_ready(world, member, since, now),
    }
}

fn start_timeout(world: &World, member: &Member) -> Duration {
    if !member.supervised {
        return Duration::ZERO;
    }

    match member.blocker {
        Some(Blocker::Infrastructure) => SLOW_START_TIMEOUT,
        Some(Blocker::Unschedulable) if can_wait_for_node(world, member) => SLOW_START_TIMEOUT,
        Some(Blocker::Unschedulable) if has_spec_as_last_resort(world, member) => NODE_TIMEOUT,
        _ => START_TIMEOUT,
    }
}

/// Returns whether a member has the rejected edit because the known-good configuration has failed too.
fn has_spec_as_last_resort(world: &World, member: &Member) -> bool {
    has_candidate(world, member) && needed_by(world).next().is_some()
}

/// An edit may select nodes that an autoscaler has yet to add. The wait lasts only while other members serve the clients,
/// and until the edit has been judged.
fn can_wait_for_node(world: &World, member: &Member) -> bool {
    let is_in_cluster = world.members.iter().any(|other| other.name == member.name);
    let is_judged = world
        .configurations
        .candidate
        .as_ref()
        .is_some_and(|candidate| !candidate.has_passed_trial);

    is_in_cluster && !is_judged && world.members.iter().any(is_open)
}

fn never_becomes_ready(world: &World, member: &Member, started: Timestamp, now: Timestamp) -> bool {
    if is_open(member) {
        return false;
    }

    let timeout = if world.members.iter().any(is_open) {
        SLOW_START_TIMEOUT
    } else if is_shut_off(member) {
        OUTAGE_TIMEOUT
    } else if member.draining.is_some() && could_have_quorum(world, now) {
        SLOW_START_TIMEOUT
    } else {
        // Without a quorum, no configuration makes a member ready.
        return false;
    };

    // A recreated member stays drained until it serves.
    let Some(unready_since) = member.unready_since.or(member.draining_since()) else {
        return false;
    };
    elapsed(unready_since.max(started), now) >= timeout
}

/// Returns whether enough members for a quorum have run for longer than a large database takes to load.
fn could_have_quorum(world: &World, now: Timestamp) -> bool {
    let admitted = || world.members.iter().filter(|member| member.admission.is_some());
    let has_run_long = |member: &&Member| match member.process {
        Process::Running { since } => {
            world.unreachable_reason(member).is_none() && elapsed(since, now) >= SLOW_START_TIMEOUT
        }
        _ => false,
    };

    admitted().filter(has_run_long).count() >= quorum(admitted().count())
}
