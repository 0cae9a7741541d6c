//! Checks on a member's data directory.

use std::{
    fs::{self, File, TryLockError},
    path::Path,
};

use quorate_plan::version::Minor;

/// Returns whether the data directory has both a write-ahead log and a database. If either is missing, the
/// member has lost state that it acknowledged to its peers.
pub fn data_present(data: &Path) -> bool {
    has_log(data) && data.join("member/snap/db").is_file()
}

/// Returns whether the data directory has a write-ahead log. etcd creates the log after the database and
/// before it contacts its peers.
pub fn has_log(data: &Path) -> bool {
    fs::read_dir(data.join("member/wal")).is_ok_and(|mut entries| {
        entries.any(|entry| entry.is_ok_and(|entry| entry.path().extension().is_some_and(|ext| ext == "wal")))
    })
}

/// Returns the cluster version that a stopped member has recorded. An older etcd cannot start on the data.
pub fn data_minor(data: &Path) -> Option<Minor> {
    Minor::of(&quorate_backup::cluster_version(&data.join("member/snap/db")).ok()??)
}

/// Detects when a stopping etcd has closed its data.
///
/// etcd locks its database while it is open. On shutdown, it closes the database after the log and all other
/// files (`Cleanup` in `etcdserver/server.go`, 3.5 to 3.7). It then lingers for up to a second until its
/// peers disconnect (`Close` in `embed/etcd.go`).
#[derive(Debug)]
pub struct Closing<'d> {
    data: &'d Path,
    locked: bool,
}

impl<'d> Closing<'d> {
    /// Records whether the database in `data` is locked. Call this before signaling etcd to stop.
    pub fn of(data: &'d Path) -> Self {
        Self { data, locked: database_open(data) }
    }

    /// Returns whether etcd has released the lock. Always returns `false` if the database was not locked at
    /// first, because a missing lock then proves nothing.
    pub fn done(&self) -> bool {
        self.locked && !database_open(self.data)
    }
}

fn database_open(data: &Path) -> bool {
    let locked = File::open(data.join("member/snap/db")).map(|database| database.try_lock_shared());
    matches!(locked, Ok(Err(TryLockError::WouldBlock)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_open_as_long_as_it_is_locked() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!database_open(dir.path()), "there is no database");
        let snap = dir.path().join("member/snap");
        fs::create_dir_all(&snap).unwrap();
        let database = File::create(snap.join("db")).unwrap();
        assert!(!database_open(dir.path()));
        assert!(!Closing::of(dir.path()).done(), "a database that was never locked proves nothing");
        database.lock().unwrap();
        assert!(database_open(dir.path()));
        let closing = Closing::of(dir.path());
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
}
