//! Hands restored data from a command to the running `up`, which either switches to that data or refuses it.

use std::path::{Path, PathBuf};

use quorate_util::files::{self, FileError};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use super::{
    Members, ProcessError,
    cluster_dir::ClusterDir,
    observe::member_names,
    preparation::{check_files, check_permission},
    restore,
};

/// A request to the running `up` to switch to loaded data.
#[derive(Debug)]
pub struct Handover<'a>(&'a ClusterDir);

/// What `up` has done with a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    /// Nothing yet.
    Pending,
    /// The cluster has the restored data.
    Switched,
    /// `up` cannot use the data, for this reason. The cluster keeps its data.
    Refused(String),
}

impl<'a> Handover<'a> {
    /// Requests the switch to the complete restore in `prepared`.
    pub(crate) fn request(dir: &'a ClusterDir, prepared: &Path) -> Result<Self, FileError> {
        // A killed command leaves its refused request behind.
        if files::exists(&refusal(dir))? {
            let refused = prepared.join("refused");
            files::rename(&dir.restore_request(), &refused)?;
            files::remove_dir(&refused)?;
        }
        files::rename(prepared, &dir.restore_request())?;
        Ok(Self(dir))
    }

    /// Returns what `up` has done so far.
    ///
    /// # Errors
    /// Returns an error if the cluster directory cannot be read.
    pub fn answer(&self) -> Result<Answer, FileError> {
        Ok(match files::read(&refusal(self.0))? {
            Some(reason) => Answer::Refused(reason),
            None if files::exists(&self.0.restore_request())? || files::exists(&self.0.restored())? => {
                Answer::Pending
            }
            None => Answer::Switched,
        })
    }

    /// Deletes the request, so that a later `up` does not carry it out. Returns `false` if `up` has already taken it.
    ///
    /// # Errors
    /// Returns an error if the request cannot be deleted.
    pub fn withdraw(&self) -> Result<bool, FileError> {
        match files::rename(&self.0.restore_request(), &self.0.restoring()) {
            Ok(()) => files::remove_dir(&self.0.restoring()).map(|()| true),
            Err(FileError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the new location of the previous data, if there was any.
    ///
    /// # Errors
    /// Returns an error if the cluster directory cannot be read.
    pub fn former_data(&self) -> Result<Option<PathBuf>, FileError> {
        let replaced = self.0.replaced();
        Ok(files::names(&replaced)?.into_iter().max().map(|name| replaced.join(name)))
    }
}

fn refusal(dir: &ClusterDir) -> PathBuf {
    dir.restore_request().join("refusal")
}

/// Answers a pending request. A refusal is final, so that the data is not replaced at some later time.
pub(super) async fn serve(members: &Members) -> Result<(), ProcessError> {
    let (request, refusal) = (members.dir.restore_request(), refusal(&members.dir));
    if !files::exists(&request)? || files::exists(&refusal)? {
        return Ok(());
    }
    match restore::switch(members, &request).await {
        Err(error) if files::exists(&request)? => Ok(files::write(&refusal, &error.to_string())?),
        result => result.map(drop),
    }
}

/// Checks that this process can move the restore in `prepared` into place, and can start its member.
pub(super) fn check(current: &Members, prepared: &Path) -> Result<(), ProcessError> {
    let dir = &current.dir;
    for path in [dir.root(), prepared, &dir.members(), &dir.replaced()] {
        check_permission(path)?;
    }
    for path in [dir.members(), dir.replaced()] {
        // Linux before 5.8 does not report mount points.
        if let Ok(found) = statx(CWD, &path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
            && found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        {
            let cause =
                std::io::Error::other("it is a mount point; restore into another directory with --dir");
            return Err(FileError::io("moving the old data through", &path, cause).into());
        }
    }
    let restored = Members::new(ClusterDir::new(prepared), current.binaries.lock().clone());
    // A command that switches by itself starts no member, and has no binaries.
    let starts = !restored.binaries.lock().is_empty();
    for name in member_names(&restored.dir)? {
        let (member_dir, file) = restored.member(&name)?;
        check_files(&member_dir)?;
        if starts {
            current.try_binary(&member_dir, &file)?;
            current.try_certificates(&member_dir, &file)?;
        }
    }
    Ok(())
}
