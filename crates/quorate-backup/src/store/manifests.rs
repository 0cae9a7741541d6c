//! Reads and writes the manifests of backups.

use futures::StreamExt;
use serde::{Deserialize, Serialize};

use super::{READS, Store, StoreError};
use crate::{
    layout::{FORMAT, Manifest, Place},
    log::Digests,
    timeline::Backup,
};

/// The contents of `manifest.json` and of `verdict.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    manifest: Manifest,
    /// The revisions and digests of [`Backup::recent`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    recent: Vec<(i64, u32)>,
    /// The transformations of the snapshot, in the order in which they were applied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    encoding: Vec<String>,
}

impl Store {
    /// Reads the manifest of a backup.
    ///
    /// # Errors
    /// Returns an error if the manifest cannot be read, is damaged, or has a newer format.
    pub async fn manifest(&self, place: &Place) -> Result<Manifest, StoreError> {
        let missing = || self.failed("reading", &place.manifest(), "it does not exist".to_owned());
        Ok(self.stored(place).await?.ok_or_else(missing)?.manifest)
    }

    /// Reads the manifests of several backups concurrently, and returns them in the same order.
    pub async fn manifests(&self, places: &[Place]) -> Vec<Result<Manifest, StoreError>> {
        futures::stream::iter(places).map(|place| self.manifest(place)).buffered(READS).collect().await
    }

    /// Writes a manifest, which makes the backup visible, or adds the result of its verification.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn publish(&self, place: &Place, manifest: &Manifest) -> Result<(), StoreError> {
        let Some(before) = self.parse(&place.manifest()).await? else {
            return self.complete(place, manifest, &Digests::new()).await;
        };
        let stored = Stored { manifest: manifest.clone(), ..before };
        match self.put_json(&place.manifest(), &stored).await {
            // A write-once bucket replaces no object.
            Err(_) => self.put_json(&place.verdict(), &stored).await,
            written => written,
        }
    }

    /// Writes the first manifest of a backup. The key is unique, so the write needs no condition, which some
    /// stores do not support.
    pub(crate) async fn complete(
        &self,
        place: &Place,
        manifest: &Manifest,
        recent: &Digests,
    ) -> Result<(), StoreError> {
        let recent = recent.clone().into_iter().collect();
        self.put_json(&place.manifest(), &Stored { manifest: manifest.clone(), recent, encoding: Vec::new() })
            .await
    }

    /// Reads a backup's manifest and checks the size of its snapshot. Returns `None` for an unfinished upload.
    pub(super) async fn backup(&self, place: Place) -> Result<Option<Backup>, StoreError> {
        let (manifest, recent) = match self.stored(&place).await {
            Ok(None) => return Ok(None),
            Ok(Some(Stored { manifest, recent, .. })) => {
                let snapshot = self.named(&place.snapshot());
                let checked = match self.size(&place.snapshot()).await? {
                    Some(size) if size != manifest.size && !manifest.bad => Err(format!(
                        "{snapshot} is damaged: it has {size} bytes instead of {}",
                        manifest.size
                    )),
                    None if !manifest.bad => Err(format!("{snapshot} is missing")),
                    _ => Ok(manifest),
                };
                (checked, recent.into_iter().collect())
            }
            Err(error @ StoreError::Damaged { .. }) => (Err(error.to_string()), Digests::new()),
            Err(error) => return Err(error),
        };
        Ok(Some(Backup { place, manifest, recent }))
    }

    async fn stored(&self, place: &Place) -> Result<Option<Stored>, StoreError> {
        match self.parse(&place.manifest()).await? {
            Some(stored) if stored.manifest.verified.is_none() && !stored.manifest.bad => {
                Ok(self.parse(&place.verdict()).await?.or(Some(stored)))
            }
            found => Ok(found),
        }
    }

    async fn parse(&self, key: &str) -> Result<Option<Stored>, StoreError> {
        let Some(bytes) = self.read(key).await? else { return Ok(None) };
        let damaged = |why| StoreError::Damaged { place: self.named(key), why };
        let value: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
        // A backup of a newer release is not damaged, and must not be passed over for older data.
        let newer = |what| self.failed("reading", key, format!("{what} requires a newer release of Quorate"));
        match value.get("format").and_then(serde_json::Value::as_u64) {
            Some(format) if format > u64::from(FORMAT) => {
                return Err(newer(format!("format version {format}")));
            }
            _ => {}
        }
        let stored: Stored = serde_json::from_value(value).map_err(|error| damaged(error.to_string()))?;
        match stored.encoding.first() {
            Some(encoding) => Err(newer(format!("the encoding {encoding:?}"))),
            None => Ok(Some(stored)),
        }
    }
}
