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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The timeline and the revision that the data was taken from.
    pub parent: Option<Branch>,
    /// The timeline that the same cluster was on before. A new cluster, such as a restore drill, has none.
    pub replaces: Option<TimelineId>,
}

impl Lineage {
    /// Returns the notes of a restore that replaces the data of the cluster with this ID, if there is one.
    pub fn replacing(cluster_id: Option<quorate_plan::ClusterId>) -> Vec<(String, String)> {
        Self { parent: None, replaces: cluster_id.map(TimelineId::from) }.notes()
    }

    /// Describes the lineage in the notes of a restore. [`Self::from_message`] parses this exact wording.
    pub fn notes(&self) -> Vec<(String, String)> {
        let mut notes = Vec::new();
        if let Some(Branch { timeline, revision }) = self.parent {
            notes.push(("parent".to_owned(), format!("timeline {timeline} at revision {revision}")));
        }
        if let Some(id) = self.replaces {
            notes.push(("replaces".to_owned(), format!("timeline {id}")));
        }
        notes
    }

    /// Returns the flags that pass the lineage to `quorate backup pod` and `quorate backup record`.
    pub fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        if let Some(branch) = self.parent {
            flags.push(format!("--parent={branch}"));
        }
        if let Some(id) = self.replaces {
            flags.push(format!("--replaces={id}"));
        }
        flags
    }
}
