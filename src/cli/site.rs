//! Uniform access to a cluster in local mode or on hosts, for commands that work the same way on both.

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

/// Where the members of the cluster in a directory run.
#[derive(Debug)]
pub enum Site {
    Machine(Folder),
    Hosts(Box<Admin>),
}

impl Site {
    pub fn of(dir: &Dir) -> Result<Self, CommandError> {
        let folder = Folder::new(&dir.dir);
        match dir.place() {
            super::target::Place::Hosts(folder) => Ok(Self::Hosts(Box::new(Admin::open(folder)?))),
            _ if folder.record().exists() => Ok(Self::Machine(folder)),
            _ => Err(CommandError::no_cluster(&folder)),
        }
    }

    /// Returns the cluster record, which includes the accepted spec.
    pub async fn record(&self) -> Result<RecordFile, CommandError> {
        match self {
            Self::Machine(folder) => {
                files::read_yaml(&folder.record())?.ok_or_else(|| CommandError::no_cluster(folder))
            }
            Self::Hosts(admin) => Ok(admin.survey().await?.replica.register.cluster),
        }
    }

    /// Observes the cluster without changing it, and also returns the last published status.
    pub async fn glance(&self) -> Result<(Observed, Option<ClusterStatus>), CommandError> {
        match self {
            Self::Machine(folder) => {
                // An unreadable status is treated as a missing status.
                let shown = files::read_yaml(&folder.status()).ok().flatten();
                Ok((ProcessPlatform::new(folder.clone(), Binaries::default(), 0).glance()?, shown))
            }
            Self::Hosts(admin) => {
                let survey = admin.survey().await?;
                Ok((admin.glance(&survey.replica).await?, survey.engine.ok().map(|(_, status)| status)))
            }
        }
    }

    /// Returns the etcd flags that a member would start with.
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

    /// Returns the path of a local etcd binary with the exact version that `member` runs.
    pub fn etcd(&self, member: &Incarnation) -> Result<PathBuf, String> {
        let Incarnation { name, version, .. } = member;
        match self {
            Self::Machine(folder) => Members::new(folder.clone(), Binaries::default())
                .program(name)
                .ok_or_else(|| format!("the etcd process of member {name} has just exited; try again")),
            Self::Hosts(admin) => admin.folder.binaries().get(*version).map(PathBuf::from).ok_or_else(|| {
                format!(
                    "no etcd {version} binary is known for this cluster directory; add one with \
                     `quorate up --etcd PATH`, or run this command on a host"
                )
            }),
        }
    }

    /// Returns the scratch directory for verifying backups.
    pub fn scratch(&self) -> PathBuf {
        match self {
            Self::Machine(folder) => folder.verifying(),
            Self::Hosts(admin) => admin.folder.scratch(),
        }
    }

    /// Updates the stored backup status.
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
