//! The folder of a cluster that gets its data from a backup.
//!
//! ```text
//! .restore/         what is being made: a crash leaves a part of it, and the next restore clears it away
//! restored/         the same, whole. From this rename on the new data counts: who opens the folder next puts it in its place
//! replaced/TIME/    what was there before, for whoever wants it back
//! ```

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use jiff::Timestamp;
use quorate_backup::Restored;
use quorate_plan::{Admission, ClusterState, MemberName, Peer, Record, Side, transport::Listen};
use quorate_util::files::{self, FileError};

use super::{
    ProcessError, ProcessPlatform,
    folder::Folder,
    observe::readable_members,
    state::{RecordFile, Restore},
    work::Work,
};

/// What a restore replaces. The record comes last: it says whose the members are.
const REPLACED: [&str; 2] = ["members", "record.yaml"];

/// Prepares a folder in which the first member of a cluster is made, as if there were none yet. Names go on where those of the
/// former life ended, and the authorities are the same.
///
/// # Errors
/// When somebody restores this cluster already, or the file system refuses.
pub fn prepare(folder: &Folder, record: &RecordFile) -> Result<(Work, Folder), ProcessError> {
    let work = Work::begin(folder.restoring())?;
    let fresh = Folder::new(work.folder());
    for place in [folder.tls(), fresh.members()] {
        fs::create_dir_all(&place).map_err(|error| FileError::io("creating", &place, error))?;
    }
    symlink("../tls", fresh.tls()).map_err(|error| FileError::io("creating", &fresh.tls(), error))?;
    let mut first = record.clone();
    first.record.cluster_id = None;
    // A cluster that is there stays in plain text as long as nobody says otherwise, and to its clients this is no new one.
    let members = readable_members(folder)?;
    let plain = |side| {
        !members.is_empty()
            && members.iter().all(|(_, file)| file.transport.get(side).listen == Listen::Plain)
    };
    let disabled = || "Disabled".to_owned();
    if plain(Side::Peer) {
        let tls = first.spec.tls.get_or_insert_default();
        tls.peer.get_or_insert_default().mode.get_or_insert_with(disabled);
    }
    if plain(Side::Client) {
        let tls = first.spec.tls.get_or_insert_default();
        tls.client.get_or_insert_default().mode.get_or_insert_with(disabled);
    }
    files::write_yaml(&fresh.record(), &first)?;
    Ok((work, fresh))
}

impl ProcessPlatform {
    /// The folder of a member, and where its peers will reach it.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn place(&self, name: &MemberName) -> Result<(PathBuf, String), ProcessError> {
        let (folder, file) = self.members.member(name)?;
        let peer_url = file.ports.urls(Side::Peer, file.transport.peer.listen).pop().unwrap_or_default();
        Ok((folder.root().to_owned(), peer_url))
    }

    /// Records that a member has its data, and that it alone is the cluster.
    ///
    /// # Errors
    /// When that can't be written.
    pub fn record_restored(
        &self,
        name: &MemberName,
        token: &str,
        restored: &Restored,
        accepted: &RecordFile,
    ) -> Result<(), ProcessError> {
        let (_, peer_url) = self.place(name)?;
        let admission = Admission {
            state: ClusterState::New,
            initial_cluster: vec![Peer { name: name.0.clone(), url: peer_url }],
            token: token.to_owned(),
            id: Some(restored.member_id),
        };
        self.members.edit_member(name, |file| {
            file.admission = Some(admission);
            file.started = true;
        })?;
        let names = self.record_file()?.record;
        let record = RecordFile {
            restored: Some(Restore { revision: restored.revision, message: restored.message() }),
            record: Record { cluster_id: Some(restored.cluster_id), ..names },
            ..accepted.clone()
        };
        Ok(files::write_yaml(&self.folder.record(), &record)?)
    }
}

/// Puts what was made in the place of what is there. Only while no member runs, and nobody else looks after the folder.
///
/// # Errors
/// When the file system refuses. Then either nothing happened, or the next [`finish`] goes on.
pub fn commit(folder: &Folder) -> Result<Option<PathBuf>, FileError> {
    files::rename(&folder.restoring(), &folder.restored())?;
    finish(folder)
}

/// Ends a restore that was decided, wherever it stopped. Gives where the former data is now.
///
/// # Errors
/// When the file system refuses.
pub fn finish(folder: &Folder) -> Result<Option<PathBuf>, FileError> {
    let restored = folder.restored();
    if !restored.exists() {
        return Ok(None);
    }
    let former = restored.join("former");
    fs::create_dir_all(&former).map_err(|error| FileError::io("creating", &former, error))?;
    for name in REPLACED {
        let (fresh, place) = (restored.join(name), folder.root().join(name));
        // Once the new one has left, what is in its place is that.
        if fresh.exists() {
            if place.exists() {
                files::rename(&place, &former.join(name))?;
            }
            files::rename(&fresh, &place)?;
        }
    }
    // It is of the former life.
    files::remove(&folder.status())?;
    let mut kept = None;
    if !files::names(&former.join("members"))?.is_empty() {
        let time = format!("{:.3}", Timestamp::now()).replace(':', "-");
        let place = folder.replaced().join(time);
        fs::create_dir_all(folder.replaced()).map_err(|error| FileError::io("creating", &place, error))?;
        files::rename(&former, &place)?;
        kept = Some(place);
    }
    files::remove_folder(&restored)?;
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What [`finish`] renames, in its order.
    const MOVES: [(&str, &str); 5] = [
        ("members", "restored/former/members"),
        ("restored/members", "members"),
        ("record.yaml", "restored/former/record.yaml"),
        ("restored/record.yaml", "record.yaml"),
        ("restored/former", "replaced/before"),
    ];

    #[test]
    fn a_restore_that_was_decided_is_ended_wherever_it_stopped() {
        for done in 0..=MOVES.len() {
            let dir = tempfile::tempdir().unwrap();
            let folder = Folder::new(dir.path());
            let write = |path: &str, text: &str| {
                let path = dir.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            };
            let old = ["members/demo-a/member.yaml", "record.yaml", "status.yaml"];
            old.iter().for_each(|path| write(path, "old"));
            let new = ["restored/members/demo-b/member.yaml", "restored/record.yaml"];
            new.iter().for_each(|path| write(path, "new"));
            for place in ["restored/former", "replaced"] {
                fs::create_dir_all(dir.path().join(place)).unwrap();
            }
            for (from, to) in &MOVES[..done] {
                fs::rename(dir.path().join(from), dir.path().join(to)).unwrap();
            }
            finish(&folder).unwrap();
            let read = |path: &std::path::Path| fs::read_to_string(path).ok();
            assert_eq!(files::names(&folder.members()).unwrap(), ["demo-b"], "after {done} renames");
            assert_eq!(read(&folder.record()).as_deref(), Some("new"), "after {done} renames");
            let [kept] = &files::names(&folder.replaced()).unwrap()[..] else {
                panic!("after {done} renames")
            };
            let kept = folder.replaced().join(kept);
            assert_eq!(files::names(&kept.join("members")).unwrap(), ["demo-a"]);
            assert_eq!(read(&kept.join("record.yaml")).as_deref(), Some("old"));
            assert!(!folder.restored().exists() && !folder.status().exists());
            assert_eq!(finish(&folder).unwrap(), None, "it is ended once");
        }
    }
}
