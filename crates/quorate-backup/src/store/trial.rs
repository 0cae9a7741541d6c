//! Tries a store before its first backup, which may be a day away.

use std::{fs, path::Path, time::Duration};

use jiff::Timestamp;
use quorate_util::files::{self, FileError};
use tokio::time::timeout;

use super::{DISK, Store, StoreError, mounts, open::detached};
use crate::format::layout::{Owner, owner_directory};

/// Ends the retries of a request, which would take minutes.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(30);

impl Store {
    /// Checks that this process can list and write the backups of a cluster.
    ///
    /// # Errors
    /// Returns why a backup would fail.
    pub async fn try_access(&self, owner: &Owner) -> Result<(), StoreError> {
        let dir = owner_directory(self.prefix(), owner);
        let name = format!(".quorate-trial-{}", Timestamp::now().as_nanosecond());

        if self.base == DISK {
            return detached(&self.url_for(&dir), move |dir| try_directory(dir, &name)).await;
        }

        let key = format!("{dir}/{name}");
        let trial = async {
            self.timelines_of(owner).await?;
            self.put(&key, Vec::new()).await?;
            // A bucket that forbids deletions still takes backups.
            let _ = self.delete(&dir, std::slice::from_ref(&key)).await;
            Ok(())
        };
        timeout(TRIAL_TIMEOUT, trial).await.unwrap_or_else(|_| {
            let reason = format!(
                "it did not respond within {} s; check its endpoint and the network",
                TRIAL_TIMEOUT.as_secs()
            );
            Err(StoreError::Settings { url: self.url_for(self.prefix()), reason })
        })
    }
}

/// Writes to the closest ancestor that exists, so that no directory is left behind.
fn try_directory(dir: &str, name: &str) -> Result<(), StoreError> {
    let mut existing = Path::new(dir);
    if let Some(point) = mounts::unmounted_above(existing) {
        let reason = format!("{} is not mounted; mount it", point.display());
        return Err(StoreError::Settings { url: dir.to_owned(), reason });
    }

    while !files::exists(existing)?
        && let Some(parent) = existing.parent()
    {
        existing = parent;
    }

    let file = existing.join(name);
    fs::File::create_new(&file).map_err(|error| FileError::io("writing to", existing, error))?;
    Ok(files::remove(&file)?)
}
