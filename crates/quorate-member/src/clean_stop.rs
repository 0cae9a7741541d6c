//! Records that Quorate has stopped a serving member, so that its next start can skip etcd's initial corruption check.
//!
//! For that check, each peer hashes its whole database and applies no writes meanwhile. The check is worth that cost
//! after a crash, a long absence or a change of the files, but not for data that was served a moment ago.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use serde::{Deserialize, Serialize};

use crate::data::DATABASE;

/// How long a clean stop counts. A new Pod may have to pull its image and attach its volume first.
const MAX_AGE: Duration = Duration::from_secs(300);

#[derive(Serialize, Deserialize)]
struct CleanStop {
    at: SystemTime,
    database: FileVersion,
}

/// Changes when a file is written to or replaced, but not when the kubelet changes its owner.
#[derive(PartialEq, Serialize, Deserialize)]
struct FileVersion {
    inode: u64,
    size: u64,
    modified: SystemTime,
}

/// Records a clean stop. The member must have been serving, and etcd must have closed its data directory `data`.
pub fn record(data: &Path) {
    if let Err(error) = write(data, SystemTime::now()) {
        tracing::debug!(%error, "failed to record the clean stop; the next start checks the data");
    }
}

/// Returns [`is_recorded`], and removes the record, because a stop counts for only one start.
pub fn take(data: &Path) -> bool {
    let was_clean = is_recorded(data);
    fs::remove_file(path(data)).is_ok() && was_clean
}

/// Returns whether the member was stopped cleanly a moment ago, and its database is unchanged.
pub(crate) fn is_recorded(data: &Path) -> bool {
    let Ok(stop) = read(data) else {
        return false;
    };

    let is_recent = stop.at.elapsed().is_ok_and(|age| age <= MAX_AGE);
    let is_unchanged = database_version(data).is_ok_and(|version| version == stop.database);
    is_recent && is_unchanged
}

/// The record is not synced, because its loss only causes a check.
fn write(data: &Path, at: SystemTime) -> io::Result<()> {
    let stop = CleanStop { at, database: database_version(data)? };
    fs::write(path(data), serde_json::to_vec(&stop)?)
}

fn read(data: &Path) -> io::Result<CleanStop> {
    Ok(serde_json::from_slice(&fs::read(path(data))?)?)
}

fn database_version(data: &Path) -> io::Result<FileVersion> {
    let metadata = fs::metadata(data.join(DATABASE))?;
    Ok(FileVersion { inode: metadata.ino(), size: metadata.len(), modified: metadata.modified()? })
}

/// The record is beside the data directory, because etcd warns about unknown files inside it.
fn path(data: &Path) -> PathBuf {
    data.with_file_name("clean-stop.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stopped_member() -> (tempfile::TempDir, PathBuf) {
        let volume = tempfile::tempdir().unwrap();
        let data = volume.path().join("data");
        fs::create_dir_all(data.join("member/snap")).unwrap();
        fs::write(data.join(DATABASE), "served").unwrap();

        record(&data);
        (volume, data)
    }

    #[test]
    fn a_clean_stop_counts_for_one_start() {
        let (_volume, data) = stopped_member();

        assert!(take(&data));
        assert!(!take(&data));
    }

    #[test]
    fn a_stop_long_ago_or_in_the_future_does_not_count() {
        for at in [SystemTime::now() - MAX_AGE * 2, SystemTime::now() + MAX_AGE] {
            let (_volume, data) = stopped_member();
            write(&data, at).unwrap();

            assert!(!take(&data));
        }
    }

    #[test]
    fn a_database_from_another_time_is_checked() {
        let (_volume, data) = stopped_member();
        let database = fs::File::options().write(true).open(data.join(DATABASE)).unwrap();
        database.set_modified(SystemTime::UNIX_EPOCH).unwrap();

        assert!(!take(&data));
    }
}
