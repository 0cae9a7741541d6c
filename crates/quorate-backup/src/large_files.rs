//! Writes and deletes large files in small steps, to protect the latency of members on the same disk.
//!
//! The kernel can buffer gigabytes of dirty pages and then write them all at once. A member's `fsync` on the
//! same disk then waits for seconds, and so do the cluster's writes. The same happens while the disk discards
//! the blocks of a large deleted file.

use std::{convert::Infallible, io, path::Path, time::Duration};

use rustix::process::{Pid, Signal, kill_process};
use tokio::fs::{self, File};

/// The number of bytes to write between flushes.
pub(super) const STEP: u64 = 4 * 1024 * 1024;
/// The number of bytes to free in one truncation.
const TRUNCATE_STEP: u64 = 4 * STEP;
/// The interval between size checks of a child's output file, and the pause between truncations.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Flushes the current contents of a file to disk.
pub(super) async fn flush(file: &Path) -> io::Result<()> {
    File::open(file).await?.sync_data().await
}

/// Truncates a file in steps until it is small enough to delete without stalling the disk.
pub(super) async fn shrink(file: &Path) -> io::Result<()> {
    shrink_open(File::options().write(true).open(file).await?).await
}

/// Like [`shrink`], for a file that is open for writing.
pub(super) async fn shrink_open(file: File) -> io::Result<()> {
    let mut size = file.metadata().await?.len();
    while size > TRUNCATE_STEP {
        size -= TRUNCATE_STEP;
        file.set_len(size).await?;
        file.sync_data().await?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Flushes a file that a child process writes, until the future is dropped. The child is paused during each
/// flush, because it would otherwise write faster than the disk. The caller must drop the future when it reaps
/// the child, whose PID can then be reused.
pub(super) async fn while_writing(child: Option<Pid>, file: &Path) -> Infallible {
    let signal = |signal| {
        if let Some(child) = child {
            let _ = kill_process(child, signal);
        }
    };

    let mut flushed = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let size = fs::metadata(file).await.map_or(0, |file| file.len());
        if size >= flushed + STEP {
            signal(Signal::STOP);
            // Ignore errors here, because the child's own `fsync` reports a disk failure.
            let _ = flush(file).await;
            signal(Signal::CONT);
            flushed = size;
        }
    }
}
