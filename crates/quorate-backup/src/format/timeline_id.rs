//! The name of a timeline.

use std::{fmt, str::FromStr};

use quorate_plan::ClusterId;
use serde::{Deserialize, Serialize};

/// Identifies a timeline, and names its directory in the backup store.
///
/// The first timeline of an etcd cluster ID is written as that ID. The cluster ID survives a rollback of the data
/// directories, so each further timeline adds a number: `cdf8`, `cdf8-2`, `cdf8-3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimelineId {
    /// The etcd cluster ID.
    pub cluster_id: ClusterId,
    /// The position among the timelines of that cluster ID, starting at 1.
    pub number: u32,
}

impl From<ClusterId> for TimelineId {
    fn from(cluster_id: ClusterId) -> Self {
        Self { cluster_id, number: 1 }
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            1 => write!(f, "{}", self.cluster_id),
            number => write!(f, "{}-{number}", self.cluster_id),
        }
    }
}

impl FromStr for TimelineId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not a timeline; `quorate backup list` shows the timelines");

        let (cluster_id, number) = text.split_once('-').unwrap_or((text, "1"));
        let cluster_id = u64::from_str_radix(cluster_id, 16).map_err(|_| invalid())?;
        let number = number.parse().map_err(|_| invalid())?;

        let id = Self { cluster_id: ClusterId(cluster_id), number };
        let is_canonical = id.to_string() == text;
        if number == 0 || !is_canonical {
            return Err(invalid());
        }

        Ok(id)
    }
}

impl TryFrom<String> for TimelineId {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<TimelineId> for String {
    fn from(id: TimelineId) -> Self {
        id.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_id_has_one_canonical_form() {
        for text in ["cdf8", "cdf8-2", "ffffffffffffffff-10"] {
            assert_eq!(text.parse::<TimelineId>().unwrap().to_string(), text);
        }
        for wrong in ["", "log", "cdf8-1", "cdf8-0", "0cdf8", "CDF8", "+1", "cdf8-", "2026-12-20"] {
            assert!(wrong.parse::<TimelineId>().is_err(), "{wrong}");
        }
    }
}
