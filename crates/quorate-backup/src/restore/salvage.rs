//! Creates a snapshot from the data directory of a member whose cluster has lost quorum or no longer exists.
//!
//! The whole directory is copied, because the latest writes are only in the WAL. A temporary etcd starts on
//! the copy with `--force-new-cluster`, and applies everything that it knows to be committed to the database. The
//! original directory is only read. If the WAL is missing or etcd rejects it, the database alone is used.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use futures::FutureExt;
use quorate_etcd::snapshot::{SnapshotError, check_free_space};
use quorate_plan::{MemberName, evidence::is_fatal};
use quorate_util::files::{self, FileError};

use super::{check_version, unpack_database};
use crate::{
    EtcdBinaries, OnProgress, TemporaryEtcd, ToolError,
    etcd::{
        database::{check_pages, database_revision, seal},
        temporary::failure_log,
    },
};

/// etcd holds the whole WAL in memory, and by default leaves as much again as garbage. This limits the garbage to a tenth.
const ENVIRONMENT: [(&str, &str); 1] = [("GOGC", "10")];
/// What etcd logs when it refuses `--force-new-cluster` because the database is ahead of the WAL.
const AHEAD_OF_WAL: &str = "commit index is ahead of the last WAL entry";
/// How the kernel and Go's runtime describe failures that say nothing about the data.
const MACHINE_FAILURES: [&str; 9] = [
    "no space left on device",
    "disk quota exceeded",
    "input/output error",
    "read-only file system",
    "permission denied",
    "cannot allocate memory",
    "too many open files",
    "address already in use",
    "fatal error: ",
];

/// An error creating a snapshot from a data directory.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// An etcd process is using the data directory.
    #[error("etcd is still running on the data directory {0}; stop it first")]
    Runs(PathBuf),
    /// There is not enough disk space, or the snapshot cannot be saved.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The temporary etcd failed.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
}

/// A snapshot that was created from a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Salvaged {
    /// The path of the snapshot.
    pub file: PathBuf,
    /// The revision of the snapshot.
    pub revision: i64,
    /// A note for the user, if writes may be lost with the WAL.
    pub loss: Option<String>,
}

/// Returns the etcd data directories among `dir` and its immediate subdirectories. Beside such a directory, one that
/// cannot be inspected counts too, because it may hold a newer copy.
pub(crate) fn data_in(dir: &Path) -> Vec<PathBuf> {
    let inside = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let candidates = [dir.to_owned()]
        .into_iter()
        .chain(inside.filter(|path| !path.ends_with("lost+found")));

    let mut found = Vec::new();
    let mut unknown = Vec::new();
    for path in candidates {
        match is_data_directory(&path) {
            Ok(true) => found.push(path),
            Ok(false) => {}
            Err(_) => unknown.push(path),
        }
    }

    if !found.is_empty() {
        found.append(&mut unknown);
    }
    found.sort();
    found
}

fn is_data_directory(path: &Path) -> Result<bool, FileError> {
    Ok(files::is_dir(path)? && files::is_dir(&path.join("member/snap"))? && files::is_file(&database(path))?)
}

/// Locks the database of a data directory. A running etcd holds that lock, and no etcd starts while the caller does.
fn lock(data: &Path) -> Result<File, SalvageError> {
    let path = database(data);
    let failed = |error| FileError::io("reading", &path, error);
    let file = File::open(&path).map_err(failed)?;

    match file.try_lock_shared() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(SalvageError::Runs(data.to_owned())),
        Err(TryLockError::Error(error)) => Err(failed(error).into()),
    }
}

/// Checks that no etcd uses a data directory, and that the first pages of its database are valid.
pub(crate) fn check_briefly(data: &Path) -> Result<(), SalvageError> {
    let _locked = lock(data)?;
    let path = database(data);
    database_revision(&path).map_err(|error| FileError::io("reading", &path, error))?;
    Ok(())
}

/// Creates a snapshot of a data directory in `work`, which needs twice the size of the data in free space.
///
/// # Errors
/// Returns an error if etcd is still running on the directory, or the data cannot be read.
pub async fn salvage(
    binaries: &EtcdBinaries,
    data: &Path,
    work: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Salvaged, SalvageError> {
    let path = database(data);
    let locked = lock(data)?;
    check_version(binaries, &path).await?;

    let member = data.join("member");
    let size = size(&member).map_err(|error| FileError::io("reading", &member, error))?;
    check_free_space(work, size)?;

    on_progress("copying", 0, 0);
    let copy = work.join("salvaged");
    let target = copy.join("data/member");
    tokio::task::spawn_blocking(move || copy_all(&member, &target))
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()))
        .map_err(|error| FileError::io("reading", &path, error))?;
    drop(locked);

    on_progress("reading", 0, 0);
    let with_wal = start_with_wal(binaries, &copy).await?;
    let is_wal_lost = with_wal.is_none();
    let etcd = match with_wal {
        Some(etcd) => etcd,
        None => start_without_wal(binaries, &copy).await?,
    };

    let file = work.join("salvaged.db");
    // Do this immediately, because an expiring lease would add a revision that the member did not have.
    let report = etcd.report().await.map_err(ToolError::from)?;
    etcd.into_database(&file).await?;
    seal(&file).await?;
    files::remove_dir(&copy)?;

    let revision = report.revision;
    let loss =
        format!("any write after revision {revision}, because the write-ahead log is missing or damaged");
    Ok(Salvaged { file, revision, loss: is_wal_lost.then_some(loss) })
}

/// Starts etcd as the only member on the data in `copy`. Returns `None` if there is no WAL, or etcd rejects the data.
async fn start_with_wal(binaries: &EtcdBinaries, copy: &Path) -> Result<Option<TemporaryEtcd>, ToolError> {
    let wal = copy.join("data/member/wal");
    if !files::is_dir(&wal)? || !files::names(&wal)?.iter().any(|name| name.ends_with(".wal")) {
        return Ok(None);
    }

    let name = MemberName("salvaged".into());
    let flags = ["--force-new-cluster"];
    match TemporaryEtcd::start_with(binaries, &name, copy, &flags, Some(&ENVIRONMENT))
        .boxed()
        .await
    {
        Err(ToolError::NotReady(_)) if rejects_data(&failure_log(copy)?) => Ok(None),
        started => started.map(Some),
    }
}

/// Returns whether etcd gave up by itself. A kill, a timeout or a failing machine is no reason to drop the WAL.
fn rejects_data(log: &str) -> bool {
    if MACHINE_FAILURES.iter().any(|failure| log.contains(failure)) {
        return false;
    }

    log.contains(AHEAD_OF_WAL) || log.lines().any(is_fatal)
}

/// Starts etcd on the database in `copy` and a new WAL.
async fn start_without_wal(binaries: &EtcdBinaries, copy: &Path) -> Result<TemporaryEtcd, ToolError> {
    let data = copy.join("data");
    check_pages(&database(&data)).await?;

    let rebuilt = copy.join("rebuilt");
    let name = unpack_database(binaries, &database(&data), &rebuilt).await?;
    files::remove_dir(&data)?;
    TemporaryEtcd::start(binaries, &name, &rebuilt, &[]).await
}

fn database(data: &Path) -> PathBuf {
    data.join("member/snap/db")
}

fn size(dir: &Path) -> io::Result<u64> {
    let mut total = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            total += size(&entry.path())?;
        } else {
            total += metadata.len();
        }
    }

    Ok(total)
}

fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_all(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }

    Ok(())
}

#[test]
fn a_failing_machine_is_no_reason_to_drop_the_wal() {
    assert!(rejects_data(r#"{"level":"fatal","error":"walpb: crc mismatch"}"#));
    for log in ["", "fatal error: runtime: out of memory", "panic: write 0.tmp: no space left on device"] {
        assert!(!rejects_data(log), "{log}");
    }
}

#[test]
fn a_copy_that_cannot_be_inspected_is_not_passed_over() {
    let dir = tempfile::tempdir().unwrap();
    let [readable, broken] = ["a", "b"].map(|name| dir.path().join(name));
    // Unlike a missing permission, a loop of links is an error for root too.
    std::os::unix::fs::symlink(&broken, &broken).unwrap();
    assert!(data_in(dir.path()).is_empty());
    for part in ["member/wal", "member/snap"] {
        fs::create_dir_all(readable.join(part)).unwrap();
    }
    fs::write(database(&readable), "").unwrap();
    assert_eq!(data_in(dir.path()), [readable, broken]);
}
