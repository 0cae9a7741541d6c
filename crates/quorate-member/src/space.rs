//! Measures the file system that holds a member's data.

use std::path::Path;

use quorate_plan::Space;

/// Returns the capacity of the file system at `dir`, or `None` if it is unknown or has no limit.
pub fn space(dir: &Path) -> Option<Space> {
    let disk = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Some(Space { total: bytes(disk.f_blocks), available: bytes(disk.f_bavail) })
}
