//! The cluster of a folder, on this machine or over hosts: for the commands that only look at it, and so are the same for both.

use std::path::PathBuf;

use super::{Dir, exit::CommandError};
use crate::{
    engine::Observed,
    files,
    hosts::{Wish, admin::Admin},
    plan::{Incarnation, status::ClusterStatus},
    process::{
        Members, ProcessPlatform, backups::BackupsFile, binaries::Binaries, folder::Folder, state::RecordFile,
    },
};

/// Where the members of a folder's cluster are.
#[derive(Debug)]
pub enum Site {
    Machine(Folder),
    Hosts(Box<Admin>),
}

impl Site {
    pub fn of(dir: &Dir) -> Result<Self, CommandError> {
        let folder = Folder::new(&dir.dir);
        match dir.hosts() {
            Some(folder) => Ok(Self::Hosts(Box::new(Admin::open(folder)?))),
            None if folder.record().exists() => Ok(Self::Machine(folder)),
            None => Err(CommandError::no_cluster(&folder)),
        }
    }

    /// The accepted spec and the record.
    pub async fn record(&self) -> Result<RecordFile, CommandError> {
        match self {
            Self::Machine(folder) => {
                files::read_yaml(&folder.record())?.ok_or_else(|| CommandError::no_cluster(folder))
            }
            Self::Hosts(admin) => Ok(admin.survey().await?.replica.register.cluster),
        }
    }

    /// One look that changes nothing, and the status that the engine showed last.
    pub async fn glance(&self) -> Result<(Observed, Option<ClusterStatus>), CommandError> {
        match self {
            Self::Machine(folder) => {
                // One that can't be read tells nothing, as one that is not there.
                let shown = files::read_yaml(&folder.status()).ok().flatten();
                Ok((ProcessPlatform::new(folder.clone(), Binaries::default(), 0).glance()?, shown))
            }
            Self::Hosts(admin) => {
                let survey = admin.survey().await?;
                Ok((admin.glance(&survey.replica).await?, survey.engine.ok().map(|(_, status)| status)))
            }
        }
    }

    /// The flags that a member would be started with now.
    pub async fn flags(&self, member: &Incarnation) -> Result<Option<Vec<String>>, CommandError> {
        match self {
            Self::Machine(folder) => {
                Ok(Members::new(folder.clone(), Binaries::default()).flags(&member.name)?)
            }
            Self::Hosts(admin) => Ok(admin
                .flags(admin.survey().await?.replica.register.host(&member.node)?, &member.name)
                .await),
        }
    }

    /// An etcd on this machine, of the very version that a member runs.
    pub fn etcd(&self, member: &Incarnation) -> Result<PathBuf, String> {
        let Incarnation { name, version, .. } = member;
        match self {
            Self::Machine(folder) => Members::new(folder.clone(), Binaries::default())
                .program(name)
                .ok_or_else(|| format!("the process of {name} ended a moment ago; try it again")),
            Self::Hosts(admin) => admin.folder.binaries().get(*version).map(PathBuf::from).ok_or_else(|| {
                format!("this folder knows no etcd {version}: name one with `quorate up --etcd PATH`, or run this on a host")
            }),
        }
    }

    /// Where a backup is tried out.
    pub fn scratch(&self) -> PathBuf {
        match self {
            Self::Machine(folder) => folder.verifying(),
            Self::Hosts(admin) => admin.folder.scratch(),
        }
    }

    /// Changes what is known of backups.
    pub async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<(), CommandError> {
        match self {
            Self::Machine(folder) => BackupsFile::edit(folder, edit)?,
            Self::Hosts(admin) => {
                let mut backups = admin.survey().await?.replica.register.backups;
                edit(&mut backups);
                admin.wish(Wish::Backups(backups)).await?;
            }
        }
        Ok(())
    }
}
