//! What the store has of one backup.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Header;
use crate::{
    format::layout::{BackupLocation, Manifest},
    log::Digests,
};

/// A backup whose upload was completed.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The location of the backup.
    pub location: BackupLocation,
    /// The manifest, or why it cannot be read. [`Self::checked`] also considers the snapshot.
    pub manifest: Result<Manifest, String>,
    /// Why the snapshot cannot be read, if that is known.
    pub damage: Option<String>,
    /// Whether a part of the backup is in an archive tier.
    pub archived: bool,
    /// The exemption from retention.
    pub hold: Option<Hold>,
    /// Whether the last `quorate backup verify` found damage in the backup or in the change log after it.
    pub failed_audit: bool,
    /// The digests of the last revisions before the backup. Empty in format 1. Those of an encrypted backup are
    /// meaningful only to the cluster that took it.
    pub recent: Digests,
    /// The transformations of the snapshot, such as `zstd` and `age`.
    pub encoding: Vec<String>,
    /// The copy of the timeline's header in `manifest.json`.
    pub(crate) header: Option<Header>,
    /// The size of the snapshot after decoding.
    pub(crate) plain_size: u64,
}

impl Backup {
    /// Returns a backup of which only the manifest is known.
    pub(crate) fn new(location: BackupLocation, manifest: Result<Manifest, String>) -> Self {
        Self {
            location,
            manifest,
            damage: None,
            archived: false,
            hold: None,
            failed_audit: false,
            recent: Digests::new(),
            encoding: Vec::new(),
            header: None,
            plain_size: 0,
        }
    }

    /// Returns the manifest.
    ///
    /// # Errors
    /// Returns a description of the damage to the manifest or the snapshot.
    pub fn checked(&self) -> Result<&Manifest, &String> {
        match &self.damage {
            Some(damage) => Err(damage),
            None => self.manifest.as_ref(),
        }
    }

    /// Returns the revision, which is known even if the snapshot is damaged.
    pub(crate) fn revision(&self) -> Option<i64> {
        Some(self.manifest.as_ref().ok()?.revision)
    }

    /// Returns when an extra backup expires.
    pub(crate) fn expires(&self) -> Option<Timestamp> {
        self.manifest.as_ref().ok()?.expires
    }

    /// See [`Manifest::is_interim`].
    pub(crate) fn is_interim(&self) -> bool {
        self.manifest.as_ref().is_ok_and(|manifest| manifest.is_interim)
    }

    /// Returns whether the backup should include a CA that was lost at its time.
    pub(crate) fn lacks_ca(&self) -> bool {
        let access = self.manifest.as_ref().ok().and_then(|manifest| manifest.access.as_ref());
        let cas = access.and_then(|access| access.authorities.as_ref());
        cas.is_some_and(|cas| cas.peer.is_lost || cas.client.is_lost)
    }

    /// Returns the manifest, unless the backup is damaged or failed verification.
    pub fn usable(&self) -> Option<&Manifest> {
        self.checked().ok().filter(|manifest| !manifest.is_damaged)
    }

    pub(crate) fn is_verified(&self) -> bool {
        self.usable().is_some_and(|manifest| manifest.verified.is_some())
    }

    /// Returns whether the backup is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.encoding.iter().any(|name| name == crate::format::encoding::AGE)
    }
}

/// The contents of `keep.json`, which exempts a backup from retention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The user's reason.
    pub reason: Option<String>,
}
