//! The persisted record of a cluster.

use serde::{Deserialize, Serialize};

use crate::{join::Join, name::ClusterId, transport::Sides};

/// The facts that cannot be observed again. Each is persisted before anything relies on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The cluster ID, once the cluster has formed. From then on, no member starts with the state `new`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// The number of member names allocated so far. The next member gets the next serial.
    pub serial: u64,
    /// The peer URLs of the newest member, unless they contain its name. Nothing else identifies a learner
    /// that disappears from the platform before its first start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newest: Vec<String>,
    /// The state of the migration, if the cluster was migrated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<Join>>,
}

impl Record {
    /// Returns the record for a cluster whose migration is about to start.
    pub fn from_join(join: Join) -> Self {
        Self { cluster_id: Some(join.cluster_id), join: Some(Box::new(join)), ..Self::default() }
    }

    /// Returns the migration, if it belongs to the current cluster ID.
    pub fn join(&self) -> Option<&Join> {
        self.join.as_deref().filter(|join| Some(join.cluster_id) == self.cluster_id)
    }

    /// Returns the migration, if it is still in progress.
    pub fn open_join(&self) -> Option<&Join> {
        self.join().filter(|join| join.is_open())
    }
}

/// How a cluster was last seen to be secured, for when no member is left to show it. [`crate::security`] has the rules.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SecurityRecord {
    /// Whether all members listened only in plaintext.
    #[serde(skip_serializing_if = "Sides::is_default")]
    pub plaintext: Sides<bool>,
    /// Whether etcd authentication was enabled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_auth_enabled: bool,
    /// Whether the cluster has admitted clients, while the spec asks for authentication that is not enabled yet. `None` at any
    /// other time, and if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_admitted_clients: Option<bool>,
}

impl SecurityRecord {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
