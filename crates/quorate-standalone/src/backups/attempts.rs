//! Keeps a crash in the backups from becoming a crash loop of the process that also repairs the members.
//!
//! A file counts the starts of the backups, and is deleted when they end normally or have run for a while. Whatever
//! kills the process, such as a panic, a signal or a lack of memory, leaves the count behind.

use std::{path::PathBuf, time::Duration};

use quorate_util::files;

/// How long the backups must run to count as working, and how long they are suspended after repeated crashes.
pub(super) const INTERVAL: Duration = Duration::from_secs(60);
/// The number of consecutive crashes after which the backups are suspended.
const MAX_CRASHES: u32 = 3;

/// The count of consecutive starts. Dropping the value resets the count.
pub(super) struct Attempt {
    path: PathBuf,
    crashes: u32,
}

impl Attempt {
    /// Counts a start. If the file is unusable, no crash is known.
    pub(crate) fn begin(path: PathBuf) -> Self {
        let crashes: u32 = files::read_yaml(&path).ok().flatten().unwrap_or_default();
        let _ = files::write_yaml(&path, &crashes.saturating_add(1));
        Self { path, crashes }
    }

    /// Returns why the backups must wait for [`INTERVAL`] before they start.
    pub(crate) fn suspension(&self) -> Option<String> {
        if self.crashes < MAX_CRASHES {
            return None;
        }

        Some(format!(
            "backups are suspended for {} s, because Quorate crashed {} times in a row soon after starting them; \
             check its log, and correct or remove spec.backup",
            INTERVAL.as_secs(),
            self.crashes
        ))
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = files::remove(&self.path);
        }
    }
}
