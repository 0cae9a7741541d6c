//! Proves from a member's files that its data is damaged, after etcd has crashed.
//!
//! Data is damaged if every byte can be read, nothing uses or changes the files, and they break a rule of their format
//! on which etcd relies. What etcd repairs at its start is no damage. The files are only read.
//!
//! etcd's tools cannot give this proof. `etcdutl` does not check a write-ahead log, and it maps the database into memory,
//! so it crashes in the same way on a damaged page, an I/O error and a lack of memory.

#![deny(clippy::disallowed_methods)]

mod exit;
mod reader;
mod records;
mod verdict;
mod wal;

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use quorate_plan::{Contents, evidence::Integrity, version::Minor};

pub use self::exit::{Ending, Exit};
use self::{reader::InspectionError, verdict::Listing};
use crate::data::DATABASE;

/// How long an inspection may delay the next start. This is enough to read 8 GiB twice at 10 MiB/s.
const TIMEOUT: Duration = Duration::from_mins(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const UNKNOWN: Contents = Contents::Inspected(Integrity::Unknown);

/// An inspection of a data directory, which is canceled when it is dropped.
///
/// Its thread is never joined, because a read from a failed disk may not return.
#[derive(Debug)]
pub struct Inspection {
    shared: Arc<Shared>,
    started: Instant,
}

#[derive(Debug, Default)]
struct Shared {
    data: PathBuf,
    canceled: AtomicBool,
    listing: OnceLock<Listing>,
    result: OnceLock<Contents>,
}

impl Inspection {
    /// Starts to inspect the data directory on which etcd `minor` has crashed.
    pub fn start(data: &Path, minor: Minor) -> Self {
        let shared = Arc::new(Shared { data: data.to_owned(), ..Shared::default() });

        let worker = Arc::clone(&shared);
        let work = move || {
            let contents = worker.inspect(minor);
            worker.result.get_or_init(|| contents);
        };
        if let Err(error) = std::thread::Builder::new().spawn(work) {
            tracing::warn!(%error, "failed to start the inspection of the data");
            shared.result.get_or_init(|| UNKNOWN);
        }

        Self { shared, started: Instant::now() }
    }

    /// Returns [`Contents::Inspected`] or [`Contents::Unreadable`], or `None` while the inspection is running.
    pub fn result(&self) -> Option<Contents> {
        if let Some(contents) = self.shared.result.get() {
            return Some(contents.clone());
        }

        let has_timed_out = self.started.elapsed() >= TIMEOUT;
        has_timed_out.then_some(UNKNOWN)
    }

    /// Waits for the [result](Self::result).
    pub async fn finish(&self) -> Contents {
        loop {
            if let Some(contents) = self.result() {
                return contents;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether the files may have changed since the inspection began.
    pub fn is_outdated(&self) -> bool {
        let Some(before) = self.shared.listing.get() else {
            return false;
        };

        match Listing::read(&self.shared.data) {
            Ok(now) => now != *before,
            Err(_) => true,
        }
    }
}

/// Returns the index of the last committed entry that a recovery gets from a stopped member, or `None` if it cannot be read.
pub async fn committed_index(data: &Path, minor: Minor) -> Option<u64> {
    let applied_index = quorate_backup::raft_index(&data.join(DATABASE)).await;
    if applied_index == 0 {
        return None;
    }

    let data = data.to_owned();
    let read_log = move || {
        verdict::check_log(&data, &Listing::read(&data)?, minor, applied_index, &AtomicBool::new(false))
    };
    match tokio::task::spawn_blocking(read_log).await {
        // etcd does not flush the log for a new commit index alone, so the database may be ahead.
        Ok(Ok(commit)) => Some(commit.max(applied_index)),
        // The recovery then uses only the database.
        Ok(Err(InspectionError::Damage(..))) => Some(applied_index),
        Ok(Err(InspectionError::Unreadable(_) | InspectionError::Inconclusive)) | Err(_) => None,
    }
}

impl Drop for Inspection {
    fn drop(&mut self) {
        self.shared.canceled.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn inspect(&self, minor: Minor) -> Contents {
        let result = Listing::read(&self.data).and_then(|listing| {
            verdict::check(&self.data, self.listing.get_or_init(|| listing), minor, &self.canceled)
        });

        match result {
            Ok(()) => Contents::Inspected(Integrity::Intact),
            Err(InspectionError::Damage(integrity, finding)) => {
                tracing::error!(path = %self.data.display(), finding, "found damaged data");
                Contents::Inspected(integrity)
            }
            Err(InspectionError::Unreadable(error)) => Contents::Unreadable(error.to_string()),
            Err(InspectionError::Inconclusive) => UNKNOWN,
        }
    }
}
