//! What the state of a member says about its configuration.

use std::time::Duration;

use jiff::Timestamp;

use crate::world::{Blocker, Incarnation, Process, World, elapsed};

/// How long a platform may fail to start a member, for example to schedule its Pod or to find its image.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a start may take that shows no error. Kubernetes waits six minutes before it detaches a volume by force.
const SLOW_START_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns whether a member serves, and nothing in its Pod keeps clients away.
pub fn is_open(member: &Incarnation) -> bool {
    let is_ready = member.report.as_ref().is_some_and(|report| report.ready);
    member.running() && is_ready && member.closed.is_none()
}

/// Returns whether a member is down in a way that its configuration could cause.
pub fn is_suspect(member: &Incarnation) -> bool {
    match member.process {
        Process::Exited { .. } => member.crash_loop_log().is_some(),
        Process::Blocked { .. } => {
            matches!(member.blocker, None | Some(Blocker::Unschedulable | Blocker::Infrastructure))
        }
        Process::NotStarted | Process::Running { .. } => false,
    }
}

/// Returns whether a member would stay down with any configuration.
pub fn is_waiting_for_administrator(member: &Incarnation) -> bool {
    let lacks_its_volume = member.data.started && member.blocker == Some(Blocker::Volume);
    lacks_its_volume || matches!(member.blocker, Some(Blocker::Manual | Blocker::Stopped))
}

/// Returns whether a member has had its time to start, and has not come to serve.
pub fn has_failed(world: &World, member: &Incarnation, now: Timestamp) -> bool {
    if world.silence(member).is_some() || is_waiting_for_administrator(member) {
        return false;
    }

    match member.process {
        Process::NotStarted => false,
        Process::Exited { .. } => is_suspect(member),
        Process::Blocked { at, .. } => is_suspect(member) && elapsed(at, now) >= start_timeout(member),
        Process::Running { since } => never_becomes_ready(world, member, since, now),
    }
}

fn start_timeout(member: &Incarnation) -> Duration {
    if !member.supervised {
        Duration::ZERO
    } else if member.blocker == Some(Blocker::Infrastructure) {
        SLOW_START_TIMEOUT
    } else {
        START_TIMEOUT
    }
}

fn never_becomes_ready(world: &World, member: &Incarnation, started: Timestamp, now: Timestamp) -> bool {
    // Without a quorum, no configuration makes a member ready.
    if is_open(member) || !world.incarnations.iter().any(is_open) {
        return false;
    }

    // A recreated member stays drained until it serves.
    let Some(unready_since) = member.unready_since.or(member.draining_since()) else {
        return false;
    };
    elapsed(unready_since.max(started), now) >= SLOW_START_TIMEOUT
}
