//! The state of a backup that changes after it was taken: its hold, the result of an audit, and its storage tier.

use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;

use super::{DISK, READS, Store, StoreError, path};
use crate::{
    layout::BackupLocation,
    timeline::{Backup, BackupDetails, Hold, StoredTimeline},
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
        self.delete(&location.folder, &[location.hold()]).await
    }

    /// Records whether an audit has found damage in a backup or in the change log after it.
    ///
    /// # Errors
    /// Returns an error if the store cannot be changed.
    pub async fn record_audit(&self, location: &BackupLocation, failed: bool) -> Result<(), StoreError> {
        match failed {
            true => self.put(&location.failed_audit(), Vec::new()).await,
            false => self.delete(&location.folder, &[location.failed_audit()]).await,
        }
    }

    /// Adds the markers and the storage tier to the details of the `newest` backups of a timeline.
    pub(crate) async fn inspect(&self, stored: &mut StoredTimeline, newest: usize) -> Result<(), StoreError> {
        let StoredTimeline { timeline, details, .. } = stored;
        // Both collections are ordered by time.
        let backups = timeline.backups.iter_mut().zip(details.values_mut()).rev().take(newest);
        let inspections =
            Vec::from_iter(backups.map(|(backup, details)| self.inspect_backup(backup, details)));
        stream::iter(inspections).buffered(READS).try_collect().await
    }

    async fn inspect_backup(
        &self,
        backup: &mut Backup,
        details: &mut BackupDetails,
    ) -> Result<(), StoreError> {
        details.failed_audit = self.size(&backup.place.failed_audit()).await?.is_some();
        details.hold = match self.read(&backup.place.hold()).await {
            Err(error) if error.is_archived() => Some(Hold::default()),
            read => read?.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default()),
        };
        if self.base == DISK || backup.usable().is_none() {
            return Ok(());
        }
        // Only a read shows the tier. S3 archives no small objects by default, so the manifest may still be readable.
        let key = backup.place.encoded_snapshot(&backup.encoding);
        match self.optional(&key, self.inner.get_range(&path(&key), 0..1)).await {
            Err(error) if error.is_archived() => {
                (backup.manifest, details.archived) = (Err(error.to_string()), true)
            }
            read => drop(read?),
        }
        Ok(())
    }
}
