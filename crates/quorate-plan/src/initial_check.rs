//! Decides whether a start of etcd runs its initial corruption check, in which each peer hashes its database.
//!
//! `spec.etcd.initialCorruptionCheck: false` is an option of the member, and overrides the result.
//!
//! The check needs a quorum of the other members to respond, in a Pod within a second and on hosts within 1.5 seconds.
//! That may also fail just after a peer has changed its address. If the check fails although all peers but one have
//! matched, the member starts again unchecked, so that it can help to outvote that peer.

use crate::quorum::quorum;

/// What is known when a member starts.
#[derive(Debug, Clone, Copy, Default)]
pub struct Start {
    /// Whether the member has no data yet.
    pub is_first: bool,
    /// Whether its peers [can be compared with](has_quorum).
    pub has_quorum: bool,
    /// Whether Quorate has stopped the serving member a moment ago, and its database is unchanged.
    pub was_stopped_cleanly: bool,
    /// Whether the spec asks for the check even after a clean stop.
    pub is_required: bool,
    /// Whether the data has just come from the leader, or has just matched that of all peers but one.
    pub has_trusted_data: bool,
}

impl Start {
    /// Returns whether to run the check.
    pub fn runs_check(self) -> bool {
        // The check fails if another member is corrupt, and that member could then not be replaced.
        if self.has_trusted_data {
            return false;
        }

        // The check waits 7 s for each unresponsive peer (measured), so when a whole cluster restarts, every member
        // would wait for all the others. A member without data has nothing to compare, and does not wait.
        if !self.has_quorum && !self.is_first {
            return false;
        }

        self.is_required || !self.was_stopped_cleanly
    }
}

/// Returns whether the `responding` peers of a starting member are a quorum of all `members` without it.
pub fn has_quorum(responding: usize, members: usize) -> bool {
    members > 0 && responding >= quorum(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_runs_if_the_data_is_in_doubt_and_a_quorum_responds() {
        let crashed = Start { has_quorum: true, ..Start::default() };
        let planned = Start { was_stopped_cleanly: true, ..crashed };

        for (case, start, expected) in [
            ("a crash or a power cut", crashed, true),
            ("a planned restart", planned, false),
            ("the spec requires it", Start { is_required: true, ..planned }, true),
            ("all members start", Start { has_quorum: false, ..crashed }, false),
            ("the same, although required", Start { has_quorum: false, is_required: true, ..crashed }, false),
            ("a new cluster", Start { is_first: true, has_quorum: false, ..crashed }, true),
            ("trusted data", Start { has_trusted_data: true, is_required: true, ..crashed }, false),
        ] {
            assert_eq!(start.runs_check(), expected, "{case}");
        }
    }

    #[test]
    fn a_member_that_the_quorum_needs_does_not_wait_for_its_peers() {
        for (responding, members, expected) in
            [(0, 0, false), (0, 1, false), (1, 3, false), (2, 3, true), (2, 5, false), (3, 5, true)]
        {
            assert_eq!(has_quorum(responding, members), expected, "{responding} of {members}");
        }
    }
}
