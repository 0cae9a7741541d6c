//! What the state of a member says about its configuration.

use crate::world::{Blocker, Member, Process};

/// Returns whether a member serves, and nothing in its Pod keeps clients away.
pub(crate) fn is_open(member: &Member) -> bool {
    is_etcd_ready(member) && member.closed.is_none()
}

/// Returns whether etcd is healthy, but something else in its Pod keeps clients away.
pub(crate) fn is_shut_off(member: &Member) -> bool {
    is_etcd_ready(member) && member.closed.is_some() && !member.awaits_probe
}

fn is_etcd_ready(member: &Member) -> bool {
    member.running() && member.report.as_ref().is_some_and(|report| report.ready)
}

/// Returns whether a member is down in a way that its configuration could cause.
pub(crate) fn is_suspect(member: &Member) -> bool {
    match member.process {
        Process::Exited { .. } => member.crash_loop_log().is_some(),
        Process::Blocked { .. } => {
            matches!(
                member.blocker,
                None | Some(Blocker::Unschedulable | Blocker::Infrastructure | Blocker::Peers)
            )
        }
        Process::NotStarted | Process::Running { .. } => false,
    }
}

/// Returns whether a member would stay down with any configuration.
pub(crate) fn is_waiting_for_administrator(member: &Member) -> bool {
    let lacks_its_volume = member.data.started && member.blocker == Some(Blocker::Volume);
    lacks_its_volume || matches!(member.blocker, Some(Blocker::Manual | Blocker::Stopped))
}
