//! Finds and loads timelines. Only directories are listed, so the cost does not depend on the length of the log.

use std::{collections::BTreeSet, fs, io::ErrorKind};

use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use object_store::ObjectStoreExt;
use percent_encoding::percent_decode_str;
use quorate_plan::ClusterId;

use super::{DISK, MAX_METADATA, READS, Store, StoreError, path};
use crate::{
    format::layout::{BackupLocation, Owner, drill_key, header_key, owner_directory},
    schedule::is_future,
    timeline::{Header, Refusal, Timeline, TimelineId},
};

/// How many directories may lie between the URL of a store and a timeline.
const MAX_DEPTH: usize = 12;

impl Store {
    /// Lists all backups under the store's URL, sorted by cluster and then oldest first.
    ///
    /// # Errors
    /// Returns an error if the store cannot be listed.
    pub async fn list(&self) -> Result<Vec<BackupLocation>, StoreError> {
        let complete = stream::iter(self.discover().await?).map(async |location| {
            let is_complete = self.size(&location.manifest()).await?.is_some();
            Ok::<_, StoreError>(is_complete.then_some(location))
        });
        complete
            .buffered(READS)
            .try_filter_map(async |location| Ok(location))
            .try_collect()
            .await
    }

    /// Returns the backup directories at any depth under the store's URL, including those of unfinished uploads,
    /// sorted by cluster and then oldest first.
    pub(crate) async fn discover(&self) -> Result<Vec<BackupLocation>, StoreError> {
        if let Some(location) = BackupLocation::from_dir(self.prefix()) {
            return Ok(vec![location]);
        }

        let mut locations = Vec::new();
        let mut pending = vec![(self.prefix().to_owned(), 0)];
        while let Some((dir, depth)) = pending.pop() {
            let children = match self.directories(&dir).await {
                Ok(children) => children,
                Err(_) if depth > 0 && self.is_reserved(&dir) => continue,
                Err(error) => return Err(error),
            };

            let backups: Vec<_> =
                children.iter().filter_map(|child| BackupLocation::from_dir(child)).collect();
            if backups.is_empty() && depth < MAX_DEPTH {
                pending.extend(children.into_iter().map(|child| (child, depth + 1)));
            }
            locations.extend(backups);
        }

        locations.sort_by(|a, b| (&a.owner, a.time).cmp(&(&b.owner, b.time)));
        Ok(locations)
    }

    /// Returns whether a directory belongs to the file system, such as `lost+found` or the `#recycle` of a NAS, and is
    /// closed to this user. Any other unreadable directory may hold backups.
    fn is_reserved(&self, dir: &str) -> bool {
        let name = percent_decode_str(dir.rsplit('/').next().unwrap_or(dir)).decode_utf8_lossy();
        let has_reserved_name = name == "lost+found" || name.starts_with(['.', '#', '@']);

        self.base == DISK
            && has_reserved_name
            && fs::read_dir(self.url_for(dir)).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    }

    /// Returns the directories of a cluster's timelines, as new backups would be written. Whatever writes or deletes goes
    /// by these, and so never meets a copy elsewhere in the store.
    pub(crate) async fn timelines_of(&self, owner: &Owner) -> Result<Vec<(TimelineId, String)>, StoreError> {
        let mut timelines = Vec::new();
        for timeline in self.timeline_directories(owner).await? {
            if self.has_objects(&timeline.1).await? {
                timelines.push(timeline);
            }
        }
        Ok(timelines)
    }

    /// Returns whether the store has a timeline of the cluster with this ID.
    ///
    /// # Errors
    /// Returns an error if the store cannot be listed.
    pub async fn has_cluster(&self, owner: &Owner, cluster_id: ClusterId) -> Result<bool, StoreError> {
        Ok(self
            .timelines_of(owner)
            .await?
            .iter()
            .any(|(id, _)| id.cluster_id == cluster_id))
    }

    /// Like [`Self::timelines_of`], with the directories that have no file in them.
    pub(crate) async fn timeline_directories(
        &self,
        owner: &Owner,
    ) -> Result<Vec<(TimelineId, String)>, StoreError> {
        Ok(with_ids(self.directories(&owner_directory(self.prefix(), owner)).await?))
    }

    /// An object store has no empty directories.
    async fn has_objects(&self, directory: &str) -> Result<bool, StoreError> {
        if self.base != DISK || self.size(&header_key(directory)).await?.is_some() {
            return Ok(true);
        }
        let mut objects = self.inner.list(Some(&path(directory)));
        Ok(self
            .with_deadline(super::LISTING, directory, objects.try_next())
            .await?
            .is_some())
    }

    /// Returns the directories of the timelines that these backups are in.
    pub(crate) fn timelines_around<'p>(
        locations: impl Iterator<Item = &'p BackupLocation>,
    ) -> Vec<(TimelineId, String)> {
        let directories: BTreeSet<_> = locations.map(|location| location.timeline_dir().to_owned()).collect();
        with_ids(directories)
    }

    /// Like [`Self::timelines_around`], and adds the timelines without a backup that are under the store's URL. Refuses
    /// a timeline that is in several places, because either may be the outdated copy.
    pub(crate) async fn timelines_beside(
        &self,
        locations: &[BackupLocation],
    ) -> Result<Result<Vec<(TimelineId, String)>, Refusal>, StoreError> {
        let mut directories: BTreeSet<_> =
            locations.iter().map(|location| location.timeline_dir().to_owned()).collect();
        let parents: BTreeSet<_> = directories
            .iter()
            .filter_map(|dir| dir.rsplit_once('/'))
            .map(|(parent, _)| parent.to_owned())
            .filter(|parent| parent.starts_with(self.prefix()))
            .collect();

        for parent in parents {
            directories.extend(self.directories(&parent).await?);
        }

        let timelines = with_ids(directories);
        for copies in timelines.chunk_by(|(left, _), (right, _)| left == right) {
            if let [(id, _), _, ..] = copies {
                let parents = copies.iter().filter_map(|(_, dir)| dir.rsplit_once('/'));
                let places = parents.map(|(parent, _)| self.url_for(parent)).collect();
                return Ok(Err(Refusal::Copies(*id, places)));
            }
        }

        Ok(Ok(timelines))
    }

    /// Loads a timeline's header and its newest backups, until `usable` of them can be restored.
    pub(crate) async fn timeline(
        &self,
        (id, directory): (TimelineId, String),
        usable: usize,
    ) -> Result<Timeline, StoreError> {
        let header = self.header(&directory).await?;
        let mut timeline = Timeline { loaded: Timestamp::now(), ..Timeline::new(id, directory, header) };
        if usable > 0 {
            self.load_backups(&mut timeline, usable).await?;
        }

        // Each manifest has a copy of the header.
        if timeline.header.is_none() {
            timeline.header = timeline.backups.iter().rev().find_map(|backup| backup.header.clone());
            timeline.declaration = timeline.header.as_ref().and_then(|header| header.declaration.clone());
        }
        if self.size(&drill_key(&timeline.directory)).await?.is_some() {
            timeline.set_aside();
        }

        timeline.sort_backups();
        Ok(timeline)
    }

    /// Loads a timeline's header, its newest usable backup, and the change log from there.
    pub(crate) async fn timeline_end(&self, directory: (TimelineId, String)) -> Result<Timeline, StoreError> {
        let mut timeline = self.timeline(directory, 1).await?;
        let base = timeline.base_point(None);
        self.load_log(&mut timeline, base, None).await?;
        Ok(timeline)
    }

    async fn load_backups(&self, timeline: &mut Timeline, usable: usize) -> Result<(), StoreError> {
        let children = self.directories(&timeline.directory).await?;
        let mut locations: Vec<_> =
            children.iter().filter_map(|child| BackupLocation::from_dir(child)).collect();
        locations.sort_by_key(|location| std::cmp::Reverse(location.time));

        let read = async |location: BackupLocation| {
            Ok::<_, StoreError>((self.backup(location.clone()).await?, location))
        };
        let reads = Vec::from_iter(locations.into_iter().map(read));
        let mut backups = stream::iter(reads).buffered(READS.min(usable));

        let mut remaining = usable;
        while remaining > 0
            && let Some((backup, location)) = backups.try_next().await?
        {
            let Some(backup) = backup else {
                timeline.unfinished.push(location);
                continue;
            };

            // A backup whose time is still to come may be older than those that follow here.
            if backup.usable().is_some() && !is_future(location.time, timeline.loaded) {
                remaining -= 1;
            }
            timeline.backups.push(backup);
        }

        Ok(())
    }

    /// Reads `timeline.json`. A damaged or archived header counts as missing, so its timeline supersedes no other.
    async fn header(&self, directory: &str) -> Result<Option<Header>, StoreError> {
        match self.read(&header_key(directory), MAX_METADATA).await {
            Err(error) if error.is_unusable_object() => Ok(None),
            read => Ok(read?.and_then(|bytes| serde_json::from_slice(&bytes).ok())),
        }
    }

    /// Writes the header of a new timeline, unless a concurrent backup has done so.
    pub(crate) async fn begin_timeline(&self, directory: &str, header: &Header) -> Result<(), StoreError> {
        if self.header(directory).await?.is_some() {
            return Ok(());
        }

        self.create_dir(directory).await?;
        self.put_json(&header_key(directory), header).await
    }

    /// Returns the keys of the directories immediately below `dir`.
    async fn directories(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        let listed = self
            .with_deadline(super::LISTING, dir, self.inner.list_with_delimiter(Some(&path(dir))))
            .await?;
        if listed.common_prefixes.is_empty() {
            self.check_mounted(dir).await?;
        }

        Ok(listed.common_prefixes.iter().map(ToString::to_string).collect())
    }

    /// Returns the size of an object, or `None` if it does not exist.
    pub(crate) async fn size(&self, key: &str) -> Result<Option<u64>, StoreError> {
        let path = path(key);
        self.optional(key, async { Ok(self.inner.head(&path).await?.size) }).await
    }
}

fn with_ids(directories: impl IntoIterator<Item = String>) -> Vec<(TimelineId, String)> {
    let mut timelines: Vec<(TimelineId, String)> = directories
        .into_iter()
        .filter_map(|dir| {
            let id = dir.rsplit('/').next()?.parse().ok()?;
            Some((id, dir))
        })
        .collect();

    timelines.sort();
    timelines
}
