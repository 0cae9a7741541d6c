//! One `up` a folder: the lock that the running one holds.

use std::{
    fs::{self, File, TryLockError},
    io::{Read, Seek, Write},
    time::Duration,
};

use quorate_util::files::{FileError, identity};

use super::folder::Folder;

/// Held as long as it lives; the system releases it when the process ends, however it ends.
#[derive(Debug)]
pub struct Lock {
    file: File,
    /// The folder that was locked, held open: no other one gets its inode meanwhile.
    place: File,
}

/// Why a folder can't be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another one runs.
    #[error(
        "another `quorate up` runs on {folder} (process {holder}); stop it with `quorate down --dir {folder}`, or choose \
         another folder with --dir"
    )]
    Held {
        /// Which folder.
        folder: String,
        /// The pid that stands in the lock.
        holder: String,
    },
    /// The folder is not there any more.
    #[error("{0} was deleted while its members ran")]
    Gone(String),
    /// The file system refused.
    #[error(transparent)]
    File(#[from] FileError),
}

impl Lock {
    /// Takes the lock of a folder, or says who has it.
    ///
    /// # Errors
    /// When another process holds it, or the folder is not writable.
    pub fn take(folder: &Folder) -> Result<Self, LockError> {
        let path = folder.lock();
        let refused = |source| FileError::io("opening", &path, source);
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(refused)?;
        match patiently(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The pid is a courtesy; without it the message still says what is wrong.
                let _ = file.read_to_string(&mut holder);
                let folder = folder.root().display().to_string();
                return Err(LockError::Held { folder, holder: holder.trim().to_owned() });
            }
            Err(TryLockError::Error(source)) => return Err(refused(source).into()),
        }
        let write_pid = |file: &mut File| {
            file.set_len(0)?;
            file.rewind()?;
            writeln!(file, "{}", std::process::id())
        };
        write_pid(&mut file).map_err(|source| FileError::io("writing", &path, source))?;
        // After the lock: a folder that took the place of another one in between is then never taken for that.
        let root = folder.root();
        let place = File::open(root).map_err(|source| FileError::io("opening", root, source))?;
        Ok(Self { file, place })
    }

    /// Makes sure that the folder is still the one that was locked. A lock that was deleted alone is taken anew; another
    /// folder in its place, such as a copy, has old data, on which no member of this one may ever start.
    ///
    /// # Errors
    /// When another process holds the lock that is there now, or the folder is gone or not writable.
    pub fn keep(&mut self, folder: &Folder) -> Result<(), LockError> {
        let root = folder.root();
        let there = identity(fs::metadata(folder.lock()));
        if there.is_some() && there == identity(self.file.metadata()) {
            return Ok(());
        }
        let gone = || LockError::Gone(root.display().to_string());
        if !root.exists() {
            return Err(gone());
        }
        let anew = Self::take(folder)?;
        if identity(anew.place.metadata()) != identity(self.place.metadata()) {
            return Err(gone());
        }
        *self = anew;
        Ok(())
    }

    /// Whether an `up` holds the lock of a folder now.
    pub fn is_held(folder: &Folder) -> bool {
        let Ok(file) = File::open(folder.lock()) else { return false };
        matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
    }
}

/// Tries for a moment: a command that looks whether `up` runs holds the lock for as long as it looks.
fn patiently(file: &File) -> Result<(), TryLockError> {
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
    fn a_lock_is_one_of_the_folder_that_is_there_now() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::new(dir.path().join("demo"));
        fs::create_dir(folder.root()).unwrap();
        let mut lock = Lock::take(&folder).unwrap();
        lock.keep(&folder).unwrap();
        fs::remove_file(folder.lock()).unwrap();
        lock.keep(&folder).unwrap();
        assert!(Lock::is_held(&folder), "it is taken anew");
        fs::remove_dir_all(folder.root()).unwrap();
        assert!(matches!(lock.keep(&folder), Err(LockError::Gone { .. })));
        fs::create_dir(folder.root()).unwrap();
        let _other = Lock::take(&folder).unwrap();
        assert!(matches!(lock.keep(&folder), Err(LockError::Held { .. })));
    }

    #[test]
    fn another_folder_in_its_place_is_not_taken_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::new(dir.path().join("demo"));
        let copy = dir.path().join("copy");
        for place in [folder.root(), &copy] {
            fs::create_dir(place).unwrap();
        }
        let mut lock = Lock::take(&folder).unwrap();
        fs::copy(folder.lock(), copy.join("lock")).unwrap();
        fs::remove_dir_all(folder.root()).unwrap();
        fs::rename(&copy, folder.root()).unwrap();
        for _ in 0..2 {
            assert!(matches!(lock.keep(&folder), Err(LockError::Gone { .. })));
            assert!(!Lock::is_held(&folder), "whoever starts there next finds it free");
        }
    }
}
