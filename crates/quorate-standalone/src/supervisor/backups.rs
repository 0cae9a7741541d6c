//! `backups.yaml`: the results of the cluster's backups. The process that takes a backup writes the file, and
//! `up` reports it in the status.

use jiff::Timestamp;
use quorate_backup::Outcome;
use quorate_plan::backups::VerifiedBackup;
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::cluster_dir::ClusterDir;

/// The contents of `backups.yaml`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupsFile {
    /// The time from which the next scheduled backup is computed: when the last scheduled backup started, or
    /// when `up` first saw the schedule.
    pub scheduled: Option<Timestamp>,
    /// The newest verified backup.
    pub newest: Option<VerifiedBackup>,
    /// The error of the last backup, if it failed.
    pub failure: Option<String>,
}

impl BackupsFile {
    /// Reads the file. A read error is reported as a backup failure, because it must not stop reconciliation.
    /// The next backup overwrites the file.
    pub fn read(dir: &ClusterDir) -> Self {
        match files::read_yaml(&dir.backups()) {
            Ok(file) => file.unwrap_or_default(),
            Err(error) => Self { failure: Some(error.to_string()), ..Self::default() },
        }
    }

    /// Reads, edits and rewrites the file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn edit(dir: &ClusterDir, edit: impl FnOnce(&mut Self)) -> Result<(), FileError> {
        let mut file = Self::read(dir);
        edit(&mut file);
        files::write_yaml_for_owner(&dir.backups(), &file)
    }

    /// Records the outcome of a backup. Only a verified backup clears a failure.
    pub fn note(&mut self, outcome: Result<&Outcome, String>) {
        let Outcome { location: path, manifest, .. } = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                self.failure = Some(error);
                return;
            }
        };
        if manifest.verified.is_none() {
            return;
        }

        self.failure = None;
        self.newest = Some(VerifiedBackup {
            place: path.clone(),
            revision: manifest.revision,
            bytes: manifest.size.cast_signed(),
            time: format!("{:.3}", manifest.time),
            restorable: None,
        });
    }
}
