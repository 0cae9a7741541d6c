//! The backup store: an object store or a local directory, identified by a URL.

mod catalog;
pub(crate) mod cloud;
mod directory;
mod log;
mod loose;
mod manifests;
mod markers;
mod mounts;
mod open;
mod owner;
pub(crate) mod protection;
mod segments;
mod snapshots;
mod trial;

use std::{collections::BTreeSet, io, path::Path as File, sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, future::ready};
use object_store::{ObjectStore, ObjectStoreExt, path::Path};
use quorate_plan::{Sides, backups::IncludedCas};
use quorate_util::files::FileError;
use serde::Serialize;

use self::{
    cloud::{Bucket, Connector, is_archived, is_full, reason},
    protection::{ClusterCredentials, Protection},
};
pub use self::{directory::directory_id, open::environment};
use crate::format::{
    encoding::{AGE, DecodeError, ZSTD, decode, worker},
    keys::Identities,
    layout::BackupLocation,
};

/// The maximum number of concurrent manifest reads.
const READS: usize = 16;
/// The deadline of a single request, including its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// The most bytes of a manifest, a header or a backup's secrets that are read into memory. A larger one is damaged.
const MAX_METADATA: u64 = 4 << 20;
/// The same for a segment, which exceeds a few megabytes only if a single revision does.
const MAX_SEGMENT: u64 = 1 << 30;

/// The `base` of a store that is a local directory.
const DISK: &str = "/";
/// What a [`StoreError::Failed`] was doing if the private key is missing or wrong.
const DECRYPTING: &str = "decrypting";

/// An error accessing the backup store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The URL is empty or has an unsupported scheme.
    #[error(
        "invalid backup store {0:?}; use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a \
         directory"
    )]
    Unknown(String),
    /// The URL or the settings of the store are invalid.
    #[error("cannot use {url} as a backup store: {reason}")]
    Settings {
        /// The URL, or a placeholder if it may contain credentials.
        url: String,
        /// The cause.
        reason: String,
    },
    /// A request was rejected or timed out.
    #[error("{operation} {location} failed: {reason}")]
    Failed {
        /// `writing`, `reading`, `reading the archived object`, `listing`, `deleting`, `creating`, `decrypting` or
        /// `finding space for`.
        operation: &'static str,
        /// The URL or path of the object or directory.
        location: String,
        /// The store's error message, followed by advice where there is any.
        reason: String,
    },
    /// A stored object is corrupt.
    #[error("{location} is damaged: {reason}")]
    Damaged {
        /// The URL or path of the object.
        location: String,
        /// The check that failed.
        reason: String,
    },
    /// A local file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The operation in a [`StoreError::Failed`] for a listing.
const LISTING: &str = "listing";
/// The operation in a [`StoreError::Failed`] for an object in an archive tier.
const READING_ARCHIVED: &str = "reading the archived object";
/// The operation in a [`StoreError::Failed`] for a write to a full store.
const FINDING_SPACE: &str = "finding space for";
const FULL_ADVICE: &str = "the next backup deletes expired backups first, so shorten spec.backup.keep or run `quorate \
    backup --keep PERIOD`; the directory of a timeline that you no longer need is also safe to delete";

impl StoreError {
    /// Returns whether a write failed because the store is full.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Failed { operation: FINDING_SPACE, .. })
    }

    /// Returns whether an object is encrypted and the private key is missing or wrong. The object is not damaged.
    pub fn needs_key(&self) -> bool {
        matches!(self, Self::Failed { operation: DECRYPTING, .. })
    }

    /// Returns whether an object is in an archive tier.
    pub fn is_archived(&self) -> bool {
        matches!(self, Self::Failed { operation: READING_ARCHIVED, .. })
    }

    /// Returns whether one object is damaged or archived, while the rest of the store may be usable.
    pub(crate) fn is_unusable_object(&self) -> bool {
        matches!(self, Self::Damaged { .. }) || self.is_archived()
    }

    /// Returns whether the credentials may not list the store. `object_store` reports this only as text.
    pub(crate) fn is_listing_denied(&self) -> bool {
        let Self::Failed { operation: LISTING, reason, .. } = self else {
            return false;
        };

        let denials = ["AccessDenied", "AuthorizationPermissionMismatch", "403 Forbidden"];
        denials.iter().any(|text| reason.contains(text))
    }
}

/// A client of a backup store.
#[derive(Debug, Clone)]
pub struct Store {
    inner: Arc<dyn ObjectStore>,
    /// The same client, unless the store is a directory.
    bucket: Option<Arc<dyn Bucket>>,
    pub(crate) connector: Connector,
    prefix: Path,
    /// The scheme and bucket, or `/` for a directory. Prepending it to a key gives the key's URL or path.
    base: String,
    protection: Arc<Protection>,
    identities: Identities,
}

impl Store {
    /// Makes the client write backups and segments as a cluster requires.
    #[must_use]
    pub fn protected(self, protection: Protection) -> Self {
        Self { protection: Arc::new(protection), ..self }
    }

    /// Makes the client decrypt with these private keys.
    #[must_use]
    pub fn with_identities(self, identities: Identities) -> Self {
        Self { identities, ..self }
    }

    /// Returns a client that can decrypt what it writes itself, so that it can verify a backup without the owner's key.
    pub(crate) fn with_temporary_key(&self) -> Self {
        let mut protection = Protection::clone(&self.protection);
        let identities = protection.encoding.add_temporary_key();
        self.clone().protected(protection).with_identities(identities)
    }

    /// Returns the CAs that new backups include, if they include credentials.
    pub(crate) fn included_cas(&self) -> Option<Sides<IncludedCas>> {
        self.protection.credentials.as_ref().map(ClusterCredentials::included_cas)
    }

    /// Returns the key prefix of new backups.
    pub fn prefix(&self) -> &str {
        self.prefix.as_ref()
    }

    /// Returns the URL or path of a backup.
    pub fn address(&self, location: &BackupLocation) -> String {
        format!("{}{}", self.base, location.dir)
    }

    /// Returns a client for the prefix that a backup was written to. The URL of a restore may point above or below it.
    #[must_use]
    pub fn above(&self, location: &BackupLocation) -> Self {
        // The key ends in NAMESPACE/NAME/TIMELINE/TIME.
        let prefix = location.dir.rsplitn(5, '/').nth(4).unwrap_or_default();
        Self { prefix: path(prefix), ..self.clone() }
    }

    /// Returns whether two clients use the same location.
    pub fn is_same(&self, other: &Self) -> bool {
        self.base == other.base && self.prefix == other.prefix
    }

    /// Returns whether the store is a directory that does not exist.
    pub fn is_missing(&self) -> bool {
        self.base == DISK && matches!(File::new(&self.url_for(self.prefix())).try_exists(), Ok(false))
    }

    /// Reads an object of up to `limit` bytes, or returns `None` if it does not exist.
    async fn read(&self, key: &str, limit: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let path = path(key);
        let read = self.optional(key, async {
            let object = self.inner.get(&path).await?;
            if object.meta.size > limit {
                return Ok(None);
            }
            Ok(Some(object.bytes().await?.into()))
        });
        read.await?
            .map(|bytes| bytes.ok_or_else(|| self.damaged(key, too_large(limit))))
            .transpose()
    }

    async fn optional<T>(
        &self,
        key: &str,
        read: impl Future<Output = object_store::Result<T>>,
    ) -> Result<Option<T>, StoreError> {
        let found = async {
            match read.await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                result => result.map(Some),
            }
        };
        self.with_deadline("reading", key, found).await
    }

    /// Decodes an object into up to `limit` bytes. Its checksum must have been checked, because damage can look like a wrong key.
    async fn decode(&self, key: &str, bytes: Vec<u8>, limit: u64) -> Result<Vec<u8>, StoreError> {
        let identities = self.identities.clone();
        let decoded = worker::run(move || {
            let mut plain = Limited { bytes: Vec::new(), limit };
            match decode(&identities, bytes.as_slice(), &mut plain) {
                Ok(()) => Ok(plain.bytes),
                Err(DecodeError::Output(_)) => Err(DecodeError::Damaged(too_large(limit))),
                Err(error) => Err(error),
            }
        });
        decoded.await.map_err(|error| self.undecodable(key, error))
    }

    /// Writes a small object atomically.
    async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), StoreError> {
        self.with_deadline("writing", key, self.inner.put(&path(key), bytes.into()))
            .await?;
        self.inherit_owner(key).await;
        Ok(())
    }

    async fn put_json(&self, key: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let json = serde_json::to_vec_pretty(value)
            .map_err(|error| self.failed("writing", key, error.to_string()))?;
        self.put(key, json).await
    }

    /// Lists the keys of all objects under a directory.
    async fn keys(&self, dir: &str) -> Result<BTreeSet<String>, StoreError> {
        let keys = self.inner.list(Some(&path(dir))).map_ok(|object| object.location.to_string());
        self.with_deadline(LISTING, dir, keys.try_collect()).await
    }

    /// Deletes objects under a directory, in no particular order.
    pub(super) async fn delete(&self, dir: &str, keys: &[String]) -> Result<(), StoreError> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(path(key))).collect();
        let deleted = self.inner.delete_stream(futures::stream::iter(paths).boxed());

        // Another backup may be deleting the same objects.
        let deleted =
            deleted.filter(|result| ready(!matches!(result, Err(object_store::Error::NotFound { .. }))));
        self.with_deadline("deleting", dir, deleted.try_for_each(async |_| Ok(())))
            .await
    }

    /// Deletes backups with all their objects.
    pub(super) async fn delete_backups(&self, locations: &[BackupLocation]) -> Result<(), StoreError> {
        let deletions = Vec::from_iter(locations.iter().map(async |location| {
            // The manifest goes first, so that a partially deleted backup never looks complete.
            self.delete(&location.dir, &[location.manifest()]).await?;
            self.delete_contents(location).await
        }));
        futures::stream::iter(deletions).buffered(READS).try_collect().await
    }

    /// Deletes the objects of a backup that has no manifest.
    pub(super) async fn delete_contents(&self, location: &BackupLocation) -> Result<(), StoreError> {
        let existing = self.keys(&location.dir).await?;
        let keys: Vec<_> = location.contents().filter(|key| existing.contains(key)).collect();
        self.delete(&location.dir, &keys).await
    }

    async fn with_deadline<T>(
        &self,
        action: &'static str,
        key: &str,
        work: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, StoreError> {
        match tokio::time::timeout(REQUEST_TIMEOUT, work).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(error)) if is_archived(&error) => Err(self.failed(READING_ARCHIVED, key, reason(&error))),
            Ok(Err(error)) if is_full(&error) => Err(self.full(key, &reason(&error))),
            Ok(Err(error)) => Err(self.failed(action, key, reason(&error))),
            Err(_) => Err(self.timed_out(action, key)),
        }
    }

    fn timed_out(&self, action: &'static str, key: &str) -> StoreError {
        self.failed(action, key, format!("timed out after {} s", REQUEST_TIMEOUT.as_secs()))
    }

    fn failed(&self, action: &'static str, key: &str, reason: String) -> StoreError {
        StoreError::Failed { operation: action, location: self.url_for(key), reason }
    }

    fn full(&self, key: &str, reason: &str) -> StoreError {
        self.failed(FINDING_SPACE, key, format!("{reason}; {FULL_ADVICE}"))
    }

    fn damaged(&self, key: &str, reason: impl Into<String>) -> StoreError {
        StoreError::Damaged { location: self.url_for(key), reason: reason.into() }
    }

    fn undecodable(&self, key: &str, error: DecodeError) -> StoreError {
        match error {
            DecodeError::NoKey | DecodeError::WrongKey => self.failed(DECRYPTING, key, error.to_string()),
            DecodeError::Damaged(_) => self.damaged(key, error.to_string()),
            DecodeError::Output(error) => self.failed("reading", key, error.to_string()),
        }
    }

    /// Returns the error for an object of a newer release. It is not damaged, and must not be passed over for older
    /// data.
    fn too_new(&self, key: &str, description: &str) -> StoreError {
        self.failed("reading", key, format!("{description} requires a newer release of Quorate"))
    }

    /// Returns whether an object with this encoding is encrypted. Fails if the encoding is unknown.
    fn is_encrypted(&self, key: &str, encoding: &[String]) -> Result<bool, StoreError> {
        match encoding.iter().find(|name| ![ZSTD, AGE].contains(&name.as_str())) {
            Some(name) => Err(self.too_new(key, &format!("the encoding {name:?}"))),
            None => Ok(encoding.iter().any(|name| name == AGE)),
        }
    }

    /// Returns the URL or path of a key.
    pub(super) fn url_for(&self, key: &str) -> String {
        format!("{}{key}", self.base)
    }
}

fn too_large(limit: u64) -> String {
    format!("it is larger than the limit of {} MiB", limit >> 20)
}

/// A buffer that refuses to grow beyond a limit.
struct Limited {
    bytes: Vec<u8>,
    limit: u64,
}

impl io::Write for Limited {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        if (self.bytes.len() + part.len()) as u64 > self.limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.write(part)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Converts a key that is already encoded into an `object_store` path, without encoding it again.
fn path(key: &str) -> Path {
    Path::parse(key).unwrap_or_else(|_| Path::from(key))
}
