//! Makes those checks of a restore's data that need neither etcd nor disk space, and take only seconds.

use jiff::Timestamp;
use quorate_plan::status::amount;

use super::{find::FoundBackup, origin::choose_again, salvage::check_briefly};
use crate::{
    Origin, RestoreError, backlog,
    format::layout::Manifest,
    log::Digests,
    restore::check_quota,
    store::{Store, StoreError},
};

/// The most bytes that are read of a snapshot, and of the change log.
const MAX_BYTES: u64 = 64 << 20;
/// The most segments that are read from the start of the change log. Each takes a request.
const MAX_SEGMENTS: usize = 100;

/// Checks the data, and passes over unusable parts as a restore does. Changes nothing in the store. Returns a description
/// of each part that was not read. `quota` is `spec.etcd.quotaBackendBytes`, or 0 for the default.
///
/// # Errors
/// Returns the error with which the restore would fail.
pub async fn dry_run(origin: &mut Origin, quota: Option<i64>) -> Result<Vec<String>, RestoreError> {
    let mut unread = check_data(origin).await?;

    // Only a manifest tells the size without free pages. It includes the history, which a restore drops to fit the quota.
    let (size_in_use, is_complete) = match origin {
        Origin::Backup(_, found, _) => (found.manifest.size_in_use, found.chain.segments.is_empty()),
        _ => (None, false),
    };
    match size_in_use {
        Some(size) if check_quota(quota, size).is_err() => unread.push(format!(
            "whether the data fits spec.etcd.quotaBackendBytes without its history (with it, the {} do NOT fit)",
            amount(size)
        )),
        Some(_) if is_complete => {}
        _ => unread.push("whether all the data fits the quota".to_owned()),
    }
    Ok(unread)
}

impl Origin {
    /// Returns the times of the restored backup and of the next one, if users, roles or passwords have changed in between.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn missed_user_change(&self) -> Result<Option<(Timestamp, Timestamp)>, StoreError> {
        let Self::Backup(store, found, _) = self else {
            return Ok(None);
        };

        let newest_first = Box::pin(found.newest_backups(store)).await?;
        let later = newest_first.iter().take_while(|(location, _)| *location != found.location);
        let Some((_, next)) = later
            .filter(|(location, _)| location.cluster_id == found.location.cluster_id)
            .last()
        else {
            return Ok(None);
        };

        let auth_revision = |manifest: &Manifest| Some(manifest.access.as_ref()?.auth_revision);
        let revisions = auth_revision(&found.manifest).zip(auth_revision(next));
        let has_changed = revisions.is_some_and(|(restored, next)| restored != next);
        Ok(has_changed.then_some((found.manifest.time, next.time)))
    }
}

async fn check_data(origin: &mut Origin) -> Result<Vec<String>, RestoreError> {
    match origin {
        // The checksum was verified when the file was selected or created.
        Origin::File(_) | Origin::Survivor(..) => Ok(Vec::new()),
        Origin::DataDir(data) => {
            check_briefly(data)?;
            Ok(vec!["the write-ahead log and most of the database".to_owned()])
        }
        Origin::Object(_, size) if *size > MAX_BYTES => Ok(vec![describe_snapshot(*size)]),
        Origin::Object(store, size) => {
            store.download(store.prefix(), *size, None, &|_, _, _| {}).await?;
            Ok(Vec::new())
        }
        Origin::Backup(store, found, _) => loop {
            match check_backup(store, found).await {
                Ok(unread) => return Ok(unread),
                Err(error) => **found = choose_again(store, found, error).await?,
            }
        },
    }
}

async fn check_backup(store: &Store, found: &FoundBackup) -> Result<Vec<String>, StoreError> {
    let FoundBackup { location, manifest, chain, .. } = found;
    let secrets = store.secrets(location).await?;
    let mut unread = Vec::new();
    if manifest.size <= MAX_BYTES {
        store.fetch(location, manifest, None, &|_, _, _| {}).await?;
    } else {
        store.check_available(&secrets.snapshot, manifest.size).await?;
        unread.push(describe_snapshot(manifest.size));
    }

    let mut known = secrets.recent;
    let mut segments = chain.segments.iter();
    let mut bytes = 0;
    for name in segments.by_ref().take(MAX_SEGMENTS) {
        bytes += backlog::size(&store.next_segment(name, &mut known).await?);
        if bytes >= MAX_BYTES {
            break;
        }
    }

    if let Some(last) = segments.next_back() {
        store.next_segment(last, &mut Digests::new()).await?;
    }
    if segments.len() > 0 {
        unread.push(format!("{} of {} segments of the change log", segments.len(), chain.segments.len()));
    }

    Ok(unread)
}

fn describe_snapshot(size: u64) -> String {
    format!("the contents of the snapshot ({} MiB)", size >> 20)
}
