//! The backup store: an object store or a local directory, identified by a URL.

mod catalog;
mod manifests;
mod open;
mod owner;

use std::{
    collections::BTreeSet, fs, io, os::unix::fs::DirBuilderExt, path::Path as File, sync::Arc, time::Duration,
};

use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use object_store::{ObjectStore, ObjectStoreExt, WriteMultipart, path::Path};
use quorate_etcd::snapshot::{self, Sum};
use quorate_util::files::{self, FileError};
use serde::Serialize;

pub use self::open::environment;
use super::{
    OnProgress,
    cloud::reason,
    flush::{STEP, flush},
    layout::{Manifest, Place},
    log::{Digests, Mark, Segment, SegmentName, Stored, digests::first_difference},
};

/// S3's minimum part size, and its maximum number of parts in an object.
const PART: u64 = 5 * 1024 * 1024;
const PARTS: u64 = 10_000;
/// The number of parts that are uploaded concurrently while the next part is filled.
const UPLOADS: usize = 2;
/// The size of a download range. Each range has its own timeout and retries, so a large snapshot has no
/// overall deadline.
const RANGE: u64 = 8 * 1024 * 1024;
/// The range size for a local directory. It is smaller because any free thread may do the read, and the
/// allocator retains this much memory for each thread.
const DISK_RANGE: u64 = 512 * 1024;
/// The maximum number of concurrent manifest reads.
const READS: usize = 16;
/// The deadline of a single request, including its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// The `base` of a store that is a local directory.
const DISK: &str = "/";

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
    #[error("cannot use {url} as a backup store: {why}")]
    Settings {
        /// The URL, or a placeholder if it may contain credentials.
        url: String,
        /// The cause.
        why: String,
    },
    /// A request was rejected or timed out.
    #[error("{doing} {place} failed: {why}")]
    Failed {
        /// `writing`, `reading`, `listing`, `deleting` or `creating`.
        doing: &'static str,
        /// The URL or path of the object or directory.
        place: String,
        /// The store's error message, followed by advice where there is any.
        why: String,
    },
    /// A stored object is corrupt.
    #[error("{place} is damaged: {why}")]
    Damaged {
        /// The URL or path of the object.
        place: String,
        /// The check that failed.
        why: String,
    },
    /// A local file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
}

impl StoreError {
    /// Returns whether the credentials may not list the store. `object_store` reports this only as text.
    pub(crate) fn is_listing_denied(&self) -> bool {
        let denials = ["AccessDenied", "AuthorizationPermissionMismatch", "403 Forbidden"];
        matches!(self, Self::Failed { doing: "listing", why, .. } if denials.iter().any(|text| why.contains(text)))
    }
}

/// A client of a backup store.
#[derive(Debug, Clone)]
pub struct Store {
    inner: Arc<dyn ObjectStore>,
    prefix: Path,
    /// The scheme and bucket, or `/` for a directory. Prepending it to a key gives the key's URL or path.
    base: String,
}

impl Store {
    /// Returns the key prefix of new backups.
    pub fn prefix(&self) -> &str {
        self.prefix.as_ref()
    }

    /// Returns the URL or path of a backup.
    pub fn address(&self, place: &Place) -> String {
        format!("{}{}", self.base, place.folder)
    }

    /// Returns whether the store is a directory that does not exist.
    pub fn is_missing(&self) -> bool {
        self.base == DISK && !File::new(&self.named(self.prefix())).exists()
    }

    /// Reads a small object, or returns `None` if it does not exist.
    async fn read(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let path = path(key);
        self.optional(key, async { Ok(self.inner.get(&path).await?.bytes().await?.into()) }).await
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
        self.bounded("reading", key, found).await
    }

    /// Writes a small object atomically.
    async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), StoreError> {
        self.bounded("writing", key, self.inner.put(&path(key), bytes.into())).await?;
        self.inherit_owner(key);
        Ok(())
    }

    /// Keeps a local store writable for a host's agent after root has taken a backup.
    fn inherit_owner(&self, key: &str) {
        if self.base == DISK {
            owner::inherit(self.named(key).as_ref());
        }
    }

    async fn put_json(&self, key: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let text = serde_json::to_vec_pretty(value);
        self.put(key, text.map_err(|error| self.failed("writing", key, error.to_string()))?).await
    }

    /// Lists the keys of all objects under a directory.
    pub(super) async fn keys(&self, dir: &str) -> Result<BTreeSet<String>, StoreError> {
        let keys = self.inner.list(Some(&path(dir))).map_ok(|object| object.location.to_string());
        self.bounded("listing", dir, keys.try_collect()).await
    }

    /// Deletes objects under a directory, in no particular order.
    pub(super) async fn delete(&self, dir: &str, keys: &[String]) -> Result<(), StoreError> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(path(key))).collect();
        let deleted = self.inner.delete_stream(futures::stream::iter(paths).boxed());
        self.bounded("deleting", dir, deleted.try_for_each(async |_| Ok(()))).await
    }

    /// Deletes the temporary files of interrupted uploads that started before `before`. Applies only to local
    /// directories. A bucket needs a lifecycle rule instead.
    pub(super) fn delete_parts(&self, life: &str, before: Timestamp) -> Result<(), FileError> {
        if self.base != DISK {
            return Ok(());
        }
        let names = files::names(self.named(life).as_ref())?;
        let places = names.iter().filter_map(|name| Place::of_folder(&format!("{life}/{name}")));
        for place in places.filter(|place| place.time < before) {
            for key in [place.snapshot(), place.manifest()] {
                files::remove(self.staged(&key).as_ref())?;
            }
            // This fails, as intended, if the directory is not empty.
            let _ = fs::remove_dir(self.address(&place));
        }
        Ok(())
    }

    /// Returns the temporary path at which `object_store` writes a local object. It neither lists nor deletes
    /// such files.
    fn staged(&self, key: &str) -> String {
        format!("{}#1", self.named(key))
    }

    /// Returns the size of the object that the store's URL itself names, if there is such an object.
    pub(super) async fn object_size(&self) -> Option<u64> {
        let found = self.bounded("reading", self.prefix(), self.inner.head(&self.prefix)).await;
        found.ok().map(|object| object.size).filter(|size| *size > 0)
    }

    pub(super) async fn put_segment(&self, name: &SegmentName, segment: &Stored) -> Result<(), StoreError> {
        self.create_dir(&SegmentName::folder(&name.life))?;
        self.put(&name.key(), segment.write()).await
    }

    pub(super) async fn put_mark(&self, life: &str, mark: Mark) -> Result<(), StoreError> {
        self.create_dir(&SegmentName::folder(life))?;
        self.put(&mark.key(life), Vec::new()).await
    }

    pub(super) async fn stored_segment(&self, name: &SegmentName) -> Result<Stored, StoreError> {
        let key = name.key();
        let damaged = |why| StoreError::Damaged { place: self.named(&key), why };
        let bytes = self.read(&key).await?.ok_or_else(|| damaged("it does not exist any more".to_owned()))?;
        Stored::read(&bytes).map_err(damaged)
    }

    /// Reads the next segment of a replay. `known` holds the digests of the backup or of the segment before.
    pub(super) async fn next_segment(
        &self,
        name: &SegmentName,
        known: &mut Digests,
    ) -> Result<Segment, StoreError> {
        let Stored { segment, digests } = self.stored_segment(name).await?;
        if let Some(revision) = first_difference(known, &digests) {
            let why = format!(
                "it belongs to another history, which differs at revision {revision}, so two copies of the cluster \
                 wrote to this timeline; choose an earlier point with --at"
            );
            return Err(StoreError::Damaged { place: self.named(&name.key()), why });
        }
        *known = digests;
        Ok(segment)
    }

    /// Creates a directory if the store is local. Object stores have no directories.
    fn create_dir(&self, dir: &str) -> Result<(), StoreError> {
        if self.base != DISK {
            return Ok(());
        }
        let path = self.named(dir);
        let missing: Vec<_> = File::new(&path).ancestors().take_while(|dir| !dir.exists()).collect();
        // Restrict access, because backups contain all of a cluster's keys and its users' password hashes.
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&path);
        missing.into_iter().rev().for_each(owner::inherit);
        created.map_err(|error| self.failed("creating", dir, error.to_string()))
    }

    /// Starts the upload of a snapshot of `size` bytes.
    ///
    /// # Errors
    /// Returns an error if the store rejects the upload.
    pub(super) async fn write(&self, place: &Place, size: u64) -> Result<Upload<'_>, StoreError> {
        let key = place.snapshot();
        self.create_dir(&place.folder)?;
        let path = path(&key);
        let upload = self.bounded("writing", &key, self.inner.put_multipart(&path)).await?;
        let part = PART.max(size.div_ceil(PARTS));
        let parts = WriteMultipart::new_with_chunk_size(upload, usize::try_from(part).unwrap_or(usize::MAX));
        Ok(Upload { store: self, key, parts, unflushed: 0 })
    }

    /// Downloads a backup's snapshot into a file that only its owner can read, and checks it against the
    /// manifest.
    ///
    /// # Errors
    /// Returns an error if the snapshot cannot be downloaded or written, or is damaged.
    pub async fn fetch(
        &self,
        place: &Place,
        manifest: &Manifest,
        file: &File,
        on_progress: OnProgress<'_>,
    ) -> Result<(), StoreError> {
        let key = place.snapshot();
        if self.download(&key, manifest.size, file, on_progress).await? != manifest.sha256 {
            let why = "its SHA-256 does not match the manifest".to_owned();
            return Err(StoreError::Damaged { place: self.named(&key), why });
        }
        Ok(())
    }

    /// Downloads a snapshot, checks its size and trailing checksum, and returns the SHA-256 of the whole
    /// file.
    pub(super) async fn download(
        &self,
        key: &str,
        size: u64,
        file: &File,
        on_progress: OnProgress<'_>,
    ) -> Result<String, StoreError> {
        let write_error = |error| FileError::io("writing", file, error);
        let damaged = |why| Err(StoreError::Damaged { place: self.named(key), why });
        let path = path(key);
        let found = self.bounded("reading", key, self.inner.head(&path)).await?.size;
        if found != size {
            return damaged(format!("it has {found} bytes instead of {size}"));
        }
        let mut written = snapshot::private(file).map_err(write_error)?;
        let mut sum = Sum::default();
        let mut done = 0;
        let length = if self.base == DISK { DISK_RANGE } else { RANGE };
        while done < size {
            on_progress("fetching", done, size);
            let range = done..size.min(done + length);
            let part = self.bounded("reading", key, self.inner.get_range(&path, range.clone())).await?;
            io::Write::write_all(&mut written, &part).map_err(write_error)?;
            if range.end.is_multiple_of(STEP) {
                flush(file).await.map_err(write_error)?;
            }
            // Hash in small chunks, because `Sum` copies its input.
            part.chunks(64 * 1024).for_each(|piece| sum.add(piece));
            done = range.end;
        }
        if !sum.fits() {
            return damaged("the trailing SHA-256 checksum does not match".to_owned());
        }
        Ok(sum.of_all())
    }

    async fn bounded<T>(
        &self,
        doing: &'static str,
        key: &str,
        work: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, StoreError> {
        match tokio::time::timeout(REQUEST_TIMEOUT, work).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(error)) => Err(self.failed(doing, key, reason(&error))),
            Err(_) => {
                Err(self.failed(doing, key, format!("timed out after {} s", REQUEST_TIMEOUT.as_secs())))
            }
        }
    }

    fn failed(&self, doing: &'static str, key: &str, why: String) -> StoreError {
        StoreError::Failed { doing, place: self.named(key), why }
    }

    /// Returns the URL or path of a key.
    pub(super) fn named(&self, key: &str) -> String {
        format!("{}{key}", self.base)
    }
}

/// An upload in progress. The object becomes visible only after [`Upload::finish`].
pub(super) struct Upload<'s> {
    store: &'s Store,
    key: String,
    parts: WriteMultipart,
    /// The number of bytes written since the last flush, for a local store.
    unflushed: u64,
}

impl Upload<'_> {
    /// Appends bytes. Waits while [`UPLOADS`] parts are in flight, which bounds the memory use.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let free = self.parts.wait_for_capacity(UPLOADS);
        self.store.bounded("writing", &self.key, free).await?;
        self.parts.write(bytes);
        self.unflushed += bytes.len() as u64;
        if self.store.base == DISK && self.unflushed >= STEP {
            self.unflushed = 0;
            // Ignore errors here, because `finish` reports a disk failure.
            let _ = flush(self.store.staged(&self.key).as_ref()).await;
        }
        Ok(())
    }

    pub(super) async fn finish(self) -> Result<(), StoreError> {
        self.store.bounded("writing", &self.key, self.parts.finish()).await?;
        self.store.inherit_owner(&self.key);
        Ok(())
    }

    /// Aborts the upload and deletes its parts, on a best-effort basis.
    pub(super) async fn abort(self) {
        // Ignore a failure. The bucket's lifecycle rule, or retention for a local store, deletes the parts
        // later.
        let _ = self.store.bounded("writing", &self.key, self.parts.abort()).await;
    }
}

/// Converts a key that is already encoded into an `object_store` path, without encoding it again.
fn path(key: &str) -> Path {
    Path::parse(key).unwrap_or_else(|_| Path::from(key))
}
