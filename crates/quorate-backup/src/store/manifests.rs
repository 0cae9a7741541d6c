//! Reads and writes the manifests of backups.

use futures::StreamExt;
use serde::{Deserialize, Serialize};

use super::{MAX_METADATA, READS, Store, StoreError, protection::ClusterCredentials};
use crate::{
    format::{
        encoding::worker::sha256,
        layout::{BackupLocation, FORMAT, HashKv, Manifest},
    },
    log::Digests,
    timeline::{Backup, Header},
};

/// The contents of `manifest.json` and of `verdict.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    #[serde(flatten)]
    manifest: Manifest,
    /// A copy of `timeline.json`, which is written once, and so is the first object that a lifecycle rule archives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeline: Option<Header>,
    /// The revisions and digests of [`Backup::recent`]. The digests are masked if the backup is encrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    recent: Vec<(i64, u32)>,
    /// Whether the mask includes [`Protection::key`](crate::Protection::key).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keyed: bool,
    /// The transformations of the snapshot, in the order in which they were applied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    encoding: Vec<String>,
    /// The size of the snapshot before it was encoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    plain_size: Option<u64>,
    /// The SHA-256 of `secrets.json.age`, which every encrypted backup has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secrets_sha256: Option<String>,
}

/// What a restore needs of a backup besides its manifest. An encrypted backup stores it in `secrets.json.age`,
/// because a hash of the data would let anybody test guesses of that data.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Secrets {
    /// The digests of the last revisions before the backup.
    pub recent: Digests,
    pub hash_kv: Option<HashKv>,
    pub credentials: Option<ClusterCredentials>,
    /// The key of the snapshot.
    #[serde(skip)]
    pub snapshot: String,
    /// The size of the snapshot after decoding.
    #[serde(skip)]
    pub plain_size: u64,
}

impl Store {
    /// Reads the manifest of a backup.
    ///
    /// # Errors
    /// Returns an error if the manifest cannot be read, is damaged, or has a newer format.
    pub async fn manifest(&self, location: &BackupLocation) -> Result<Manifest, StoreError> {
        Ok(self.existing(location).await?.manifest)
    }

    /// Reads the secrets of a backup, which also shows that the private key fits.
    pub(crate) async fn secrets(&self, location: &BackupLocation) -> Result<Secrets, StoreError> {
        let Stored { manifest, recent, encoding, plain_size, secrets_sha256, .. } =
            self.existing(location).await?;

        let secrets = match secrets_sha256 {
            Some(expected) => {
                let key = location.secrets();
                let bytes = self
                    .read(&key, MAX_METADATA)
                    .await?
                    .ok_or_else(|| self.damaged(&key, "it is missing"))?;
                if sha256(&bytes) != expected {
                    return Err(self.damaged(&key, "its SHA-256 does not match the manifest"));
                }

                let json = self.decode(&location.dir, bytes, MAX_METADATA).await?;
                // The parser's message is omitted, because it may quote a private key.
                serde_json::from_slice(&json).map_err(|_| self.damaged(&key, "it is not valid JSON"))?
            }
            None => Secrets {
                recent: recent.into_iter().collect(),
                hash_kv: manifest.hash_kv,
                ..Secrets::default()
            },
        };

        Ok(Secrets {
            snapshot: location.encoded_snapshot(&encoding),
            plain_size: plain_size.unwrap_or(manifest.size),
            ..secrets
        })
    }

    /// Reads the manifests of several backups concurrently, and returns them in the same order.
    pub async fn manifests(&self, locations: &[BackupLocation]) -> Vec<Result<Manifest, StoreError>> {
        futures::stream::iter(locations)
            .map(|location| self.manifest(location))
            .buffered(READS)
            .collect()
            .await
    }

    /// Writes a manifest, which makes the backup visible, or adds the result of its verification.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub async fn publish(&self, location: &BackupLocation, manifest: &Manifest) -> Result<(), StoreError> {
        let Some(before) = self.parse(&location.manifest()).await? else {
            return self.put_json(&location.manifest(), manifest).await;
        };

        let stored = Stored { manifest: manifest.clone(), ..before };
        match self.put_json(&location.manifest(), &stored).await {
            // A write-once bucket replaces no object.
            Err(_) => self.put_json(&location.verdict(), &stored).await,
            written => written,
        }
    }

    /// Completes a backup whose snapshot had `plain_size` bytes, and returns its manifest as stored. The keys are
    /// unique, so the writes need no condition, which some stores do not support.
    pub(crate) async fn complete(
        &self,
        location: &BackupLocation,
        mut manifest: Manifest,
        timeline: Option<Header>,
        mut recent: Digests,
        plain_size: u64,
    ) -> Result<Manifest, StoreError> {
        let protection = &self.protection;
        let mut secrets_sha256 = None;
        if protection.encoding.encrypts() {
            let secrets = Secrets {
                recent: recent.clone(),
                hash_kv: manifest.hash_kv.take(),
                credentials: protection.credentials.clone(),
                ..Secrets::default()
            };
            let key = location.secrets();
            let bytes = self
                .encrypt_secrets(&secrets)
                .map_err(|error| self.failed("writing", &key, error.to_string()))?;

            secrets_sha256 = Some(sha256(&bytes));
            self.put(&key, bytes).await?;
            recent = protection.mask(&manifest.sha256, true, recent);
        }

        let recent = recent.into_iter().collect();
        let encoding = protection.encoding.names();
        let plain_size = (!encoding.is_empty()).then_some(plain_size);
        let keyed = secrets_sha256.is_some() && protection.key.is_some();
        let stored = Stored { manifest, timeline, recent, keyed, encoding, plain_size, secrets_sha256 };

        self.put_json(&location.manifest(), &stored).await?;
        Ok(stored.manifest)
    }

    fn encrypt_secrets(&self, secrets: &Secrets) -> std::io::Result<Vec<u8>> {
        let json = serde_json::to_vec_pretty(secrets)?;
        let mut bytes = Vec::new();
        self.protection.encoding.uncompressed().encode(json.as_slice(), &mut bytes)?;
        Ok(bytes)
    }

    /// Reads a backup's manifest and checks the size of its snapshot. Returns `None` for an unfinished upload.
    pub(super) async fn backup(&self, location: BackupLocation) -> Result<Option<Backup>, StoreError> {
        let stored = match self.stored(&location).await {
            Ok(None) => return Ok(None),
            Ok(Some(stored)) => stored,
            Err(error) if error.is_unusable_object() => {
                let unreadable = Backup::new(location, Err(error.to_string()));
                return Ok(Some(Backup { archived: error.is_archived(), ..unreadable }));
            }
            Err(error) => return Err(error),
        };
        let Stored { manifest, timeline, recent, keyed, encoding, plain_size, secrets_sha256 } = stored;

        let key = location.encoded_snapshot(&encoding);
        let mut damage = match self.size(&key).await? {
            Some(size) if size == manifest.size => None,
            Some(size) => Some(format!(
                "{} is damaged: it has {size} bytes instead of {}",
                self.url_for(&key),
                manifest.size
            )),
            None => Some(format!("{} is missing", self.url_for(&key))),
        };

        let mut recent = Digests::from_iter(recent);
        if secrets_sha256.is_some() {
            recent = self.protection.mask(&manifest.sha256, keyed, recent);
            if self.size(&location.secrets()).await?.is_none() {
                damage.get_or_insert_with(|| format!("{} is missing", self.url_for(&location.secrets())));
            }
        }

        // Retention may have deleted the backup since its manifest was read.
        if damage.is_some() && self.is_deleted(&location).await {
            return Ok(None);
        }

        // A failed verification is the more useful message.
        if manifest.is_damaged {
            damage = None;
        }

        let plain_size = plain_size.unwrap_or(manifest.size);
        Ok(Some(Backup {
            damage,
            header: timeline,
            recent,
            encoding,
            plain_size,
            ..Backup::new(location, Ok(manifest))
        }))
    }

    /// Returns whether a backup is known to be gone.
    pub(crate) async fn is_deleted(&self, location: &BackupLocation) -> bool {
        matches!(self.size(&location.manifest()).await, Ok(None))
    }

    async fn existing(&self, location: &BackupLocation) -> Result<Stored, StoreError> {
        let missing = || self.failed("reading", &location.manifest(), "it does not exist".to_owned());
        self.stored(location).await?.ok_or_else(missing)
    }

    async fn stored(&self, location: &BackupLocation) -> Result<Option<Stored>, StoreError> {
        let Some(stored) = self.parse(&location.manifest()).await? else {
            return Ok(None);
        };
        if stored.manifest.verified.is_some() || stored.manifest.is_damaged {
            return Ok(Some(stored));
        }

        let with_verdict = self.parse(&location.verdict()).await?;
        Ok(Some(with_verdict.unwrap_or(stored)))
    }

    async fn parse(&self, key: &str) -> Result<Option<Stored>, StoreError> {
        let Some(bytes) = self.read(key, MAX_METADATA).await? else {
            return Ok(None);
        };

        let damaged = |error: serde_json::Error| self.damaged(key, error.to_string());
        let value: serde_json::Value = serde_json::from_slice(&bytes).map_err(damaged)?;
        if let Some(format) = value.get("format").and_then(serde_json::Value::as_u64)
            && format > u64::from(FORMAT)
        {
            return Err(self.too_new(key, &format!("format version {format}")));
        }

        let stored: Stored = serde_json::from_value(value).map_err(damaged)?;
        self.is_encrypted(key, &stored.encoding)?;
        Ok(Some(stored))
    }
}
