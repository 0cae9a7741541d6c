//! The state of a cluster's backups. It is only reported in the status, and no decision depends on it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a cluster's backups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backups {
    /// The newest verified backup.
    pub newest: Option<VerifiedBackup>,
    /// The error of the last backup, if it failed.
    pub failure: Option<String>,
    /// The state of the change log recorder. `None` unless the spec enables it.
    pub recording: Option<Recording>,
}

/// A backup that passed verification: a test restore produced the same data as the cluster had.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VerifiedBackup {
    /// The location of the backup in the backup store.
    pub place: String,
    /// The etcd revision of the backup.
    pub revision: i64,
    /// The size of the backup, in bytes.
    pub bytes: i64,
    /// The point in time that the backup captures.
    pub time: String,
}

/// The state of the change log recorder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recording {
    /// The recorder has just started, and its state is not known yet.
    Starts,
    /// Changes are being written to the backup store.
    Works,
    /// Changes are not being written. Holds the error message.
    Fails(String),
}
