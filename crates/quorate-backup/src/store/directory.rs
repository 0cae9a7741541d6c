//! The file operations that only a store in a directory needs.
//!
//! They run on other threads. The directory may be on a hung network share, and the calling thread may also manage
//! members.

use std::{
    fs,
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::Path,
};

use jiff::Timestamp;
use object_store::ObjectStoreExt;
use quorate_util::files::{self, FileError};
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    DISK, LISTING, REQUEST_TIMEOUT, Store, StoreError, cloud::is_full, mounts, open::detached, owner, path,
};
use crate::format::layout::BackupLocation;

/// The file with the ID of a directory.
const ID_FILE: &str = ".quorate-store";

impl Store {
    /// Creates a directory if the store is local. Object stores have no directories.
    pub(super) async fn create_dir(&self, dir: &str) -> Result<(), StoreError> {
        let work = |store: &Self, dir: &str| {
            create(store.url_for(dir).as_ref()).map_err(|error| {
                if is_full(&error) {
                    store.full(dir, &error.to_string())
                } else {
                    store.failed("creating", dir, error.to_string())
                }
            })
        };
        self.on_disk("creating", dir, work).await
    }

    /// Fails if a directory is on a file system that is not mounted, where it would pass for empty.
    pub(super) async fn check_mounted(&self, dir: &str) -> Result<(), StoreError> {
        let check = |store: &Self, dir: &str| {
            require_mount(store.url_for(dir).as_ref())
                .map_err(|error| store.failed(LISTING, dir, error.to_string()))
        };
        self.on_disk(LISTING, dir, check).await
    }

    /// Returns when a file was written, which on a network share is the time of another machine. An object store needs
    /// no such comparison, because it rejects the requests of a machine whose clock is far off.
    pub(crate) async fn modified_at(&self, key: &str) -> Result<Option<Timestamp>, StoreError> {
        if self.base != DISK {
            return Ok(None);
        }

        let Some(object) = self.optional(key, self.inner.head(&path(key))).await? else {
            return Ok(None);
        };
        Ok(Timestamp::from_millisecond(object.last_modified.timestamp_millis()).ok())
    }

    /// Keeps a local store writable for a host's agent after root has taken a backup.
    pub(super) async fn inherit_owner(&self, key: &str) {
        let inherit = |store: &Self, key: &str| {
            owner::inherit(store.url_for(key).as_ref());
            Ok(())
        };
        // The object is intact even if this fails.
        let _ = self.on_disk("writing", key, inherit).await;
    }

    /// Deletes the temporary files of interrupted uploads that started before `before`. Applies only to local
    /// directories. A bucket needs a lifecycle rule instead.
    pub(crate) async fn delete_parts(&self, timeline_dir: &str, before: Timestamp) -> Result<(), StoreError> {
        self.on_disk("deleting", timeline_dir, move |store, timeline_dir| {
            Ok(store.remove_parts(timeline_dir, before)?)
        })
        .await
    }

    fn remove_parts(&self, timeline_dir: &str, before: Timestamp) -> Result<(), FileError> {
        let names = files::names(self.url_for(timeline_dir).as_ref())?;
        let locations = names
            .iter()
            .filter_map(|name| BackupLocation::from_dir(&format!("{timeline_dir}/{name}")));

        for location in locations.filter(|location| location.time < before) {
            for key in location.contents().chain([location.manifest()]) {
                files::remove(self.staging_path(&key).as_ref())?;
            }
            // This fails, as intended, if the directory is not empty.
            let _ = fs::remove_dir(self.address(&location));
        }

        Ok(())
    }

    /// Returns the temporary path at which `object_store` writes a local object. It neither lists nor deletes
    /// such files.
    pub(super) fn staging_path(&self, key: &str) -> String {
        format!("{}#1", self.url_for(key))
    }

    /// Runs `work` on another thread if the store is a directory.
    async fn on_disk(
        &self,
        action: &'static str,
        key: &str,
        work: impl FnOnce(&Self, &str) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), StoreError> {
        if self.base != DISK {
            return Ok(());
        }

        let store = self.clone();
        let owned_key = key.to_owned();
        match timeout(REQUEST_TIMEOUT, spawn_blocking(move || work(&store, &owned_key))).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => Err(self.failed(action, key, error.to_string())),
            Err(_) => Err(self.timed_out(action, key)),
        }
    }
}

/// Returns the random ID of a directory, which shows whether two machines share it. A directory without an ID gets `new`.
///
/// # Errors
/// Returns an error if the directory is missing, is not accessible or does not respond.
pub async fn directory_id(directory: &str, new: Option<String>) -> Result<Option<String>, StoreError> {
    detached(directory, move |directory| {
        let directory = Path::new(directory);
        let file = directory.join(ID_FILE);

        if let Some(id) = new
            && !files::exists(&file)?
        {
            // Of several hosts, only the first succeeds.
            let mut created = create(directory)
                .and_then(|()| fs::File::create_new(&file))
                .map_err(|error| FileError::io("creating", &file, error))?;
            if created.write_all(id.as_bytes()).is_err() {
                files::remove(&file)?;
            }
        }

        fs::metadata(directory).map_err(|error| FileError::io("reading", directory, error))?;
        Ok(files::read(&file)?.filter(|id| !id.is_empty()))
    })
    .await
}

fn require_mount(path: &Path) -> io::Result<()> {
    match mounts::unmounted_above(path) {
        Some(point) => Err(io::Error::other(format!("{} is not mounted; mount it", point.display()))),
        None => Ok(()),
    }
}

/// Creates a directory with its parents. Every write to a store begins with this.
fn create(path: &Path) -> io::Result<()> {
    require_mount(path)?;

    let missing: Vec<_> = path.ancestors().take_while(|dir| !dir.exists()).collect();
    // Restrict access, because backups contain all of a cluster's keys and its users' password hashes.
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    missing.into_iter().rev().for_each(owner::inherit);
    created
}
