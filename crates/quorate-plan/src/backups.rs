//! What is known of a cluster's backups. It is shown to people, and no decision depends on it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the backups of a cluster go.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backups {
    /// The newest one that was verified.
    pub newest: Option<VerifiedBackup>,
    /// Why the last one failed, if it did.
    pub failure: Option<String>,
    /// How changes between them are recorded; `None` unless the spec asks for it.
    pub recording: Option<Recording>,
}

/// A backup that was restored for a test and held what the cluster held.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VerifiedBackup {
    /// Where it lies in the store.
    pub place: String,
    /// The revision of its data.
    pub revision: i64,
    /// Its size in bytes.
    pub bytes: i64,
    /// The time of its data.
    pub time: String,
}

/// Whether changes get into the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recording {
    /// It is too early to tell.
    Starts,
    /// They do.
    Works,
    /// They don't, for this reason.
    Fails(String),
}
