//! Decides whether the restored volumes hold a cluster. Does no I/O.

use quorate_member::guard::protocol::{GuardReport, Phase};
use quorate_plan::quorum;

/// The revision of an etcd cluster to which no key was ever written.
const FIRST_REVISION: i64 = 1;

/// What a restored volume holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Content {
    /// The member's data.
    Data,
    /// Unknown until a member is created on the volume.
    Unknown,
    /// Unknown until its restored Pod responds. Velero may still be copying files through that Pod.
    Awaited,
    /// No keys.
    Empty,
}

impl Content {
    /// Judges a volume by the guard and the etcd revision of its restored Pod.
    ///
    /// The Pod of an initial member still has the instruction to bootstrap. On an empty volume, it forms an
    /// empty cluster with the former cluster's ID, so the presence of files proves nothing.
    pub(super) fn in_restored_pod(guard: Option<&GuardReport>, revision: Option<i64>) -> Self {
        match (guard, revision) {
            (Some(guard), _) if !guard.has_data() => Self::Empty,
            (Some(_), Some(FIRST_REVISION)) => Self::Empty,
            (_, Some(revision)) if revision > FIRST_REVISION => Self::Data,
            // For example, the restored certificates have expired. Adoption renews them.
            (Some(guard), _) if guard.phase == Phase::Refused => Self::Data,
            _ => Self::Awaited,
        }
    }

    /// Judges a volume by the guard of a Pod that the operator created, which never bootstraps on it.
    pub(super) fn in_own_pod(guard: Option<&GuardReport>) -> Self {
        match guard {
            Some(guard) if guard.has_data() => Self::Data,
            Some(_) => Self::Empty,
            None => Self::Unknown,
        }
    }
}

/// Whether the former cluster can run again on its volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AdoptionDecision {
    /// It can, or only new Pods can show that it cannot.
    Adopt,
    /// That depends on restored Pods that have not responded yet.
    Wait,
    /// Too few volumes hold data.
    Lost,
}

/// Decides from the content of each restored volume.
pub(super) fn decide(volumes: &[Content]) -> AdoptionDecision {
    let count = |content| volumes.iter().filter(|volume| **volume == content).count();
    let needed = quorum(volumes.len());

    if volumes.len() - count(Content::Empty) < needed {
        AdoptionDecision::Lost
    } else if count(Content::Data) < needed && count(Content::Awaited) > 0 {
        AdoptionDecision::Wait
    } else {
        AdoptionDecision::Adopt
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::guard::protocol::DataReport;

    use super::{Content::*, *};

    #[test]
    fn a_cluster_that_a_restored_pod_bootstrapped_is_not_data() {
        let guard = |phase: Phase, has_data: bool| {
            Some(GuardReport::new(
                phase,
                true,
                if has_data {
                    DataReport::Present
                } else {
                    DataReport::Absent
                },
            ))
        };
        for (case, guard, revision, expected) in [
            ("Velero is copying files", None, None, Awaited),
            ("an empty volume", guard(Phase::Waiting, false), None, Empty),
            ("bootstrapped on an empty volume", guard(Phase::Running, true), Some(1), Empty),
            ("etcd is starting", guard(Phase::Running, true), None, Awaited),
            ("the former data", guard(Phase::Running, true), Some(2), Data),
            ("the former data, beside a guard that is too old", None, Some(2), Data),
            ("expired certificates", guard(Phase::Refused, true), None, Data),
        ] {
            assert_eq!(Content::in_restored_pod(guard.as_ref(), revision), expected, "{case}");
        }
    }

    #[test]
    fn adoption_needs_a_quorum_of_the_volumes() {
        for (volumes, expected) in [
            (&[][..], AdoptionDecision::Lost),
            (&[Empty], AdoptionDecision::Lost),
            (&[Data, Empty, Empty], AdoptionDecision::Lost),
            (&[Awaited, Empty, Empty], AdoptionDecision::Lost),
            (&[Data, Awaited, Empty], AdoptionDecision::Wait),
            (&[Awaited, Unknown, Unknown], AdoptionDecision::Wait),
            (&[Data], AdoptionDecision::Adopt),
            (&[Data, Data, Awaited], AdoptionDecision::Adopt),
            (&[Data, Data, Empty], AdoptionDecision::Adopt),
            (&[Unknown, Unknown, Unknown], AdoptionDecision::Adopt),
        ] {
            assert_eq!(decide(volumes), expected, "{volumes:?}");
        }
    }
}
