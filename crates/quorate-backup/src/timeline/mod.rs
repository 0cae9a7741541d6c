//! Timelines: the separate histories of one cluster name in a backup store.

mod lineage;

use quorate_plan::{ClusterId, EtcdVersion};
use serde::{Deserialize, Serialize};

pub use self::lineage::{Branch, Lineage, TimelineId};

/// The part of a restore request that chooses among timelines, and permits a substitute.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Selection {
    /// The timeline that the user named.
    pub timeline: Option<TimelineId>,
    /// The ID of the cluster whose data is replaced, or `None` for a new cluster.
    pub replaces: Option<ClusterId>,
    /// Whether an unreachable target may be replaced by the nearest earlier point.
    pub nearest: bool,
    /// Whether a new cluster starts empty if the store has nothing of it.
    pub optional: bool,
    /// The etcd version that will run on the restored data.
    pub version: Option<EtcdVersion>,
}
