//! The folder of an agent, and that of an admin. Both have what a command needs to reach the agents.
//!
//! ```text
//! agents.pem               the agents' authority with its key: who has it may do everything
//! register.json            the newest register that was seen; on a host with the keys of etcd's authorities
//! tls/                     as on one machine: ca.crt, client.crt and client.key are for clients
//! etcd/VERSION/            an admin's: links to the programs that `up` was given
//! agent.yaml               an agent's: its ID, and the member that it made last
//! members/                 may be a disk of its own
//! members/.disk            says that this is the disk on which that member was made
//! members/NAME/            as on one machine
//! members/.removed/NAME/   a former member
//! members/.restore/        data that is to become that of a first member
//! ```

use std::{
    ops::Deref,
    path::{Path, PathBuf},
};

use quorate_util::files::{self, FileError};

use super::{
    error::Result,
    register::{FORMAT, Replica},
};
use crate::process::{binaries::Binaries, folder::Folder};

/// Where `up` gives an agent its folder.
pub const AGENT: &str = "/var/lib/quorate";
/// Where `up` installs `VERSION/etcd` and `VERSION/etcdutl`. It is root's, who runs them too.
pub const PROGRAMS: &str = "/usr/local/lib/quorate/etcd";

/// The folder of a cluster over hosts.
#[derive(Debug, Clone)]
pub struct HostFolder(pub Folder);

impl Deref for HostFolder {
    type Target = Folder;

    fn deref(&self) -> &Folder {
        &self.0
    }
}

impl HostFolder {
    /// The folder at a path, if it is one of these.
    pub fn at(path: &Path) -> Option<Self> {
        Some(Self(Folder::new(path))).filter(|folder| folder.authority().exists())
    }

    /// Whether it is an agent's, in which no command writes.
    pub fn is_of_agent(&self) -> bool {
        self.agent().exists()
    }

    /// The programs of etcd that belong to it.
    pub fn binaries(&self) -> Binaries {
        Binaries::installed(&if self.is_of_agent() { PROGRAMS.into() } else { self.links() })
    }

    /// Where a command keeps large files for a while. One for each user: the agent can't clear away what root left.
    pub fn scratch(&self) -> PathBuf {
        self.root().join(format!(".scratch-{}", rustix::process::geteuid().as_raw()))
    }

    pub(super) fn authority(&self) -> PathBuf {
        self.root().join("agents.pem")
    }

    pub(super) fn register(&self) -> PathBuf {
        self.root().join("register.json")
    }

    pub(super) fn links(&self) -> PathBuf {
        self.root().join("etcd")
    }

    pub(super) fn agent(&self) -> PathBuf {
        self.root().join("agent.yaml")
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
        let Some(text) = files::read(&self.register())? else { return Ok(None) };
        let invalid = |why| FileError::Invalid(self.register(), why);
        // Without the reader's own words, which may quote a key.
        let replica: Replica = serde_json::from_str(&text)
            .map_err(|error| invalid(format!("line {} can't be read", error.line())))?;
        match replica.register.format {
            FORMAT => Ok(Some(replica)),
            other => Err(invalid(format!("it has format {other}, which a later Quorate reads")).into()),
        }
    }

    pub(super) fn write_replica(&self, replica: &Replica) -> Result<()> {
        Ok(files::write_private(&self.register(), &serde_json::to_string_pretty(replica)?)?)
    }
}
