//! What a restore was meant to do, and what a new timeline therefore declares about the existing ones.

use std::{fmt, str::FromStr};

use quorate_plan::ClusterId;
use serde::{Deserialize, Serialize};

use super::{Branch, Lineage, TimelineId};

/// How a cluster is meant to relate to the earlier clusters of its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Intent {
    /// The cluster takes the place of the earlier history.
    Successor,
    /// The cluster is a trial. Another cluster restores its timeline only by name.
    Drill,
    /// The cluster started empty, or is a copy of which nothing was declared. It supersedes only its own past.
    Independent,
}

impl Intent {
    /// Returns the intent of `spec.bootstrap.from`.
    pub fn for_bootstrap(drill: bool, backs_up_to_source: bool) -> Self {
        if drill {
            Self::Drill
        } else if backs_up_to_source {
            Self::Successor
        } else {
            Self::Independent
        }
    }

    /// Returns the default intent of a restore in place, given that of the cluster's previous restore. Trying another
    /// point in a scratch cluster must not make that cluster the successor of production.
    pub fn in_place_after(previous: Option<Self>) -> Self {
        previous.unwrap_or(Self::Successor)
    }

    pub(super) fn stands_alone(self) -> bool {
        self != Self::Successor
    }
}

impl fmt::Display for Intent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for Intent {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        serde_json::from_value(text.into())
    }
}

/// What each platform stores about a restore, until the backup store has it. The default describes a cluster that
/// started empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// What the restore did.
    #[serde(flatten)]
    pub lineage: Lineage,
    /// What the restore meant. A restore that was stored without an intent declares nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub intent: Option<Intent>,
    /// Whether the user has passed `--supersede`. A restore in place is a successor by default, but only of its own past.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub supersede: bool,
}

impl Provenance {
    /// Describes a restore whose user has declared nothing. `replaces` is the cluster ID before a restore in place.
    pub fn for_restore(parent: Option<Branch>, replaces: Option<ClusterId>) -> Self {
        let intent = if replaces.is_some() {
            Intent::Successor
        } else {
            Intent::Independent
        };
        Self::from(Lineage { parent, replaces: replaces.map(Into::into) }).declaring(Some(intent))
    }

    /// Applies the intent that the flags of the command declare, if any.
    #[must_use]
    pub fn requested(self, intent: Option<Intent>) -> Self {
        Self { supersede: intent == Some(Intent::Successor), ..self.declaring(intent) }
    }

    /// Applies an intent, if there is one.
    #[must_use]
    pub fn declaring(self, intent: Option<Intent>) -> Self {
        Self { intent: intent.or(self.intent), ..self }
    }

    /// Returns whether the store must learn of the restore even before the first backup.
    pub fn is_successor(&self) -> bool {
        match self.intent {
            Some(Intent::Successor) => true,
            Some(Intent::Independent) => self.lineage.replaces.is_some(),
            Some(Intent::Drill) | None => false,
        }
    }

    /// Returns the flags that pass the provenance to the Pods that write to the store.
    pub fn flags(&self) -> Vec<String> {
        let mut flags = self.lineage.flags();
        if let Some(intent) = self.intent {
            flags.push(format!("--intent={intent}"));
        }
        if self.supersede {
            flags.push("--supersede".to_owned());
        }
        flags
    }
}

impl From<Lineage> for Provenance {
    fn from(lineage: Lineage) -> Self {
        Self { lineage, ..Self::default() }
    }
}

/// What a timeline declares about the other timelines of its cluster name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The purpose of the timeline.
    pub intent: Intent,
    /// The timelines whose place this one takes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub supersedes: Vec<Superseded>,
}

/// A timeline that was declared to have ended. Later writes to it refute the declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Superseded {
    /// The ID of the timeline.
    pub timeline: TimelineId,
    /// The highest revision that the store had of the timeline.
    pub revision: i64,
    /// Whether the restore stopped the timeline's cluster, whose recorder may still have been uploading its buffer.
    pub stopped: bool,
}
