//! Finds snapshots outside the layout, which a user may mean by the URL of a store. An error never counts as absence,
//! because an optional restore would then start empty. Only a subdirectory that may not be listed is taken for that of
//! another cluster.

use std::{error::Error as _, io, iter, mem};

use futures::{StreamExt, TryStreamExt, stream};
use object_store::{Error, ListResult, ObjectMeta, ObjectStoreExt, list::PaginatedListOptions, path::Path};

use super::{LISTING, READS, Store, StoreError};
use crate::format::{layout::BackupLocation, timeline_id::TimelineId};

/// How many levels of directories are searched, which is enough for `YEAR/MONTH/DAY` and `DATA/member/snap`.
const MAX_DEPTH: usize = 3;
/// The level of `NAMESPACE/NAME`.
const CLUSTER_DEPTH: usize = 2;
/// The smallest page size of an etcd database.
const PAGE_SIZE: u64 = 4096;

impl Store {
    /// Returns the size of the object that the store's URL itself names, if there is such an object.
    pub(crate) async fn object_size(&self) -> Result<Option<u64>, StoreError> {
        let key = self.prefix();
        if key.is_empty() {
            return Ok(None);
        }

        let head = self.optional(key, async {
            match self.inner.head(&self.prefix).await {
                Err(denial @ Error::PermissionDenied { .. }) => Ok(Err(denial)),
                result => result.map(Ok),
            }
        });
        match head.await? {
            // An empty object stands for a directory.
            Some(Ok(object)) => Ok((object.size > 0).then_some(object.size)),
            // A policy that grants `PREFIX/*` denies the key `PREFIX`, whether or not it exists.
            Some(Err(denial)) if self.lists_object().await? => Err(self.failed(
                "reading",
                key,
                format!("the object exists, but may not be read: {}", super::reason(&denial)),
            )),
            Some(Err(_)) | None => Ok(None),
        }
    }

    /// Returns whether a listing shows the object that the store's URL names. Credentials that may list only below that
    /// URL are those of a store, and not of an object.
    async fn lists_object(&self) -> Result<bool, StoreError> {
        let Some(bucket) = &self.bucket else {
            return Ok(true);
        };

        // A key precedes all others that start with it.
        let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
        match self
            .with_deadline(LISTING, self.prefix(), bucket.list_paginated(Some(self.prefix()), options))
            .await
        {
            Ok(page) => Ok(page
                .result
                .objects
                .iter()
                .any(|object| object.location == self.prefix && object.size > 0)),
            Err(error) if error.is_listing_denied() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the URL of an object outside the layout that could be a snapshot.
    pub(crate) async fn loose_snapshot(&self) -> Result<Option<String>, StoreError> {
        let mut directories = vec![self.prefix.clone()];
        for depth in 0..=MAX_DEPTH {
            let listings = mem::take(&mut directories).into_iter().map(|dir| self.list_foreign(dir, depth));
            let mut listings = stream::iter(Vec::from_iter(listings)).buffered(READS);

            while let Some(listing) = listings.try_next().await? {
                let Some(ListResult { objects, common_prefixes, .. }) = listing else {
                    continue;
                };
                for ObjectMeta { location, size, .. } in objects {
                    if could_be_snapshot(location.filename().unwrap_or_default(), size) {
                        return Ok(Some(self.url_for(location.as_ref())));
                    }
                }
                directories.extend(common_prefixes.into_iter().filter(is_searched));
            }
        }
        Ok(None)
    }

    /// Lists a directory at this depth below the store's URL. Returns `None` for that of a cluster. In a shared store,
    /// those may also be closed to this cluster.
    async fn list_foreign(&self, dir: Path, depth: usize) -> Result<Option<ListResult>, StoreError> {
        let listing = async {
            match self.inner.list_with_delimiter(Some(&dir)).await {
                Err(error) if depth > 0 && is_unreadable(&error) => Ok(None),
                result => result.map(Some),
            }
        };
        let listing = match self.with_deadline(LISTING, dir.as_ref(), listing).await {
            Err(error) if depth > 0 && error.is_listing_denied() => None,
            result => result?,
        };

        let has_timelines = |listing: &ListResult| listing.common_prefixes.iter().any(is_timeline);
        if depth == CLUSTER_DEPTH && listing.as_ref().is_some_and(has_timelines) {
            return Ok(None);
        }
        Ok(listing)
    }
}

fn is_unreadable(error: &Error) -> bool {
    iter::successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::PermissionDenied)
}

/// A short name such as `10` is a valid ID too, but more likely a part of a date.
fn is_timeline(dir: &Path) -> bool {
    dir.filename()
        .is_some_and(|name| name.len() > 10 && name.parse::<TimelineId>().is_ok())
}

/// Hidden directories, such as `.snapshot` and `.zfs`, belong to the file system.
fn is_searched(dir: &Path) -> bool {
    let name = dir.filename().unwrap_or_default();
    !name.starts_with('.') && name != "lost+found" && BackupLocation::from_dir(dir.as_ref()).is_none()
}

/// Judges by the name, because a snapshot may be compressed, and by the size: a database consists of at least four
/// pages, and a snapshot adds a SHA-256.
fn could_be_snapshot(name: &str, size: u64) -> bool {
    let name = name.to_ascii_lowercase();
    let mut words = name.split(|letter: char| !letter.is_ascii_alphabetic());
    let has_name = words.any(|word| matches!(word, "db" | "snap" | "snapshot"));
    let has_size = size >= 4 * PAGE_SIZE && matches!(size % PAGE_SIZE, 0 | 32);
    size > 0 && !name.starts_with('.') && (has_name || has_size)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_snapshot_is_found_anywhere_outside_the_layout() {
        const SNAPSHOT: usize = 5 * 4096 + 32;
        for (path, size, is_found) in [
            ("snap.db", 1, true),
            ("db.snapshot", 1, true),
            ("etcd-snapshot-node1-1767225600", 1, true),
            ("2027-01-08/snap.db", 1, true),
            ("2027/10/10/etcd.db.gz", 1, true),
            ("old/member/snap/db", 1, true),
            ("nightly/backup", SNAPSHOT, true),
            ("README.txt", 100, false),
            (".quorate-trial-1", 0, false),
            ("lost+found/#12", SNAPSHOT, false),
            (".snapshot/hourly/snap.db", SNAPSHOT, false),
            ("prod/other/ac05d47dddba219b/2027-01-03T03-15-52.239Z/snapshot.db", SNAPSHOT, false),
            ("db/snapshot/ac05d47dddba219b-2/timeline.json", 100, false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, vec![0; size]).unwrap();

            let store = Store::open(dir.path().to_str().unwrap(), &[]).unwrap();
            assert_eq!(store.loose_snapshot().await.unwrap().is_some(), is_found, "{path}");
        }
    }
}
