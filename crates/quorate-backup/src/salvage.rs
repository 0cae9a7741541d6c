//! Saving what a member has whose cluster is gone: the majority of its voters, or all of it.
//!
//! The data folder is copied whole, since the last writes are only in the log beside the database. An etcd on the copy forgets the
//! other members, and gives a snapshot of all that it knows to be committed. The folder itself is only read.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use quorate_etcd::snapshot::{SnapshotError, check_room};
use quorate_plan::MemberName;
use quorate_util::files::{self, FileError};

use super::{Alone, OnProgress, Programs, ToolError};

/// Why nothing is saved.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// Its etcd writes to it.
    #[error("an etcd still runs on {0}; end it first")]
    Runs(PathBuf),
    /// There is too little room for the copy, or for the snapshot.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// etcd does not run on the copy.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// A file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
}

/// What was saved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Salvaged {
    /// The snapshot.
    pub file: PathBuf,
    /// Its revision.
    pub revision: i64,
}

/// The data folders of etcd in a folder or on a volume: itself, or what lies in it.
pub fn data_in(folder: &Path) -> Vec<PathBuf> {
    let inside = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let data = |one: &PathBuf| one.join("member/wal").is_dir() && database(one).is_file();
    let mut found: Vec<_> = [folder.to_owned()].into_iter().chain(inside).filter(data).collect();
    found.sort();
    found
}

/// Makes a snapshot of a data folder in the folder `work`, which needs twice the room.
///
/// # Errors
/// When its etcd still runs, or the data can't be read.
pub async fn salvage(
    programs: &Programs,
    data: &Path,
    work: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Salvaged, SalvageError> {
    let path = database(data);
    let failed = |error| FileError::io("reading", &path, error);
    // etcd locks its database as long as it runs, and does not start while somebody else has it.
    let locked = File::open(&path).map_err(failed)?;
    match locked.try_lock_shared() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err(SalvageError::Runs(data.to_owned())),
        Err(TryLockError::Error(error)) => return Err(failed(error).into()),
    }
    let member = data.join("member");
    let size = size(&member).map_err(|error| FileError::io("reading", &member, error))?;
    check_room(work, size)?;
    on_progress("copying", 0, 0);
    let copy = work.join("salvaged");
    let (from, to) = (member, copy.join("data/member"));
    let copied = tokio::task::spawn_blocking(move || copy_all(&from, &to)).await;
    copied.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into())).map_err(failed)?;
    drop(locked);
    on_progress("reading", 0, 0);
    let alone =
        Alone::start(programs, &MemberName("salvaged".into()), &copy, &["--force-new-cluster"]).await?;
    let file = work.join("salvaged.db");
    // At once: a lease that runs out makes a revision that the member did not have.
    let report = alone.report().await.map_err(ToolError::from)?;
    alone.client().save_snapshot(&file).await?;
    alone.end().await?;
    files::remove_folder(&copy)?;
    Ok(Salvaged { file, revision: report.revision })
}

fn database(data: &Path) -> PathBuf {
    data.join("member/snap/db")
}

fn size(folder: &Path) -> io::Result<u64> {
    fs::read_dir(folder)?.try_fold(0, |sum, entry| {
        let entry = entry?;
        let meta = entry.metadata()?;
        Ok(sum + if meta.is_dir() { size(&entry.path())? } else { meta.len() })
    })
}

fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let place = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy_all(&entry.path(), &place)?,
            false => _ = fs::copy(entry.path(), place)?,
        }
    }
    Ok(())
}
