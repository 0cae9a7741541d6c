//! Describes where a cluster's data came from.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::TimelineId;

/// The point at which a timeline left its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// The parent timeline.
    pub timeline: TimelineId,
    /// The last revision that both timelines share, or 0 if it was compacted before it could be determined.
    pub revision: i64,
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.timeline, self.revision)
    }
}

impl FromStr for Branch {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not TIMELINE@REVISION");
        let (timeline, revision) = text.split_once('@').ok_or_else(invalid)?;
        Ok(Self { timeline: timeline.parse()?, revision: revision.parse().map_err(|_| invalid())? })
    }
}

/// Where a cluster's data came from. The default describes a cluster that started empty.
///
/// A restore reports the lineage in its notes. Every platform keeps those as the message of the `Restored`
/// condition, and the cluster's first backup copies the lineage from there into the backup store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The timeline and the revision that the data was taken from.
    pub parent: Option<Branch>,
    /// The timeline that the same cluster was on before. A new cluster, such as a restore drill, has none.
    pub replaces: Option<TimelineId>,
}

const PARENT: &str = "parent";
const REPLACES: &str = "replaces";

impl Lineage {
    /// Reads the lineage from the message of the `Restored` condition.
    pub fn of(message: &str) -> Self {
        // The notes come after the location of the backup, which is the only text that a user controls.
        let note = |label: &str| {
            let (_, rest) = message.rsplit_once(&format!(". {label}: timeline "))?;
            rest.split('.').next()
        };
        Self {
            parent: note(PARENT).and_then(|text| text.replace(" at revision ", "@").parse().ok()),
            replaces: note(REPLACES).and_then(|text| text.parse().ok()),
        }
    }

    /// Returns the notes of a restore that replaces the data of the cluster with this ID, if there is one.
    pub fn replacing(cluster_id: Option<quorate_plan::ClusterId>) -> Vec<(String, String)> {
        Self { parent: None, replaces: cluster_id.map(TimelineId::from) }.notes()
    }

    /// Returns the notes that [`Self::of`] reads.
    pub fn notes(&self) -> Vec<(String, String)> {
        let parent = self.parent.map(|Branch { timeline, revision }| {
            (PARENT.to_owned(), format!("timeline {timeline} at revision {revision}"))
        });
        parent
            .into_iter()
            .chain(self.replaces.map(|id| (REPLACES.to_owned(), format!("timeline {id}"))))
            .collect()
    }

    /// Returns the flags that pass the lineage to `quorate backup pod` and `quorate backup record`.
    pub fn flags(&self) -> Vec<String> {
        let parent = self.parent.map(|branch| format!("--parent={branch}"));
        parent.into_iter().chain(self.replaces.map(|id| format!("--replaces={id}"))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Restored;

    #[test]
    fn a_lineage_round_trips_through_the_restored_condition() {
        let (parent, replaces) = (Some("cdf8-2@17".parse().unwrap()), Some("ab".parse().unwrap()));
        for (parent, replaces) in [(None, None), (parent, None), (None, replaces), (parent, replaces)] {
            let lineage = Lineage { parent, replaces };
            for after in [vec![], vec![("revision".to_owned(), "1000000017".to_owned())]] {
                let notes = [vec![("restored".into(), "s3://a/b".into())], lineage.notes(), after].concat();
                let id = quorate_plan::MemberId(1);
                let restored =
                    Restored { cluster_id: quorate_plan::ClusterId(1), member_id: id, revision: 1, notes };
                assert_eq!(Lineage::of(&restored.message()), lineage);
            }
        }
    }
}
