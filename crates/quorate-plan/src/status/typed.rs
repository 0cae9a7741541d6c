//! Typed access to the condition types, reasons and roles in a status.
//!
//! The status stores them as strings, so that a status written by another release stays readable and keeps
//! its values when it is written back. The accessors return `None` for a name that this release does not
//! know.

use super::{ClusterStatus, Condition, MemberStatus, OperationStatus};
pub use crate::reason::Reason;
use crate::{OperationKind, named::named_enum};

named_enum! {
    /// The type of a cluster condition. Each variant describes the condition when it is `True`.
    pub enum ConditionType {
        /// All desired members are ready, and the spec is applied.
        Ready,
        /// A client can be served, through the client Service on Kubernetes.
        Available,
        /// An operation is in progress.
        Progressing,
        /// Something is wrong with the cluster, even if it still serves requests.
        Degraded,
        /// Every member matches the spec.
        SpecApplied,
        /// All certificates are valid and trusted.
        CertificatesReady,
        /// A majority of the voters is down or has lost its data.
        QuorumLost,
        /// `spec.paused` is true.
        Paused,
        /// The last backup succeeded.
        BackedUp,
        /// The change log is being written to the backup store.
        Recording,
        /// The data was restored or recovered.
        Restored,
        /// Authentication and users match the spec.
        AuthReady,
        /// A problem is predicted.
        AtRisk,
        /// The cluster is hibernating.
        Asleep,
        /// The migration is finished.
        Joined,
        /// The services on all hosts have their credentials, and their hooks have succeeded.
        HooksReady,
        /// Metrics are served at every configured address.
        MetricsReady,
        /// A member ran out of memory, or is about to.
        MemoryPressure,
        /// A member gets too little CPU time.
        CpuPressure = "CPUPressure",
        /// The kubelet has recently evicted a member.
        Evicted,
        /// The cluster cannot reach its spec without an edit or an administrator.
        Stalled,
    }
}

named_enum! {
    /// The role of a member in etcd.
    pub enum Role {
        /// The voter that leads the cluster.
        Leader = "leader",
        /// A voter other than the leader.
        Voter = "voter",
        /// A member that receives the log but does not vote.
        Learner = "learner",
        /// A member that has never started.
        Unstarted = "unstarted",
    }
}

impl ClusterStatus {
    /// Returns the condition of type `kind`.
    pub fn get(&self, kind: ConditionType) -> Option<&Condition> {
        self.condition(kind.name())
    }

    /// Returns whether the condition of type `kind` is `True`.
    pub fn holds(&self, kind: ConditionType) -> bool {
        self.is(kind.name())
    }

    /// Returns the reason of the condition of type `kind`.
    pub fn reason(&self, kind: ConditionType) -> Option<Reason> {
        self.get(kind)?.reason()
    }

    /// Returns whether the cluster is ready, or would be without a NOSPACE alarm, a lack of CPU or a spec that cannot be
    /// applied. A command that waits for a change of the members need not wait for that.
    pub fn members_are_ready(&self) -> bool {
        if self.holds(ConditionType::Ready) {
            return true;
        }
        if self.ready_members != self.size {
            return false;
        }

        match self.reason(ConditionType::Ready) {
            Some(Reason::AlarmActive | Reason::CpuStarved) => {
                self.reason(ConditionType::Progressing) == Some(Reason::Settled)
                    && self.holds(ConditionType::Available)
                    && self.holds(ConditionType::SpecApplied)
            }
            Some(Reason::NotApplied | Reason::RolloutStopped) => {
                self.operation.is_none() && self.get(ConditionType::Degraded).is_some_and(Condition::is_false)
            }
            _ => false,
        }
    }
}

/// Returns whether etcd serves requests at the members' own addresses, even if the client Service cannot reach them.
pub fn quorum_serves(status: &ClusterStatus) -> bool {
    status.holds(ConditionType::Available)
        || matches!(
            status.reason(ConditionType::Available),
            Some(Reason::MembersNotReady | Reason::NotApplied)
        )
}

impl Condition {
    /// Returns the type, if it is a known type of cluster condition.
    pub fn kind(&self) -> Option<ConditionType> {
        ConditionType::from_name(&self.kind)
    }

    /// Returns the reason, if it is a known reason of a cluster condition.
    pub fn reason(&self) -> Option<Reason> {
        Reason::from_name(&self.reason)
    }

    /// Returns the status, or `None` if it is `Unknown`.
    pub fn status(&self) -> Option<bool> {
        match self.status.as_str() {
            "True" => Some(true),
            "False" => Some(false),
            _ => None,
        }
    }

    /// Returns whether the status is `True`.
    pub fn is_true(&self) -> bool {
        self.status() == Some(true)
    }

    /// Returns whether the status is `False`.
    pub fn is_false(&self) -> bool {
        self.status() == Some(false)
    }
}

impl MemberStatus {
    /// Returns the role, if it is known.
    pub fn role(&self) -> Option<Role> {
        Role::from_name(&self.role)
    }
}

impl OperationStatus {
    /// Returns the kind of operation, if it is known.
    pub fn kind(&self) -> Option<OperationKind> {
        OperationKind::from_name(&self.kind)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_from_another_release_is_readable_and_is_written_back_unchanged() {
        let condition = |kind, status, reason| json!({"type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": ""});
        let conditions = json!([
            condition("Degraded", "True", "Flooded"),
            condition("Dry", "Unknown", "AsExpected"),
            condition("Ready", "False", "ScaleOut"),
        ]);
        let status: ClusterStatus = serde_json::from_value(json!({
            "conditions": conditions,
            "members": [{"role": "witness"}, {"role": "leader"}],
            "operation": {"kind": "Drain"},
        }))
        .unwrap();
        assert!(status.holds(ConditionType::Degraded) && !status.holds(ConditionType::Ready));
        assert_eq!(status.reason(ConditionType::Degraded), None);
        assert_eq!(status.reason(ConditionType::Ready), Some(Reason::Operation(OperationKind::ScaleOut)));
        let dry = &status.conditions[1];
        assert_eq!((dry.kind(), dry.status(), dry.reason()), (None, None, Some(Reason::AsExpected)));
        assert_eq!([status.members[0].role(), status.members[1].role()], [None, Some(Role::Leader)]);
        assert_eq!(status.operation.as_ref().unwrap().kind(), None);
        let written = serde_json::to_value(&status).unwrap();
        assert_eq!(
            (&written["conditions"], &written["members"][0]["role"]),
            (&conditions, &json!("witness"))
        );
    }
}
