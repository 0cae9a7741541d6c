//! The directory of an agent or an administrator. Both contain what a command needs to reach the agents.
//!
//! ```text
//! agents.pem               the agent CA and its key, which grants full control of the cluster
//! register.json            the newest known cluster state; on a host, with the keys of etcd's CAs
//! tls/                     as in local mode: ca.crt, client.crt and client.key are for clients
//! etcd/VERSION/            administrator only: copies of the binaries that were passed to `up`
//! agent.yaml               agent only: the agent ID and the member that was created last
//! listen.json              agent only: its port and addresses, unless they are the defaults
//! members/                 may be a separate disk
//! members/.disk            marks the disk on which that member was created
//! members/NAME/            as in local mode
//! members/.removed/NAME/   a removed member
//! members/.restore/        restored data for a seed member
//! ```

use std::{
    ops::Deref,
    path::{Path, PathBuf},
};

use quorate_util::files::{self, FileError};

use super::stored_state::{FORMAT, Replica};
use crate::{
    error::Result,
    supervisor::{
        binaries::{Binaries, INSTALLED},
        cluster_dir::ClusterDir,
    },
};

/// The agent directory that `up` creates on each host.
pub const AGENT: &str = "/var/lib/quorate";
/// Where `up` installs `VERSION/etcd` and `VERSION/etcdutl`. Owned by root, because root runs these binaries
/// too.
pub const ETCD_BINARY_DIR: &str = INSTALLED;
/// Holds a directory for each etcd user whose credentials a Unix group can read.
pub(super) const SHARED: &str = "/var/lib/quorate-users";
/// Holds an executable for each etcd user whose service is notified of new credentials.
pub(super) const HOOKS: &str = "/etc/quorate/hooks";

/// The directory of a multi-host cluster.
#[derive(Debug, Clone)]
pub struct HostDir(pub ClusterDir);

impl Deref for HostDir {
    type Target = ClusterDir;

    fn deref(&self) -> &ClusterDir {
        &self.0
    }
}

impl HostDir {
    /// Returns the directory at `path` if it belongs to a multi-host cluster.
    pub fn at(path: &Path) -> Option<Self> {
        let dir = Self(ClusterDir::new(path));
        dir.authority().exists().then_some(dir)
    }

    /// Returns whether this is an agent's directory. Commands do not write cluster files there.
    pub fn is_of_agent(&self) -> bool {
        !matches!(files::exists(&self.agent()), Ok(false))
    }

    /// Returns the etcd binaries that are installed for an agent or kept for an administrator.
    pub fn binaries(&self) -> Binaries {
        if self.is_of_agent() {
            Binaries::installed(Path::new(ETCD_BINARY_DIR))
        } else {
            Binaries::installed(&self.binary_copies())
        }
    }

    /// Returns the directory for a command's large temporary files. Each user has a separate one, because the
    /// agent cannot delete files that root left behind.
    pub fn scratch(&self) -> PathBuf {
        self.root().join(format!(".scratch-{}", rustix::process::geteuid().as_raw()))
    }

    pub(super) fn authority(&self) -> PathBuf {
        self.root().join("agents.pem")
    }

    pub(super) fn state_file(&self) -> PathBuf {
        self.root().join("register.json")
    }

    pub(super) fn binary_copies(&self) -> PathBuf {
        self.root().join("etcd")
    }

    pub(super) fn agent(&self) -> PathBuf {
        self.root().join("agent.yaml")
    }

    pub(super) fn listen(&self) -> PathBuf {
        self.root().join("listen.json")
    }

    pub(super) fn disk_mark(&self) -> PathBuf {
        self.members().join(".disk")
    }

    pub(super) fn removed(&self) -> PathBuf {
        self.members().join(".removed")
    }

    pub(super) fn seeds(&self) -> PathBuf {
        self.members().join(".restore")
    }

    pub(super) fn read_replica(&self) -> Result<Option<Replica>> {
        let Some(text) = files::read(&self.state_file())? else {
            return Ok(None);
        };

        let invalid = |reason| FileError::Invalid(self.state_file(), reason);
        // The parser's message is omitted because it may quote a private key.
        let replica: Replica = serde_json::from_str(&text)
            .map_err(|error| invalid(format!("cannot parse line {}", error.line())))?;

        match replica.state.format {
            FORMAT => Ok(Some(replica)),
            other => Err(invalid(format!("format {other} requires a newer version of Quorate")).into()),
        }
    }

    pub(super) fn write_replica(&self, replica: &Replica) -> Result<()> {
        Ok(files::write_private(&self.state_file(), &serde_json::to_string_pretty(replica)?)?)
    }
}
