//! The volumes of the local test cluster are hostPath directories, which belong to root and ignore fsGroup.

use std::{fs, os::unix::fs::PermissionsExt, sync::Once, time::Duration};

/// The directory in which the test cluster creates volumes.
const VOLUME_DIR: &str = "/tmp/hostpath_pv";

/// Starts a thread that makes each new volume world-writable, as a substitute for the fsGroup support of a
/// real StorageClass. Has no effect on a machine without such volumes.
pub fn keep_open() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        std::thread::spawn(|| {
            loop {
                for entry in fs::read_dir(VOLUME_DIR).into_iter().flatten().flatten() {
                    let closed =
                        entry.metadata().is_ok_and(|meta| meta.permissions().mode() & 0o777 == 0o750);
                    if closed {
                        // The volume may be deleted concurrently.
                        let _ = fs::set_permissions(entry.path(), fs::Permissions::from_mode(0o777));
                    }
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
    });
}
