//! `backups.yaml`: how the backups of the cluster went. Whoever made one writes it, and `up` shows it in the status.

use jiff::Timestamp;
use quorate_backup::Outcome;
use quorate_plan::backups::VerifiedBackup;
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::folder::Folder;

/// What the file holds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupsFile {
    /// From when on the schedule counts: when its last backup ended, or when `up` first saw it.
    pub scheduled: Option<Timestamp>,
    /// The newest backup that was verified.
    pub newest: Option<VerifiedBackup>,
    /// Why the last one failed, if it did.
    pub failure: Option<String>,
}

impl BackupsFile {
    /// Reads it. One that can't be read must not stop the care for members, and the next backup replaces it.
    pub fn read(folder: &Folder) -> Self {
        match files::read_yaml(&folder.backups()) {
            Ok(file) => file.unwrap_or_default(),
            Err(error) => Self { failure: Some(error.to_string()), ..Self::default() },
        }
    }

    /// Changes it.
    ///
    /// # Errors
    /// When it can't be written.
    pub fn edit(folder: &Folder, edit: impl FnOnce(&mut Self)) -> Result<(), FileError> {
        let mut file = Self::read(folder);
        edit(&mut file);
        files::write_yaml(&folder.backups(), &file)
    }

    /// Takes in what became of a backup.
    pub fn note(&mut self, outcome: Result<&Outcome, String>) {
        self.failure = outcome.as_ref().err().cloned();
        if let Ok(Outcome { place, manifest, .. }) = outcome
            && manifest.verified.is_some()
        {
            let (bytes, time) = (manifest.size.cast_signed(), format!("{:.3}", manifest.time));
            self.newest =
                Some(VerifiedBackup { place: place.clone(), revision: manifest.revision, bytes, time });
        }
    }
}
