//! Quorum arithmetic and valid cluster sizes.

use std::fmt;

/// Returns the number of votes that form a majority of `voters`.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// A valid number of members: an odd number from 3 to 9.
///
/// An even size needs a larger quorum without tolerating more failures, and fewer than three members tolerate
/// none. With more than nine, every write waits for too many disks (see "What is maximum cluster size" in the
/// etcd FAQ).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterSize(u8);

/// The error for an invalid cluster size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given} is not a valid cluster size: {reason}")]
pub struct SizeError {
    given: i64,
    reason: String,
}

impl ClusterSize {
    /// The smallest cluster that survives the loss of a member.
    pub const MIN: i64 = 3;
    /// The largest cluster with acceptable write latency.
    pub const MAX: i64 = 9;

    /// Validates a cluster size.
    ///
    /// # Errors
    /// Returns an error that suggests valid sizes if `specified` is even or outside 3 to 9.
    pub fn new(specified: i64) -> Result<Self, SizeError> {
        let refuse = |reason: String| Err(SizeError { given: specified, reason });

        if specified < Self::MIN {
            return refuse("fewer than 3 members cannot tolerate a failure; use 3, 5, 7 or 9".into());
        }
        if specified > Self::MAX {
            return refuse("more than 9 members make writes too slow; use 3, 5, 7 or 9".into());
        }
        if specified % 2 == 0 {
            return refuse(format!(
                "it needs a larger quorum than {} members and tolerates no more failures; use {} or {}",
                specified - 1,
                specified - 1,
                specified + 1
            ));
        }

        u8::try_from(specified).map(Self).or_else(|_| refuse("use 3, 5, 7 or 9".into()))
    }

    /// Returns the number of members.
    pub fn get(self) -> usize {
        usize::from(self.0)
    }
}

impl fmt::Display for ClusterSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_is_a_majority_of_the_voters() {
        let table = [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4), (8, 5), (9, 5)];
        for (voters, votes) in table {
            assert_eq!(quorum(voters), votes, "{voters} voters");
        }
    }

    #[test]
    fn only_odd_sizes_from_three_to_nine_are_valid() {
        for specified in -5..20 {
            let accepted = ClusterSize::new(specified).is_ok();
            assert_eq!(accepted, [3, 5, 7, 9].contains(&specified), "{specified}");
        }
    }

    #[test]
    fn the_error_suggests_valid_sizes() {
        let message = ClusterSize::new(4).unwrap_err().to_string();
        assert!(
            message.starts_with("4 is not a valid cluster size") && message.ends_with("use 3 or 5"),
            "{message}"
        );
    }
}
