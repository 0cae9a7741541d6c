//! The state of stored data that changes after it was written: holds, known damage, the choice of a timeline, and the
//! storage tier.

use std::ops::RangeBounds;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;

use super::{DISK, READS, Store, StoreError, path};
use crate::{
    format::layout::{BackupLocation, DAMAGED, drill_key},
    timeline::{Backup, Hold, Timeline},
};

impl Store {
    /// Exempts a backup from retention.
    ///
    /// # Errors
    /// Returns an error if the write fails, or if retention has just deleted the backup.
    pub async fn hold(&self, location: &BackupLocation, hold: &Hold) -> Result<(), StoreError> {
        self.put_json(&location.hold(), hold).await?;

        if self.size(&location.manifest()).await?.is_none() {
            self.release(location).await?;
            return Err(self.failed("reading", &location.manifest(), "it does not exist".to_owned()));
        }

        Ok(())
    }

    /// Makes a backup that has a hold subject to retention again.
    ///
    /// # Errors
    /// Returns an error if the hold cannot be deleted.
    pub async fn release(&self, location: &BackupLocation) -> Result<(), StoreError> {
        self.delete(&location.dir, &[location.hold()]).await
    }

    /// Records whether an audit has found damage in a backup or in the change log after it.
    ///
    /// # Errors
    /// Returns an error if the store cannot be changed.
    pub(crate) async fn record_audit(
        &self,
        location: &BackupLocation,
        failed: bool,
    ) -> Result<(), StoreError> {
        self.set_marker(location.failed_audit(), failed).await
    }

    /// Records whether the snapshot or segment with this key is damaged.
    pub(crate) async fn record_damage(&self, key: &str, damaged: bool) -> Result<(), StoreError> {
        self.set_marker(format!("{key}{DAMAGED}"), damaged).await
    }

    /// Records whether the timeline in `directory` counts as a drill, whatever its header declares.
    pub(crate) async fn set_aside(&self, directory: &str, aside: bool) -> Result<(), StoreError> {
        self.set_marker(drill_key(directory), aside).await
    }

    async fn set_marker(&self, key: String, should_exist: bool) -> Result<(), StoreError> {
        let exists = self.size(&key).await?.is_some();
        if exists == should_exist {
            return Ok(());
        }

        if should_exist {
            self.put(&key, Vec::new()).await
        } else {
            self.delete(&key, std::slice::from_ref(&key)).await
        }
    }

    /// Adds the markers and the storage tier to the backups at these positions of a timeline.
    pub(crate) async fn inspect(
        &self,
        timeline: &mut Timeline,
        positions: impl RangeBounds<usize>,
    ) -> Result<(), StoreError> {
        let inspections: Vec<_> = timeline
            .backups
            .iter_mut()
            .enumerate()
            .filter(|(index, _)| positions.contains(index))
            .map(|(_, backup)| self.inspect_backup(backup))
            .collect();

        let damaged_keys: Vec<_> = stream::iter(inspections).buffered(READS).try_collect().await?;
        timeline.damaged.extend(damaged_keys.into_iter().flatten());
        Ok(())
    }

    /// Returns the key of the snapshot if damage was found in it.
    async fn inspect_backup(&self, backup: &mut Backup) -> Result<Option<String>, StoreError> {
        backup.failed_audit = self.size(&backup.location.failed_audit()).await?.is_some();
        let snapshot = backup.location.snapshot();
        let is_damaged = backup.failed_audit && self.size(&format!("{snapshot}{DAMAGED}")).await?.is_some();
        let damaged = is_damaged.then_some(snapshot);

        backup.hold = match self.read(&backup.location.hold(), super::MAX_METADATA).await {
            Err(error) if error.is_unusable_object() => Some(Hold::default()),
            read => read?.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default()),
        };

        if self.base == DISK || backup.usable().is_none() {
            return Ok(damaged);
        }

        // Only a read shows the tier. S3 archives no small objects by default, so the manifest may still be readable.
        let key = backup.location.encoded_snapshot(&backup.encoding);
        match self.optional(&key, self.inner.get_range(&path(&key), 0..1)).await {
            Ok(_) => {}
            Err(error) if error.is_archived() => {
                backup.damage = Some(error.to_string());
                backup.archived = true;
            }
            Err(error) => return Err(error),
        }

        Ok(damaged)
    }
}
