//! Rate-limits status updates by their significance, because each update is a write.

use std::time::Duration;

use super::ClusterStatus;
use crate::Policy;

/// Returns the minimum delay between publishing `old` and `new`. A change to a condition's status or reason is
/// published immediately.
pub fn delay(old: &ClusterStatus, new: &ClusterStatus, policy: &Policy) -> Duration {
    // `quorate recover` chooses its data from the losses.
    if old.losses != new.losses {
        return Duration::ZERO;
    }

    let old = without_sizes(old);
    let new = without_sizes(new);
    if old == new {
        return policy.size_update_interval;
    }

    let old = without_explanations(old);
    let new = without_explanations(new);
    if old == new {
        return policy.message_update_interval;
    }

    if without_members(old) == without_members(new) {
        policy.member_update_interval
    } else {
        Duration::ZERO
    }
}

fn without_sizes(status: &ClusterStatus) -> ClusterStatus {
    let mut status = status.clone();
    status.db.clear();
    status.revision = None;
    status.daily_growth = None;

    for member in &mut status.members {
        member.db_size = None;
        member.db_size_in_use = None;
        member.raft_index = None;
    }

    status
}

fn without_explanations(mut status: ClusterStatus) -> ClusterStatus {
    for member in &mut status.members {
        member.message = None;
    }
    for condition in &mut status.conditions {
        condition.message.clear();
    }
    if let Some(operation) = &mut status.operation {
        operation.reason.clear();
    }

    status.decision = None;
    status.restore = None;
    status.rejections.clear();
    status.data_diverged = false;
    status.data_disputed = false;
    status.role_missing = false;
    status.operator_lease = None;
    status
}

fn without_members(mut status: ClusterStatus) -> ClusterStatus {
    status.members.clear();
    status.certificates = None;
    status.cluster_id = None;
    status.size = 0;
    status.ready.clear();
    status.ready_members = 0;
    status.updated_members = 0;
    status.version = None;
    status.leader = None;
    status.term = None;
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{CertificatesStatus, Condition, MemberStatus};

    fn status() -> ClusterStatus {
        ClusterStatus {
            members: vec![MemberStatus { name: "a".into(), ..MemberStatus::default() }],
            conditions: vec![Condition {
                kind: "Ready".into(),
                status: "True".into(),
                reason: "AllMembersReady".into(),
                message: "3 of 3".into(),
                last_transition_time: "then".into(),
                observed_generation: None,
            }],
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn more_significant_changes_are_published_sooner() {
        let policy = Policy::kubernetes();
        let due = |change: &dyn Fn(&mut ClusterStatus)| {
            let mut new = status();
            change(&mut new);
            delay(&status(), &new, &policy)
        };
        assert_eq!(due(&|new| new.members[0].raft_index = Some(7)), policy.size_update_interval);
        assert_eq!(due(&|new| new.db = "20.00 KiB".into()), policy.size_update_interval);
        assert_eq!(due(&|new| new.conditions[0].message = "2 of 3".into()), policy.message_update_interval);
        assert_eq!(due(&|new| new.decision = Some(Default::default())), policy.message_update_interval);
        assert_eq!(due(&|new| new.losses = Some(Default::default())), Duration::ZERO);
        assert_eq!(due(&|new| new.members[0].ready = true), policy.member_update_interval);
        assert_eq!(due(&|new| new.ready = "2/3".into()), policy.member_update_interval);
        assert_eq!(
            due(&|new| new.certificates = Some(CertificatesStatus::default())),
            policy.member_update_interval
        );
        assert_eq!(due(&|new| new.conditions[0].status = "False".into()), Duration::ZERO);
        assert_eq!(due(&|new| new.observed_generation = Some(2)), Duration::ZERO);
    }
}
