//! Large files go to the disk, and leave it, in small steps.
//!
//! The kernel keeps gigabytes unwritten and then writes them at once. Each `fsync` of a member on the same disk waits behind that, for
//! seconds, and with it the cluster's writes. So it does while the disk is told to discard the blocks of a deleted file.

use std::{convert::Infallible, io, path::Path, time::Duration};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::fs::{self, File};

/// How many bytes may be unwritten.
pub(super) const STEP: u64 = 4 * 1024 * 1024;
/// How many are freed at once.
const FREED: u64 = 4 * STEP;
/// How long another program writes before its file is looked at, and how long the disk has to discard.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits until what a file has by now is on the disk.
pub(super) async fn flush(file: &Path) -> io::Result<()> {
    File::open(file).await?.sync_data().await
}

/// Cuts a file down until deleting the rest of it holds nobody up.
pub(super) async fn shrink(file: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(file).await?;
    let mut size = file.metadata().await?.len();
    while size > FREED {
        size -= FREED;
        file.set_len(size).await?;
        file.sync_data().await?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Flushes a file that a child process writes, as long as this is awaited. The child is stopped meanwhile: it would write faster than
/// the disk does.
pub(super) async fn behind(child: Option<Pid>, file: &Path) -> Infallible {
    let child = child.and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
    let signal = |signal| child.as_ref().map(|child| pidfd_send_signal(child, signal));
    let mut flushed = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let size = fs::metadata(file).await.map_or(0, |file| file.len());
        if size >= flushed + STEP {
            signal(Signal::STOP);
            // The child's own `fsync` tells what is wrong with the disk.
            let _ = flush(file).await;
            signal(Signal::CONT);
            flushed = size;
        }
    }
}
