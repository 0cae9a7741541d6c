//! The edits and repairs that are made while no agent leads.
//!
//! They leave the stamp as it is, so they supersede nothing that a leader has committed, even a leader behind a
//! partition. Every merge of two copies carries them over instead, until a leader commits them.

use serde::{Deserialize, Serialize};

use super::StoredState;

/// What a copy of the cluster state has beyond its stamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::hosts) struct Uncommitted {
    /// The generation that the edits of the spec are based on.
    pub edited_from: Option<i64>,
    /// The number of writes to the configuration record and to the members.
    pub repairs: u64,
}

impl StoredState {
    /// Adds the uncommitted changes of `other`, except those that a leader has overtaken.
    pub(in crate::hosts) fn merge_uncommitted(&mut self, other: &Self) {
        let own = self.extras.uncommitted;
        let incoming = other.extras.uncommitted;

        let base = own.edited_from.unwrap_or(self.cluster.generation);
        let has_same_base = self.stamp.epoch == other.stamp.epoch && incoming.edited_from == Some(base);
        if has_same_base && other.cluster.generation > self.cluster.generation {
            self.cluster.spec.clone_from(&other.cluster.spec);
            self.cluster.generation = other.cluster.generation;
            self.extras.uncommitted.edited_from = incoming.edited_from;
        }

        if self.stamp == other.stamp && incoming.repairs > own.repairs {
            self.cluster.configurations.clone_from(&other.cluster.configurations);
            self.extras.uncommitted.repairs = incoming.repairs;
            for member in &mut self.members {
                if let Some(repaired) = other.members.iter().find(|repaired| repaired.name == member.name) {
                    member.template.clone_from(&repaired.template);
                    member.draining = repaired.draining;
                }
            }
        }
    }
}
