//! Hands restored data from a command to the running `up`, which either switches to that data or refuses it.

use std::path::{Path, PathBuf};

use quorate_util::files::{self, FileError};

use super::restore;
use crate::supervisor::{
    Members, SupervisorError, cluster_dir::ClusterDir, own_files::has_committed_restore,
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
        if let Some(reason) = files::read(&refusal(self.0))? {
            return Ok(Answer::Refused(reason));
        }

        let is_pending = files::exists(&self.0.restore_request())? || has_committed_restore(self.0)?;
        if is_pending {
            Ok(Answer::Pending)
        } else {
            Ok(Answer::Switched)
        }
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
pub(super) async fn serve(members: &Members) -> Result<(), SupervisorError> {
    let request = members.dir.restore_request();
    let refusal = refusal(&members.dir);
    if !files::exists(&request)? || files::exists(&refusal)? {
        return Ok(());
    }

    match restore::switch(members, &request).await {
        Err(error) if files::exists(&request)? => Ok(files::write(&refusal, &error.to_string())?),
        result => result.map(drop),
    }
}
