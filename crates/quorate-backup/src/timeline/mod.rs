//! Timelines: the separate histories of one cluster name in a backup store. Does no I/O.
//!
//! A revision number identifies a state only within a timeline. A new timeline begins whenever a cluster starts
//! empty, is restored or recovered, or no longer has the history that the store has of it.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod backup;
mod complete;
mod declaration;
#[cfg(test)]
pub(crate) mod fixtures;
mod lineage;
mod lineage_message;
#[cfg(test)]
mod model;
mod moment;
mod reach;
mod select;
mod stored;
mod succession;
mod undeclared;

use jiff::Timestamp;
use quorate_plan::{ClusterId, EtcdVersion};
use serde::{Deserialize, Serialize};

pub(crate) use self::declaration::{Declaration, Superseded};
pub use self::{
    backup::{Backup, Hold},
    declaration::{Intent, Provenance},
    lineage::{Branch, Lineage},
    reach::{Point, Range},
    select::{Refusal, check_version, route},
    stored::Timeline,
    succession::is_superseded,
};
pub(crate) use self::{
    reach::Choice,
    select::{head, select},
    succession::{ancestry, competitors, new_header, unrelated},
};
pub use crate::format::timeline_id::TimelineId;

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

/// The contents of `timeline.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// When the store learned of the timeline: at its first backup, or just after the restore that began it.
    pub started: Timestamp,
    /// Where the timeline's data came from.
    #[serde(flatten)]
    pub lineage: Lineage,
    /// What the timeline succeeds. Without a declaration, the times of the timelines decide.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declaration: Option<Declaration>,
}
