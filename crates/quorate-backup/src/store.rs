//! Where backups are kept: an object store or a folder, named by a URL.

use std::{
    collections::BTreeSet, error::Error, fs, io, os::unix::fs::DirBuilderExt, path::Path as File, sync::Arc,
    time::Duration,
};

use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use object_store::{
    BackoffConfig, ObjectStore, ObjectStoreExt, PutMode, PutOptions, RetryConfig, WriteMultipart,
    aws::AmazonS3Builder, azure::MicrosoftAzureBuilder, gcp::GoogleCloudStorageBuilder,
    local::LocalFileSystem, path::Path,
};
use quorate_etcd::snapshot::{self, Sum};
use quorate_util::files::{self, FileError};

use super::{
    OnProgress,
    connector::Connector,
    flush::{STEP, flush},
    layout::{FORMAT, Manifest, Place},
    log::{Segment, SegmentName},
};

/// The smallest part that S3 takes, and how many it takes of one object.
const PART: u64 = 5 * 1024 * 1024;
const PARTS: u64 = 10_000;
/// How many parts are on their way while the next one is filled.
const UPLOADS: usize = 2;
/// How much is fetched at once: each of these is tried again by itself, so a large snapshot may take as long as it takes.
const RANGE: u64 = 8 * 1024 * 1024;
/// The same from a disk. Whichever thread is free reads it, and the allocator keeps that much for each of them.
const DISK_RANGE: u64 = 512 * 1024;
/// How many manifests are read at once.
const READS: usize = 16;
/// After this time without an end, a single request with all its retries is given up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// What stands before the keys of a store that is a folder.
const DISK: &str = "/";

/// Why a store does not do what it should.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// It is not clear which store is meant.
    #[error(
        "{0:?} names no store: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or a folder"
    )]
    Unknown(String),
    /// Its settings can't be used.
    #[error("{url} can't be used: {why}")]
    Settings {
        /// The URL.
        url: String,
        /// What is wrong.
        why: String,
    },
    /// It refused, or did not answer.
    #[error("{doing} {place} failed: {why}")]
    Failed {
        /// `writing`, `reading`, `listing` or `deleting`.
        doing: &'static str,
        /// What it is about.
        place: String,
        /// What the store said, and what helps.
        why: String,
    },
    /// What it has is not what was put there.
    #[error("{place} is damaged: {why}; take another backup")]
    Damaged {
        /// What.
        place: String,
        /// How that shows.
        why: String,
    },
    /// A file on this machine can't be written or deleted.
    #[error(transparent)]
    File(#[from] FileError),
}

/// A store.
#[derive(Debug, Clone)]
pub struct Store {
    inner: Arc<dyn ObjectStore>,
    prefix: Path,
    /// What stands before a key to make it a place that people know.
    base: String,
}

/// The environment, as settings of a store: `AWS_ENDPOINT`, `AZURE_STORAGE_ACCOUNT_NAME`, `GOOGLE_APPLICATION_CREDENTIALS` and
/// all other names that `object_store` knows.
pub fn environment() -> Vec<(String, String)> {
    let texts = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(texts).collect()
}

impl Store {
    /// Opens a store; nothing is asked yet. Each kind of store takes its own from the settings.
    ///
    /// # Errors
    /// When the URL names none, or the settings can't be used.
    pub fn open(url: &str, settings: &[(String, String)]) -> Result<Self, StoreError> {
        let unusable = |why: String| StoreError::Settings { url: url.to_owned(), why };
        let (scheme, rest) = match url.split_once("://") {
            Some((scheme, rest)) => (scheme, rest),
            None if url.is_empty() => return Err(StoreError::Unknown(url.to_owned())),
            None => ("file", url),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if scheme != "file" && bucket.contains(':') {
            // Without the URL, which may have a password.
            let why = "keys and endpoints are settings, such as AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT, and no part of it".into();
            return Err(StoreError::Settings { url: "the URL".into(), why });
        }
        // object_store's builders are alike and have no trait in common.
        macro_rules! build {
            ($builder:ty, $prefix:literal) => {{
                let mut builder = <$builder>::new().with_url(url);
                for (name, value) in settings.iter().filter(|(name, _)| name.starts_with($prefix)) {
                    if let Ok(key) = name.to_ascii_lowercase().parse() {
                        builder = builder.with_config(key, value);
                    }
                }
                let built = builder.with_http_connector(Connector).with_retry(retries()).build();
                Arc::new(built.map_err(|error| unusable(reason(&error)))?) as Arc<dyn ObjectStore>
            }};
        }
        let inner = match scheme {
            "file" => return Self::folder(File::new(rest)).map_err(|error| unusable(error.to_string())),
            "s3" | "s3a" => build!(AmazonS3Builder, "AWS_"),
            "gs" => build!(GoogleCloudStorageBuilder, "GOOGLE_"),
            "az" | "azure" | "abfs" | "abfss" => build!(MicrosoftAzureBuilder, "AZURE_"),
            _ => return Err(StoreError::Unknown(url.to_owned())),
        };
        let prefix = Path::parse(prefix).map_err(|error| unusable(error.to_string()))?;
        Ok(Self { inner, prefix, base: format!("{scheme}://{bucket}/") })
    }

    /// Keys of a folder are whole paths, so that a place is known by them wherever the folder of the URL begins.
    fn folder(folder: &File) -> io::Result<Self> {
        let whole = std::path::absolute(folder)?;
        // No key may have `..` in it, and the folder need not be there yet.
        let resolved = |known: &File| Some(known.canonicalize().ok()?.join(whole.strip_prefix(known).ok()?));
        let whole = whole.ancestors().find_map(resolved).unwrap_or(whole.clone());
        let prefix = Path::from_absolute_path(&whole).map_err(io::Error::other)?;
        let inner = Arc::new(LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true));
        Ok(Self { inner, prefix, base: DISK.to_owned() })
    }

    /// What stands before the keys of new backups.
    pub fn prefix(&self) -> &str {
        self.prefix.as_ref()
    }

    /// The place of a backup as people know it.
    pub fn address(&self, place: &Place) -> String {
        format!("{}{}", self.base, place.folder)
    }

    /// All backups below the URL, the oldest first.
    ///
    /// # Errors
    /// When the store can't be listed.
    pub async fn list(&self) -> Result<Vec<Place>, StoreError> {
        self.list_below(self.prefix()).await
    }

    /// Those below a folder.
    pub(super) async fn list_below(&self, folder: &str) -> Result<Vec<Place>, StoreError> {
        let path = path(folder);
        let keys = self.inner.list(Some(&path)).map_ok(|object| object.location.to_string());
        let places = keys.try_filter_map(async |key| Ok(Place::of(&key)));
        let mut places: Vec<_> = self.bounded("listing", folder, places.try_collect()).await?;
        places.sort_by(|one, other| (&one.owner, one.time).cmp(&(&other.owner, other.time)));
        Ok(places)
    }

    /// What is known of a backup.
    ///
    /// # Errors
    /// When the manifest can't be read, or is of a later format.
    pub async fn manifest(&self, place: &Place) -> Result<Manifest, StoreError> {
        let key = place.manifest();
        let path = path(&key);
        let read = async { self.inner.get(&path).await?.bytes().await };
        let bytes = self.bounded("reading", &key, read).await?;
        let damaged = |why| StoreError::Damaged { place: self.named(&key), why };
        let value: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
        match value.get("format").and_then(serde_json::Value::as_u64) {
            Some(format) if format > u64::from(FORMAT) => {
                Err(damaged(format!("it has format {format}, which a later Quorate reads")))
            }
            _ => serde_json::from_value(value).map_err(|error| damaged(error.to_string())),
        }
    }

    /// The manifests of these backups, in their order.
    pub async fn manifests(&self, places: &[Place]) -> Vec<Result<Manifest, StoreError>> {
        futures::stream::iter(places).map(|place| self.manifest(place)).buffered(READS).collect().await
    }

    /// Writes a manifest: with it a backup is there. One that is there already is replaced only by what is known since.
    ///
    /// # Errors
    /// When the store refuses, or has another backup of this very moment.
    pub async fn publish(&self, place: &Place, manifest: &Manifest) -> Result<(), StoreError> {
        let key = place.manifest();
        let damaged =
            |error: serde_json::Error| StoreError::Damaged { place: key.clone(), why: error.to_string() };
        let text = serde_json::to_vec_pretty(manifest).map_err(damaged)?;
        let mode =
            if manifest.verified.is_some() || manifest.bad { PutMode::Overwrite } else { PutMode::Create };
        let options = PutOptions { mode, ..PutOptions::default() };
        let path = path(&key);
        let written = self.inner.put_opts(&path, text.into(), options);
        self.bounded("writing", &key, written).await.map(drop)
    }

    /// The keys of all objects below a folder.
    pub(super) async fn keys(&self, folder: &str) -> Result<BTreeSet<String>, StoreError> {
        let keys = self.inner.list(Some(&path(folder))).map_ok(|object| object.location.to_string());
        self.bounded("listing", folder, keys.try_collect()).await
    }

    /// Deletes objects below a folder, in any order.
    pub(super) async fn delete(&self, folder: &str, keys: &[String]) -> Result<(), StoreError> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(path(key))).collect();
        let deleted = self.inner.delete_stream(futures::stream::iter(paths).boxed());
        self.bounded("deleting", folder, deleted.try_for_each(async |_| Ok(()))).await
    }

    /// Deletes what uploads left on a disk that were begun before a time and cut off. A bucket has its lifecycle rule for this.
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
            // It stays if anything else is in it.
            let _ = fs::remove_dir(self.address(&place));
        }
        Ok(())
    }

    /// Where `object_store` writes an object on a disk until it is whole. It neither lists nor deletes such a file.
    fn staged(&self, key: &str) -> String {
        format!("{}#1", self.named(key))
    }

    /// The size of the object that the URL itself names, if it names one.
    pub(super) async fn object_size(&self) -> Option<u64> {
        let found = self.bounded("reading", self.prefix(), self.inner.head(&self.prefix)).await;
        found.ok().map(|object| object.size).filter(|size| *size > 0)
    }

    /// The segments of a life of a cluster that have changes after a revision.
    pub(super) async fn log(&self, life: &str, after: i64) -> Result<Vec<SegmentName>, StoreError> {
        let folder = SegmentName::folder(life);
        let (below, offset) = (path(&folder), path(&SegmentName::offset(life, after)));
        let keys = self.inner.list_with_offset(Some(&below), &offset);
        let names = keys.try_filter_map(async |object| Ok(SegmentName::of(object.location.as_ref())));
        self.bounded("listing", &folder, names.try_collect()).await
    }

    /// Adds a segment to a log, whole or not at all.
    pub(super) async fn keep(&self, name: &SegmentName, segment: &Segment) -> Result<(), StoreError> {
        let key = name.key();
        self.make(&SegmentName::folder(&name.life))?;
        let path = path(&key);
        self.bounded("writing", &key, self.inner.put(&path, segment.write().into())).await.map(drop)
    }

    /// Reads a segment.
    pub(super) async fn segment(&self, name: &SegmentName) -> Result<Segment, StoreError> {
        let key = name.key();
        let path = path(&key);
        let read = async { self.inner.get(&path).await?.bytes().await };
        let bytes = self.bounded("reading", &key, read).await?;
        Segment::read(&bytes).map_err(|why| StoreError::Damaged { place: self.named(&key), why })
    }

    /// Makes a folder on a disk. Other stores have none.
    fn make(&self, folder: &str) -> Result<(), StoreError> {
        if self.base != DISK {
            return Ok(());
        }
        // They get all keys of a cluster, with the passwords of its users.
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(format!("/{folder}"));
        made.map_err(|error| self.failed("creating", folder, error.to_string()))
    }

    /// Begins to write the data of a backup, whose size is known.
    ///
    /// # Errors
    /// When the store refuses.
    pub(super) async fn write(&self, place: &Place, size: u64) -> Result<Upload<'_>, StoreError> {
        let key = place.snapshot();
        self.make(&place.folder)?;
        let path = path(&key);
        let begun = self.bounded("writing", &key, self.inner.put_multipart(&path)).await?;
        let part = PART.max(size.div_ceil(PARTS));
        let parts = WriteMultipart::new_with_chunk_size(begun, usize::try_from(part).unwrap_or(usize::MAX));
        Ok(Upload { store: self, key, parts, unflushed: 0 })
    }

    /// Fetches the data of a backup into a file that only its owner may read, and makes sure that it is what was put there.
    ///
    /// # Errors
    /// When it can't be fetched or written, or is damaged.
    pub async fn fetch(
        &self,
        place: &Place,
        manifest: &Manifest,
        file: &File,
        on_progress: OnProgress<'_>,
    ) -> Result<(), StoreError> {
        let key = place.snapshot();
        if self.download(&key, manifest.size, file, on_progress).await? != manifest.sha256 {
            let why = "its SHA-256 is not the one in the manifest".to_owned();
            return Err(StoreError::Damaged { place: self.named(&key), why });
        }
        Ok(())
    }

    /// Fetches any snapshot, makes sure that it is whole, and gives its SHA-256.
    pub(super) async fn download(
        &self,
        key: &str,
        size: u64,
        file: &File,
        on_progress: OnProgress<'_>,
    ) -> Result<String, StoreError> {
        let kept = |error| FileError::io("writing", file, error);
        let damaged = |why| Err(StoreError::Damaged { place: self.named(key), why });
        let path = path(key);
        let found = self.bounded("reading", key, self.inner.head(&path)).await?.size;
        if found != size {
            return damaged(format!("it has {found} bytes instead of {size}"));
        }
        let mut written = snapshot::private(file).map_err(kept)?;
        let mut sum = Sum::default();
        let mut done = 0;
        let length = if self.base == DISK { DISK_RANGE } else { RANGE };
        while done < size {
            on_progress("fetching", done, size);
            let range = done..size.min(done + length);
            let part = self.bounded("reading", key, self.inner.get_range(&path, range.clone())).await?;
            io::Write::write_all(&mut written, &part).map_err(kept)?;
            if range.end.is_multiple_of(STEP) {
                flush(file).await.map_err(kept)?;
            }
            // In pieces, since it copies what it is given.
            part.chunks(64 * 1024).for_each(|piece| sum.add(piece));
            done = range.end;
        }
        if !sum.fits() {
            return damaged("its last bytes are not the SHA-256 of the rest".to_owned());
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
            Err(_) => Err(self.failed(doing, key, format!("no end within {} s", REQUEST_TIMEOUT.as_secs()))),
        }
    }

    fn failed(&self, doing: &'static str, key: &str, why: String) -> StoreError {
        StoreError::Failed { doing, place: self.named(key), why }
    }

    /// A key as people know it.
    pub(super) fn named(&self, key: &str) -> String {
        format!("{}{key}", self.base)
    }
}

/// Data on its way into a store. It is there only after [`Upload::finish`].
pub(super) struct Upload<'s> {
    store: &'s Store,
    key: String,
    parts: WriteMultipart,
    /// How many bytes came since a store on a disk was flushed.
    unflushed: u64,
}

impl Upload<'_> {
    /// Takes what comes next; waits while as many parts are on their way as may be in memory.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let free = self.parts.wait_for_capacity(UPLOADS);
        self.store.bounded("writing", &self.key, free).await?;
        self.parts.write(bytes);
        self.unflushed += bytes.len() as u64;
        if self.store.base == DISK && self.unflushed >= STEP {
            self.unflushed = 0;
            // `finish` tells what is wrong with the disk.
            let _ = flush(self.store.staged(&self.key).as_ref()).await;
        }
        Ok(())
    }

    pub(super) async fn finish(self) -> Result<(), StoreError> {
        self.store.bounded("writing", &self.key, self.parts.finish()).await.map(drop)
    }

    /// Leaves nothing behind, if the store can.
    pub(super) async fn abort(self) {
        // That it can't is no second error: a store deletes what was never finished by a rule of its own.
        let _ = self.store.bounded("writing", &self.key, self.parts.abort()).await;
    }
}

/// Less patient than the library by itself, which goes on for three minutes with a port where nobody listens.
fn retries() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(5), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: 6, retry_timeout: Duration::from_secs(120) }
}

/// What a store said, without the shell of the library, and what helps.
fn reason(error: &object_store::Error) -> String {
    use object_store::Error as E;
    let mut last: &dyn Error = error;
    while let Some(source) = last.source() {
        last = source;
    }
    let said = last.to_string();
    // Stores answer in XML, whose other parts are for programs.
    let part = |name: &str| {
        let (_, rest) = said.split_once(&format!("<{name}>"))?;
        rest.split_once(&format!("</{name}>")).map(|(text, _)| text.trim())
    };
    let words = match (part("Code"), part("Message")) {
        (Some(code), Some(message)) => format!("{message} ({code})"),
        _ => said.clone(),
    };
    let hint = match error {
        E::PermissionDenied { .. } | E::Unauthenticated { .. } => {
            "; the store refuses these keys, or they may not do this"
        }
        E::NotFound { .. } => "; make the bucket, container or folder first, or correct the URL",
        E::AlreadyExists { .. } => "; another backup was begun in the same moment",
        _ => "",
    };
    format!("{words}{hint}")
}

/// The library's own form of a key, which is one already.
fn path(key: &str) -> Path {
    Path::parse(key).unwrap_or_else(|_| Path::from(key))
}
