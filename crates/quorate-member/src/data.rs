//! Checks on a member's data directory.

#![deny(clippy::disallowed_methods)]

use std::{
    fs::{File, TryLockError},
    path::{Path, PathBuf},
};

use quorate_plan::{Contents, MemberListEntry, version::Minor};
use quorate_util::files::{self, FileError};
use rustix::fs::{Access, access};

pub(crate) const DATABASE: &str = "member/snap/db";

/// Observes a data directory. Without a write-ahead log or without a database, a member has lost state that it
/// acknowledged to its peers.
pub fn contents(data: &Path) -> Contents {
    inspect(data).unwrap_or_else(|error| Contents::Unreadable(error.to_string()))
}

fn inspect(data: &Path) -> Result<Contents, FileError> {
    let database = data.join(DATABASE);
    if !files::is_file(&database)? || !log_exists(data)? {
        return Ok(Contents::Absent);
    }

    // Reading the header also reveals an I/O error, which etcd would report as an invalid database.
    match quorate_backup::is_truncated(&database) {
        Ok(true) => Ok(Contents::Truncated),
        Ok(false) => Ok(Contents::Present),
        Err(error) => Err(FileError::io("reading", &database, error)),
    }
}

/// Returns whether the data directory has a write-ahead log. etcd creates the log after the database and
/// before it contacts its peers.
///
/// # Errors
/// Fails if the directory cannot be read.
pub(crate) fn log_exists(data: &Path) -> Result<bool, FileError> {
    let log = data.join("member/wal");
    Ok(files::is_dir(&log)? && files::names(&log)?.iter().any(|name| name.ends_with(".wal")))
}

/// Checks that this user may read and write all that etcd opens in a data directory. etcd may be running.
///
/// # Errors
/// Names the first file or directory that etcd could not open.
pub fn check_access(data: &Path) -> Result<(), FileError> {
    check_read_write(data)?;
    check_read_write(&data.join("member"))?;

    for dir in [data.join("member/snap"), data.join("member/wal")] {
        check_read_write(&dir)?;
        for name in files::names(&dir)? {
            if name == "db" || name.ends_with(".wal") || name.ends_with(".snap") {
                check_read_write(&dir.join(name))?;
            }
        }
    }

    Ok(())
}

fn check_read_write(path: &Path) -> Result<(), FileError> {
    match access(path, Access::READ_OK | Access::WRITE_OK) {
        Ok(()) | Err(rustix::io::Errno::NOENT) => Ok(()),
        Err(error) => Err(FileError::io("opening", path, error.into())),
    }
}

/// Returns `false` only if the write-ahead log or the database is proven not to exist.
pub fn data_present(data: &Path) -> bool {
    contents(data) != Contents::Absent
}

/// Returns `false` only if the data directory is proven to have no write-ahead log.
pub(crate) fn has_log(data: &Path) -> bool {
    !matches!(log_exists(data), Ok(false))
}

/// Returns the cluster version that a stopped member has recorded. An older etcd cannot start on the data.
#[expect(clippy::disallowed_methods, reason = "etcd itself refuses data of a newer version")]
pub fn data_minor(data: &Path) -> Option<Minor> {
    Minor::from_version(&quorate_backup::cluster_version(&data.join(DATABASE)).ok()??)
}

/// Returns the revision in a stopped member's database, if the file is readable and has any writes.
#[expect(clippy::disallowed_methods, reason = "the revision only offers the database for a recovery")]
pub fn database_revision(data: &Path) -> Option<i64> {
    quorate_backup::database_revision(&data.join(DATABASE)).ok()?
}

/// Returns the size that etcd would report for a stopped member's database, if the file is readable.
#[expect(clippy::disallowed_methods, reason = "an unknown size holds back a lower quota")]
pub fn database_size(data: &Path) -> Option<i64> {
    quorate_backup::database_size(&data.join(DATABASE)).ok().map(u64::cast_signed)
}

/// Returns the member list of the most recent among the databases of stopped members, or an empty list if it is unknown.
pub async fn newest_member_list(data_dirs: &[PathBuf]) -> Vec<MemberListEntry> {
    let mut newest_index = 0;
    let mut newest_list = Vec::new();

    for data in data_dirs {
        // etcd 3.5 keeps the list elsewhere, and the copy in its database may be wrong.
        if data_minor(data) < Some(Minor::V3_6) {
            continue;
        }

        let database = data.join(DATABASE);
        let index = quorate_backup::raft_index(&database).await;
        if index > newest_index
            && let Ok(members) = quorate_backup::stored_members(&database).await
        {
            newest_index = index;
            newest_list = members.into_iter().map(MemberListEntry::from).collect();
        }
    }

    newest_list
}

/// Detects when a stopping etcd has closed its data.
///
/// etcd locks its database while it is open. On shutdown, it closes the database after the log and all other
/// files (`Cleanup` in `etcdserver/server.go`, 3.5 to 3.7). It then lingers for up to a second until its
/// peers disconnect (`Close` in `embed/etcd.go`).
#[derive(Debug)]
pub struct DatabaseCloseWatch<'d> {
    data: &'d Path,
    locked: bool,
}

impl<'d> DatabaseCloseWatch<'d> {
    /// Records whether the database in `data` is locked. Call this before signaling etcd to stop.
    pub fn new(data: &'d Path) -> Self {
        Self { data, locked: matches!(is_database_open(data), Ok(true)) }
    }

    /// Returns whether etcd has released the lock. Always returns `false` if the database was not locked at
    /// first, because a missing lock then proves nothing.
    pub fn done(&self) -> bool {
        self.locked && matches!(is_database_open(self.data), Ok(false))
    }
}

/// Returns whether a process has locked the database.
pub(crate) fn is_database_open(data: &Path) -> std::io::Result<bool> {
    match File::open(data.join(DATABASE))?.try_lock_shared() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_database_is_open_as_long_as_it_is_locked() {
        let dir = tempfile::tempdir().unwrap();
        let database_open = |data: &Path| is_database_open(data).unwrap();
        let snap = dir.path().join("member/snap");
        fs::create_dir_all(&snap).unwrap();
        let database = File::create(snap.join("db")).unwrap();
        assert!(!database_open(dir.path()));
        assert!(
            !DatabaseCloseWatch::new(dir.path()).done(),
            "a database that was never locked proves nothing"
        );
        database.lock().unwrap();
        assert!(database_open(dir.path()));
        let closing = DatabaseCloseWatch::new(dir.path());
        assert!(!closing.done());
        drop(database);
        assert!(closing.done());
        assert!(!database_open(dir.path()) && !database_open(dir.path()), "the check leaves no lock");
    }

    #[test]
    fn data_is_present_only_with_both_the_wal_and_the_database() {
        let dir = tempfile::tempdir().unwrap();
        let member = dir.path().join("member");
        assert!(!data_present(dir.path()));
        fs::create_dir_all(member.join("wal")).unwrap();
        fs::create_dir_all(member.join("snap")).unwrap();
        fs::write(member.join("snap/db"), "x").unwrap();
        fs::write(member.join("wal/0.tmp"), "x").unwrap();
        assert!(!data_present(dir.path()), "a preallocated file is not a log");
        fs::write(member.join("wal/0-0.wal"), "x").unwrap();
        assert!(data_present(dir.path()));
        fs::remove_file(member.join("snap/db")).unwrap();
        assert!(!data_present(dir.path()) && has_log(dir.path()));
    }

    #[test]
    fn data_behind_a_broken_link_is_unreadable() {
        for (target, cause) in [("unmounted", "following the link"), ("data", "symbolic links")] {
            let dir = tempfile::tempdir().unwrap();
            let data = dir.path().join("data");
            std::os::unix::fs::symlink(target, &data).unwrap();
            assert!(matches!(contents(&data), Contents::Unreadable(error) if error.contains(cause)));
            assert!(data_present(&data) && has_log(&data));
        }
    }
}
