//! The guard's persistent state: marker files on the member's volume and in its Pod.

#![deny(clippy::disallowed_methods)]

use std::{
    io::ErrorKind,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use quorate_plan::{Admission, Contents};
use quorate_util::files::{self, FileError};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    protocol::DataReport,
    start_check::{Owner, VolumeMark},
};
use crate::data;

/// The paths of the guard's files on the volume and in the Pod directory.
#[derive(Debug, Clone)]
pub(crate) struct Markers {
    volume: PathBuf,
    pod: PathBuf,
}

impl Markers {
    /// Creates the paths from the volume's mount point and the directory that lasts as long as the Pod.
    pub(crate) fn new(volume: &Path, pod: &Path) -> Self {
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        Self { volume: absolute(volume), pod: absolute(pod) }
    }

    /// Returns etcd's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.volume.join("data")
    }

    /// Returns the directory for snapshots.
    pub(crate) fn snapshots(&self) -> PathBuf {
        self.volume.join("snapshots")
    }

    /// Returns the staging directory for a restore.
    pub(crate) fn restoring(&self) -> PathBuf {
        self.volume.join(".restore")
    }

    /// Returns the file that describes the restored data.
    pub(crate) fn restored(&self) -> PathBuf {
        self.volume.join("restored.txt")
    }

    /// Returns the file that holds the lineage of the restored data, as JSON.
    pub(crate) fn lineage(&self) -> PathBuf {
        self.volume.join("lineage.json")
    }

    fn volume_mark(&self) -> PathBuf {
        self.volume.join("quorate.json")
    }

    fn pod_mark(&self) -> PathBuf {
        self.pod.join("started")
    }

    fn admission(&self) -> PathBuf {
        self.pod.join("admission.json")
    }

    /// Observes the data directory, and whether a new etcd process could start on it.
    pub(crate) fn inspect(&self) -> DataReport {
        let path = self.data();
        let contents = data::contents(&path);
        let access = data::check_access(&path);

        match (contents, access, self.owner()) {
            (Contents::Absent, ..) => DataReport::Absent,
            (_, Err(error), _) => DataReport::Unreadable(self.describe_error(&error)),
            (Contents::Unreadable(error), ..) | (.., Owner::Unreadable(error)) => {
                DataReport::Unreadable(error)
            }
            (Contents::Truncated, ..) => DataReport::Truncated,
            (Contents::Present | Contents::Inspected(_) | Contents::Terminating, ..) => DataReport::Present,
        }
    }

    /// Reads the owner of the volume from its marker.
    pub(crate) fn owner(&self) -> Owner {
        let path = self.volume_mark();
        let text = match files::read(&path) {
            Ok(Some(text)) => text,
            Ok(None) => return Owner::Unmarked,
            Err(error) => return Owner::Unreadable(self.describe_error(&error)),
        };

        match serde_json::from_str(&text) {
            Ok(mark) => Owner::Marked(mark),
            Err(error) => Owner::Unreadable(format!(
                "{} is corrupt: {error}; this file identifies the owner of the volume, so restore it or bind another volume",
                path.display()
            )),
        }
    }

    /// Returns whether etcd was started before in this Pod.
    ///
    /// # Errors
    /// Fails if the marker cannot be checked.
    pub(crate) fn started_in_pod(&self) -> Result<bool, FileError> {
        files::exists(&self.pod_mark())
    }

    /// Records whether an exit of etcd is a crash, and returns whether the previous exit in this Pod was one.
    ///
    /// # Errors
    /// Fails if the marker cannot be checked or changed.
    pub(super) fn record_exit(&self, is_crash: bool) -> Result<bool, FileError> {
        self.replace_flag("crashed", is_crash)
    }

    /// Records whether the initial corruption check has just found that a single peer differs, and returns the previous
    /// record.
    ///
    /// # Errors
    /// Fails if the marker cannot be checked or changed.
    pub(super) fn record_single_dissenter(&self, is_found: bool) -> Result<bool, FileError> {
        self.replace_flag("single-dissenter", is_found)
    }

    /// Creates or deletes an empty file in the Pod's directory, and returns whether it existed.
    fn replace_flag(&self, name: &str, is_set: bool) -> Result<bool, FileError> {
        let marker = self.pod.join(name);
        let was_set = files::exists(&marker)?;

        if is_set {
            files::write(&marker, "")?;
        } else {
            files::remove(&marker)?;
        }
        Ok(was_set)
    }

    /// Returns the bootstrap settings from an earlier start request in this Pod.
    pub(crate) fn saved_admission(&self) -> Option<Admission> {
        read_json(&self.admission()).unwrap_or_else(|error| {
            tracing::warn!(error, "failed to read the saved start request; waiting for a new one");
            None
        })
    }

    /// Saves the bootstrap settings, so that they survive a container restart.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(crate) fn save_admission(&self, admission: &Admission) -> Result<(), FileError> {
        write_json(&self.admission(), admission)
    }

    /// Records that etcd is about to start. From then on, an empty data directory means that data was lost.
    ///
    /// # Errors
    /// Fails if a marker cannot be written.
    pub(crate) fn mark(&self, mark: &VolumeMark) -> Result<(), FileError> {
        if self.owner() != Owner::Marked(mark.clone()) {
            write_json(&self.volume_mark(), mark)?;
        }
        if !self.started_in_pod()? {
            files::write(&self.pod_mark(), "")?;
        }
        Ok(())
    }

    /// Describes a failed access to the volume, with its owner if permission was denied. Kubernetes does not
    /// change the ownership of some volume types, such as hostPath and NFS.
    pub(crate) fn describe_error(&self, error: &FileError) -> String {
        // A container that starts on a read-only mount keeps that flag after the node has remounted the volume.
        if let FileError::Io { operation, path, source } = error
            && source.kind() == ErrorKind::ReadOnlyFilesystem
        {
            return format!(
                "{operation} {} failed: {source}; repair the volume on its node; a PVC may then stay read-only until you \
                 delete the Pod",
                path.display()
            );
        }

        let is_denied =
            matches!(error, FileError::Io { source, .. } if source.kind() == ErrorKind::PermissionDenied);
        // The mount point may belong to root although the data belongs to the user who ran etcd.
        match std::fs::metadata(self.data()).or_else(|_| std::fs::metadata(&self.volume)) {
            Ok(volume) if is_denied => format!(
                "{error}: the volume belongs to user {} and group {}, but the container runs as user {}; \
                 change the owner of the volume, or run as its owner by setting \
                 spec.podTemplate.spec.securityContext",
                volume.uid(),
                volume.gid(),
                rustix::process::geteuid().as_raw()
            ),
            _ => error.to_string(),
        }
    }

    /// Removes both start markers.
    ///
    /// # Errors
    /// Fails if a marker cannot be deleted.
    pub(crate) fn unmark(&self) -> Result<(), FileError> {
        files::remove(&self.volume_mark())?;
        files::remove(&self.pod_mark())
    }
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, String> {
    let text = files::read(path).map_err(|error| error.to_string())?;
    text.map(|text| serde_json::from_str(&text))
        .transpose()
        .map_err(|error| format!("{} is corrupt: {error}", path.display()))
}

fn write_json<T: Serialize>(path: &Path, value: &T) -> Result<(), FileError> {
    let text = serde_json::to_string(value)
        .map_err(|error| FileError::io("writing", path, std::io::Error::other(error)))?;
    files::write(path, &text)
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterState, MemberName};

    use super::*;

    #[test]
    fn the_advice_for_a_read_only_volume_applies_to_a_pod() {
        let volume = Path::new("/volume");
        let error = FileError::io("opening", volume, rustix::io::Errno::ROFS.into());
        let message = Markers::new(volume, volume).describe_error(&error);
        assert!(
            message.contains("Read-only file system") && message.ends_with("delete the Pod"),
            "{message}"
        );
    }

    #[test]
    fn markers_are_written_read_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (volume, pod) = (dir.path().join("volume"), dir.path().join("pod"));
        for item in [&volume, &pod] {
            std::fs::create_dir(item).unwrap();
        }
        let markers = Markers::new(&volume, &pod);
        assert_eq!((markers.owner(), markers.started_in_pod().unwrap()), (Owner::Unmarked, false));
        let mark = VolumeMark { name: MemberName("demo-a".into()), uid: "u-1".into(), started: true };
        markers.mark(&mark).unwrap();
        assert_eq!((markers.owner(), markers.started_in_pod().unwrap()), (Owner::Marked(mark.clone()), true));
        std::fs::write(volume.join("quorate.json"), "{").unwrap();
        assert!(
            matches!(markers.owner(), Owner::Unreadable(reason) if reason.contains("quorate.json is corrupt"))
        );
        markers.unmark().unwrap();
        assert_eq!((markers.owner(), markers.started_in_pod().unwrap()), (Owner::Unmarked, false));
        std::fs::remove_dir(&volume).unwrap();
        let error = markers.mark(&mark).unwrap_err().to_string();
        assert!(error.starts_with("writing ") && error.contains("quorate.json"), "{error}");
    }

    #[test]
    fn a_permission_error_names_the_owner_of_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        let markers = Markers::new(dir.path(), dir.path());
        let refusal =
            |kind: ErrorKind| markers.describe_error(&FileError::io("writing", dir.path(), kind.into()));
        let user = rustix::process::geteuid().as_raw();
        let denied = refusal(ErrorKind::PermissionDenied);
        assert!(denied.contains(&format!("the volume belongs to user {user} and group")), "{denied}");
        assert!(!refusal(ErrorKind::StorageFull).contains("belongs to"));
    }

    #[test]
    fn an_admission_is_saved_and_a_corrupt_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let markers = Markers::new(dir.path(), dir.path());
        assert_eq!(markers.saved_admission(), None);
        let admission = Admission {
            state: ClusterState::Existing,
            initial_cluster: Vec::new(),
            token: "t".into(),
            id: None,
        };
        markers.save_admission(&admission).unwrap();
        assert_eq!(markers.saved_admission(), Some(admission));
        std::fs::write(dir.path().join("admission.json"), "nonsense").unwrap();
        assert_eq!(markers.saved_admission(), None);
    }
}
