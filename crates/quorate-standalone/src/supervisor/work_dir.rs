//! A locked directory for work that takes effect only when it is complete. A killed command may leave the
//! directory behind, possibly with an etcd process still running in it.

use std::{
    fs::{self, File, Permissions, TryLockError},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_util::files::FileError;
use rustix::process::Signal;

use super::{SupervisorError, child};

/// How often to check whether a killed process has exited, which takes milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often to check whether another command has released the directory.
const LOCK_INTERVAL: Duration = Duration::from_millis(500);

/// A work directory. It starts empty, only its owner can read it, and it is deleted on drop, unless [`WorkDir::keep`] is called.
#[derive(Debug)]
pub struct WorkDir {
    dir: PathBuf,
    /// The open directory, which holds the lock.
    _locked_dir: File,
    done: bool,
}

impl WorkDir {
    /// Creates and locks a work directory, and deletes whatever an earlier command left in it.
    ///
    /// # Errors
    /// Returns an error if another command holds the lock or a file operation fails.
    pub fn begin(dir: PathBuf) -> Result<Self, SupervisorError> {
        fs::create_dir_all(&dir).map_err(|error| FileError::io("creating", &dir, error))?;

        let locked_dir = File::open(&dir).map_err(|error| FileError::io("opening", &dir, error))?;
        match locked_dir.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(SupervisorError::AtWork(dir)),
            Err(TryLockError::Error(error)) => return Err(FileError::io("locking", &dir, error).into()),
        }

        // This fails on a file system without permissions, and for a directory that another user left.
        let _ = locked_dir.set_permissions(Permissions::from_mode(0o700));
        clear(&dir).map_err(|error| FileError::io("clearing", &dir, error))?;
        Ok(Self { dir, _locked_dir: locked_dir, done: false })
    }

    /// Like [`Self::begin`], but waits until no other command holds the lock.
    ///
    /// # Errors
    /// Returns an error if a file operation fails.
    pub async fn begin_when_unlocked(dir: PathBuf) -> Result<Self, SupervisorError> {
        loop {
            match Self::begin(dir.clone()) {
                Err(SupervisorError::AtWork(_)) => tokio::time::sleep(LOCK_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Deletes a work directory of this user and ends its processes, unless a command is working in it.
    #[expect(clippy::disallowed_methods, reason = "nothing is deleted after an error")]
    pub fn clear_if_abandoned(dir: PathBuf) {
        let Ok(locked_dir) = File::open(&dir) else {
            return;
        };

        let is_own = locked_dir
            .metadata()
            .is_ok_and(|metadata| metadata.uid() == rustix::process::geteuid().as_raw());
        if !is_own {
            return;
        }

        if locked_dir.try_lock().is_ok() {
            drop(Self { dir, _locked_dir: locked_dir, done: false });
        }
    }

    /// Marks the work as complete, and releases the lock without deleting the directory.
    pub fn keep(mut self) {
        self.done = true;
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.dir
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        // The next command deletes anything that cannot be deleted here.
        let _ = clear(&self.dir).and_then(|()| fs::remove_dir(&self.dir));
    }
}

/// Returns the directory beside `scratch` in which the backups to a cluster's own store take turns. Such a backup holds
/// its lock for as long as that store hangs, so no other work may need the same lock.
pub(crate) fn for_backups(scratch: &Path) -> PathBuf {
    scratch.with_extension("backup")
}

/// Deletes what killed processes have left in `scratch`, and in the directory for backups beside it.
pub fn clear_scratch(scratch: PathBuf) {
    WorkDir::clear_if_abandoned(for_backups(&scratch));
    WorkDir::clear_if_abandoned(scratch);
}

/// Kills the processes whose data is in the directory, and deletes its contents.
fn clear(dir: &Path) -> std::io::Result<()> {
    for process in child::on_data_below(dir).map_err(std::io::Error::other)? {
        process.signal(Signal::KILL)?;
        while process.is_alive() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
