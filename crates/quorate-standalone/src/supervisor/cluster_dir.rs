//! The layout of a local cluster's directory, which holds all of the cluster's state.

use std::path::{Path, PathBuf};

use quorate_plan::{MemberName, Side};

/// The directory of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDir {
    root: PathBuf,
}

impl ClusterDir {
    /// Creates a handle for a directory, which need not exist yet. The path is made absolute, because member
    /// processes are recognized by it.
    pub fn new(root: impl AsRef<Path>) -> Self {
        let root = root.as_ref();
        Self { root: std::path::absolute(root).unwrap_or_else(|_| root.to_owned()) }
    }

    /// Returns the path of the directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path of the manifest, which users and `quorate scale` edit.
    pub fn manifest(&self) -> PathBuf {
        self.root.join("cluster.yaml")
    }

    /// Returns the path of the status file, which the running `up` writes.
    pub fn status(&self) -> PathBuf {
        self.root.join("status.yaml")
    }

    /// Returns the path of the empty file that the running `up` rewrites after each reconcile pass.
    pub(crate) fn heartbeat(&self) -> PathBuf {
        self.root.join("heartbeat")
    }

    /// Returns the path of the cluster record, which holds the facts that cannot be observed again.
    pub fn record(&self) -> PathBuf {
        self.root.join("record.yaml")
    }

    /// Returns the path of the lock file that the running `up` holds.
    pub fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }

    /// Returns the path of the file that asks the running `up` to stop its members and exit.
    pub fn down_request(&self) -> PathBuf {
        self.root.join("down.request")
    }

    /// Returns the path of the file that requests a CA rotation. It contains the time of the request.
    pub fn rotation_request(&self) -> PathBuf {
        self.root.join("rotate-certificates.request")
    }

    /// Returns the path of the file that requests finishing or abandoning a migration.
    pub fn join_request(&self) -> PathBuf {
        self.root.join("join.request")
    }

    /// Returns the directory of the snapshots that are taken before a minor version change.
    pub fn snapshots(&self) -> PathBuf {
        self.root.join("snapshots")
    }

    /// Returns the path of the file with the results of backups.
    pub fn backups(&self) -> PathBuf {
        self.root.join("backups.yaml")
    }

    /// Returns the path of the file that counts crashes soon after the start of the backups.
    pub(crate) fn backup_attempts(&self) -> PathBuf {
        self.root.join("backups.attempts")
    }

    /// Returns the path of the random key that masks the digests in encrypted backups.
    pub(crate) fn digest_key(&self) -> PathBuf {
        self.root.join("backups.key")
    }

    /// Returns the work directory for the trial of a first member.
    pub(crate) fn trial_dir(&self) -> PathBuf {
        self.root.join(".trial")
    }

    /// Returns the work directory for verifying a backup.
    pub fn verifying(&self) -> PathBuf {
        self.root.join(".verify")
    }

    /// Returns the work directory for preparing a restore. See [`restore`](crate::local::restore).
    pub fn restoring(&self) -> PathBuf {
        self.root.join(".restore")
    }

    /// Returns the directory with restored data that the running `up` is asked to switch to.
    pub(crate) fn restore_request(&self) -> PathBuf {
        self.root.join("restore.request")
    }

    /// Returns the path that the [`Self::restoring`] directory is renamed to when the restore is committed.
    pub fn restored(&self) -> PathBuf {
        self.root.join("restored")
    }

    /// Returns the directory that keeps the data replaced by restores.
    pub fn replaced(&self) -> PathBuf {
        self.root.join("replaced")
    }

    /// Returns the directory with the CA certificate and the client certificate and key.
    pub fn tls(&self) -> PathBuf {
        self.root.join("tls")
    }

    /// Returns the directory with the admin credentials.
    pub fn login(&self) -> PathBuf {
        self.root.join("login")
    }

    /// Returns the path of the file that lists the credentials that the user has not supplied.
    pub(crate) fn leftovers(&self) -> PathBuf {
        self.root.join("leftovers.yaml")
    }

    /// Returns the path of the passwords and file names that were accepted with the users.
    pub(crate) fn logins(&self) -> PathBuf {
        self.root.join("logins.yaml")
    }

    /// Returns the directory that has a subdirectory for each user.
    pub fn users(&self) -> PathBuf {
        self.root.join("users")
    }

    /// Returns the directory of the peer or client CAs.
    pub fn authorities(&self, side: Side) -> PathBuf {
        self.tls().join("authorities").join(side.name())
    }

    /// Returns the directory that has a subdirectory for each member.
    pub fn members(&self) -> PathBuf {
        self.root.join("members")
    }

    /// Returns the directory of a member.
    pub fn member(&self, name: &MemberName) -> MemberDir {
        MemberDir { root: self.members().join(&name.0) }
    }
}

/// The directory of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDir {
    root: PathBuf,
}

impl MemberDir {
    /// The name of etcd's log file.
    pub(crate) const LOG: &str = "etcd.log";

    /// Returns the path of the directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path of the member's record, `member.yaml`.
    pub fn file(&self) -> PathBuf {
        self.root.join("member.yaml")
    }

    /// Returns etcd's data directory.
    pub fn data(&self) -> PathBuf {
        self.root.join("data")
    }

    /// Returns the directory with the member's peer or client certificate and key.
    pub fn certificate(&self, side: Side) -> PathBuf {
        self.root.join("tls").join(side.name())
    }

    /// Returns the path of the peer or client CA bundle that the member's process was started with.
    pub fn trust(&self, side: Side) -> PathBuf {
        self.root.join("tls").join(format!("{side}-ca.crt"))
    }

    /// Returns the path of etcd's log, which etcd rotates.
    pub fn log(&self) -> PathBuf {
        self.root.join(Self::LOG)
    }

    /// Returns the path of etcd's standard error, which has panics and output from before the log is opened.
    pub fn stderr(&self) -> PathBuf {
        self.root.join("stderr.log")
    }

    /// Returns the file with the path of the etcd binary that the member was last started with.
    pub(crate) fn binary(&self) -> PathBuf {
        self.root().join("etcd.path")
    }

    /// Returns the path of the file that identifies the member's process.
    pub fn pid(&self) -> PathBuf {
        self.root.join("pid")
    }

    /// Returns the path of the file that requests a restart. It contains the time of the request.
    pub fn restart_request(&self) -> PathBuf {
        self.root.join("restart.request")
    }

    /// Returns the path of the file that requests a replacement of the member.
    pub fn replace_request(&self) -> PathBuf {
        self.root.join("replace.request")
    }

    /// Returns `false` only if the data directory is proven to lack the member's Raft state.
    pub(crate) fn data_present(&self) -> bool {
        quorate_member::data_present(&self.data())
    }
}
