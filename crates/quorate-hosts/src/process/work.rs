//! A folder for work that counts only once it is done: a command that was killed leaves it, and perhaps an etcd that runs on it.

use std::{
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
    time::Duration,
};

use jiff::Timestamp;
use quorate_util::files::FileError;
use rustix::process::Signal;

use super::{
    ProcessError,
    child::{self, ProcessId},
};

/// How often is looked whether a killed process is gone; that takes milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often is looked whether another command is done.
const TURN_INTERVAL: Duration = Duration::from_millis(500);

/// The folder, empty at first, and deleted with this value unless the work is done.
#[derive(Debug)]
pub struct Work {
    folder: PathBuf,
    /// Locked as long as somebody is at work here.
    _place: File,
    done: bool,
}

impl Work {
    /// Takes a folder for work, and clears away what another one left there.
    ///
    /// # Errors
    /// When somebody else is at work there, or the file system refuses.
    pub fn begin(folder: PathBuf) -> Result<Self, ProcessError> {
        let failed = |doing| {
            let folder = folder.clone();
            move |error| FileError::io(doing, &folder, error)
        };
        fs::create_dir_all(&folder).map_err(failed("creating"))?;
        let place = File::open(&folder).map_err(failed("opening"))?;
        match place.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(ProcessError::AtWork(folder)),
            Err(TryLockError::Error(error)) => return Err(failed("locking")(error).into()),
        }
        clear(&folder).map_err(failed("clearing"))?;
        Ok(Self { folder, _place: place, done: false })
    }

    /// The same, once whoever is at work there is done.
    ///
    /// # Errors
    /// When the file system refuses.
    pub async fn begin_in_turn(folder: PathBuf) -> Result<Self, ProcessError> {
        loop {
            match Self::begin(folder.clone()) {
                Err(ProcessError::AtWork(_)) => tokio::time::sleep(TURN_INTERVAL).await,
                begun => return begun,
            }
        }
    }

    /// Leaves the folder as it is: what was to be done there is done.
    pub fn keep(mut self) {
        self.done = true;
    }

    /// The folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        // What can't be deleted is cleared away by the next one.
        let _ = clear(&self.folder).and_then(|()| fs::remove_dir(&self.folder));
    }
}

/// Ends what still runs on the folder, and deletes what is in it.
fn clear(folder: &Path) -> std::io::Result<()> {
    for pid in child::on_data_below(folder) {
        let Ok(process) = ProcessId::of(pid, Timestamp::now()) else { continue };
        process.signal(Signal::KILL)?;
        while process.alive() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}
