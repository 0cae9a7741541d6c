//! Keeps the first member of a new cluster from delaying the others.
//!
//! Until a new cluster has a leader, etcd accepts connections but does not respond. A query would hold up the
//! reconcile pass for seconds, and with it the start of the members that the election needs.

use std::time::Duration;

use jiff::Timestamp;
use quorate_plan::{ClusterState, Member, Process, elapsed};

/// How long a running member is not queried. After that, the status describes it even if another one cannot start.
const GRACE: Duration = Duration::from_secs(5);

/// Returns whether the members of an unformed cluster are just being started. The cluster cannot form until all run.
pub(super) fn is_starting(members: &[Member], now: Timestamp) -> bool {
    members.iter().all(is_new) && are_starting(members.iter().map(|member| &member.process), now)
}

fn is_new(member: &Member) -> bool {
    member
        .admission
        .as_ref()
        .is_some_and(|admission| admission.state == ClusterState::New && !admission.is_over_data())
}

fn are_starting<'p>(processes: impl Iterator<Item = &'p Process>, now: Timestamp) -> bool {
    let mut is_any_pending = false;
    for process in processes {
        match process {
            Process::NotStarted | Process::Blocked { .. } => is_any_pending = true,
            Process::Running { since } if elapsed(*since, now) < GRACE => {}
            Process::Running { .. } | Process::Exited { .. } => return false,
        }
    }
    is_any_pending
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_queried_once_all_run_or_one_has_waited() {
        let start = Timestamp::UNIX_EPOCH;
        let running = Process::Running { since: start };
        let blocked = Process::Blocked { reason: String::new(), at: start };
        for (other, now, expected) in [
            (&Process::NotStarted, start, true),
            (&blocked, start, true),
            (&blocked, start + GRACE, false),
            (&running, start, false),
        ] {
            assert_eq!(are_starting([&running, other].into_iter(), now), expected, "{other:?} at {now}");
        }
    }
}
