//! The lock that allows only one `up` or agent per directory.

use std::{
    fs::{self, File, TryLockError},
    io::{Read, Seek, Write},
    time::Duration,
};

use quorate_util::files::{self, FileError, identity};

use super::cluster_dir::ClusterDir;

/// The lock on a cluster directory. It is released when it is dropped or when the process exits for any
/// reason.
#[derive(Debug)]
pub struct Lock {
    file: File,
    /// The locked directory, kept open so that its inode cannot be reused.
    locked_dir: File,
}

/// The reason why a directory cannot be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error(
        "another `quorate up` is already running in {dir} (PID {holder}): stop it with \
         `quorate down --dir {}`, or choose another directory with --dir",
        quorate_util::subprocess::quoted(dir)
    )]
    Held {
        /// The path of the locked directory.
        dir: String,
        /// The PID recorded in the lock file.
        holder: String,
    },
    /// The directory was deleted or replaced.
    #[error("{0} was deleted while its members were running")]
    Gone(String),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
}

impl Lock {
    /// Acquires the lock on a directory.
    ///
    /// # Errors
    /// Returns an error if another process holds the lock or the directory is not writable.
    pub fn take(dir: &ClusterDir) -> Result<Self, LockError> {
        let path = dir.lock();
        let open_error = |source| FileError::io("opening", &path, source);
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(open_error)?;

        match lock_with_retries(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The PID is optional. The message is still useful without it.
                let _ = file.read_to_string(&mut holder);
                let dir = dir.root().display().to_string();
                return Err(LockError::Held { dir, holder: holder.trim().to_owned() });
            }
            Err(TryLockError::Error(source)) => return Err(open_error(source).into()),
        }

        write_pid(&mut file).map_err(|source| FileError::io("writing", &path, source))?;

        // Opened after locking, so that a directory that was swapped in is never mistaken for the one it
        // replaced.
        let root = dir.root();
        let locked_dir = File::open(root).map_err(|source| FileError::io("opening", root, source))?;
        Ok(Self { file, locked_dir })
    }

    /// Checks that the directory is still the one that was locked, and locks it again if only the lock file
    /// was deleted. A replacement directory, such as a copy, is rejected: its data is stale, and no member
    /// may ever start on it.
    ///
    /// # Errors
    /// Returns an error if another process holds the current lock file, or if the directory is gone, replaced
    /// or not writable.
    pub fn keep(&mut self, dir: &ClusterDir) -> Result<(), LockError> {
        let root = dir.root();
        let current = identity(fs::metadata(dir.lock()));
        if current.is_some() && current == identity(self.file.metadata()) {
            return Ok(());
        }

        let gone = || LockError::Gone(root.display().to_string());
        if !files::exists(root)? {
            return Err(gone());
        }
        let relocked = Self::take(dir)?;
        if identity(relocked.locked_dir.metadata()) != identity(self.locked_dir.metadata()) {
            return Err(gone());
        }

        *self = relocked;
        Ok(())
    }

    /// Returns whether a running `up` holds the lock on a directory.
    pub fn is_held(dir: &ClusterDir) -> bool {
        let Ok(file) = File::open(dir.lock()) else {
            return false;
        };
        matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
    }
}

fn write_pid(file: &mut File) -> std::io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

/// Tries to lock the file, retrying briefly. [`Lock::is_held`] in another command holds the lock for a
/// moment.
fn lock_with_retries(file: &File) -> Result<(), TryLockError> {
    for _ in 0..5 {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
    file.try_lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_follows_the_current_directory() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = ClusterDir::new(dir.path().join("demo"));
        fs::create_dir(cluster_dir.root()).unwrap();
        let mut lock = Lock::take(&cluster_dir).unwrap();
        lock.keep(&cluster_dir).unwrap();
        fs::remove_file(cluster_dir.lock()).unwrap();
        lock.keep(&cluster_dir).unwrap();
        assert!(Lock::is_held(&cluster_dir), "the lock is acquired again");
        fs::remove_dir_all(cluster_dir.root()).unwrap();
        assert!(matches!(lock.keep(&cluster_dir), Err(LockError::Gone { .. })));
        fs::create_dir(cluster_dir.root()).unwrap();
        let _other = Lock::take(&cluster_dir).unwrap();
        assert!(matches!(lock.keep(&cluster_dir), Err(LockError::Held { .. })));
    }

    #[test]
    fn a_replaced_directory_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = ClusterDir::new(dir.path().join("demo"));
        let copy = dir.path().join("copy");
        for path in [cluster_dir.root(), &copy] {
            fs::create_dir(path).unwrap();
        }
        let mut lock = Lock::take(&cluster_dir).unwrap();
        fs::copy(cluster_dir.lock(), copy.join("lock")).unwrap();
        fs::remove_dir_all(cluster_dir.root()).unwrap();
        fs::rename(&copy, cluster_dir.root()).unwrap();
        for _ in 0..2 {
            assert!(matches!(lock.keep(&cluster_dir), Err(LockError::Gone { .. })));
            assert!(!Lock::is_held(&cluster_dir), "the lock stays free for the next process");
        }
    }
}
