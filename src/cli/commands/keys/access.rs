//! How the commands reach a cluster's members and its backup store, and the implementation for local mode and hosts.

use std::{
    cell::{Cell, RefCell},
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    rc::{Rc, Weak},
    sync::Arc,
};

use quorate_api::BackupPolicy;
use quorate_backup::EtcdBinaries;
use quorate_etcd::{MemberClient, http::Http};
use quorate_plan::{Policy, configuration::options_in_effect, maintenance::quota};
use quorate_reconciler::{Clients, observe_world};
use quorate_standalone::{
    access::{ClusterAccess, check_clock},
    restorer,
    supervisor::{binaries::Binaries, work_dir::WorkDir},
};

use super::stored::{Messages, Query, ScratchEtcd, messages};
use crate::cli::ui::exit::CommandError;

/// A cluster as the commands need it.
pub(crate) struct Cluster {
    /// The cluster's name in a backup store.
    pub owner: String,
    pub policy: Option<BackupPolicy>,
    /// Whether the store in `spec.backup` may have another history under this name.
    pub may_share_store: bool,
    /// The size limit of the database, if it has one.
    pub quota: Option<i64>,
    /// The voters with the administrator's credentials, the leader first.
    pub clients: Vec<MemberClient>,
    /// The words of a `restore` command that select this cluster from any directory.
    pub restore_command: Vec<Vec<u8>>,
}

/// Access to the keys of a cluster on one platform.
pub(crate) trait KeyAccess {
    /// Describes the cluster, without changing it.
    async fn describe(&self) -> Result<Cluster, CommandError>;

    /// Starts reading a past state from a backup store. `etcd` holds the binaries from `--etcd`.
    async fn stored<'a>(&'a self, query: Query, etcd: &'a [PathBuf]) -> Result<Messages<'a>, CommandError>;

    /// Deletes whatever remains of the past states once their streams have been dropped.
    async fn clean_up(&self) {}
}

/// The [`KeyAccess`] for a cluster whose members and store this machine can reach.
pub(crate) struct Direct<'a, C> {
    cluster: &'a C,
    dir: &'a Path,
    /// The scratch directory, while a past state uses it. The two states of a diff share its lock.
    work: RefCell<Weak<WorkDir>>,
    opened: Cell<usize>,
}

impl<'a, C: ClusterAccess> Direct<'a, C> {
    pub(crate) fn new(cluster: &'a C, dir: &'a Path) -> Self {
        Self { cluster, dir, work: RefCell::default(), opened: Cell::default() }
    }

    async fn scratch_etcd(&self, etcd: &[PathBuf]) -> Result<ScratchEtcd<Rc<WorkDir>>, CommandError> {
        let binaries = self.etcd_binaries(etcd).await?;

        let existing = self.work.borrow().upgrade();
        let work = match existing {
            Some(work) => work,
            None => Rc::new(WorkDir::begin_when_unlocked(self.cluster.scratch()).await?),
        };
        self.work.replace(Rc::downgrade(&work));

        let number = self.opened.replace(self.opened.get() + 1);
        Ok(ScratchEtcd { binaries, scratch: work.path().join(number.to_string()), guard: work })
    }

    /// Returns the named binaries, or else those of the newest member, which can open the data of all others.
    async fn etcd_binaries(&self, etcd: &[PathBuf]) -> Result<EtcdBinaries, CommandError> {
        let members = self.cluster.observed().await?.members;
        let newest = members
            .iter()
            .filter(|member| member.running())
            .max_by_key(|member| member.version);
        if etcd.is_empty()
            && let Some(member) = newest
        {
            return Ok(EtcdBinaries::locate(&self.cluster.etcd(member)?)?);
        }

        let record = self.cluster.read_record().await?;
        let binaries = Binaries::find(etcd).await?;
        Ok(restorer::etcd_binaries(&record, &binaries)?)
    }
}

impl<C: ClusterAccess> KeyAccess for Direct<'_, C> {
    async fn describe(&self) -> Result<Cluster, CommandError> {
        let record = self.cluster.read_record().await?;
        let observed = self.cluster.observed().await?;
        let endpoints = observed.endpoints.clone();
        let http = Http::with(observed.credentials.clone());

        let world = observe_world(observed, &mut Clients::new(Arc::default()), Policy::default(), None).await;
        check_clock(&world)?;

        // A member that was too slow to report may still serve, so it is only tried last.
        let mut voters: Vec<_> = world
            .members
            .iter()
            .filter(|member| member.report.as_ref().map_or(member.running(), |report| !report.learner))
            .collect();
        voters.sort_by_key(|member| {
            member
                .report
                .as_ref()
                .map(|report| (report.ready, report.leader == Some(report.id)))
        });
        let endpoints = voters.into_iter().rev().filter_map(|member| endpoints.get(&member.name));

        let dir = std::path::absolute(self.dir)?.into_os_string().into_vec();
        Ok(Cluster {
            owner: record.name,
            may_share_store: record.spec.backup.is_some(),
            policy: record.spec.backup,
            quota: quota(&options_in_effect(&world)),
            clients: endpoints
                .map(|endpoint| MemberClient::new(endpoint.clone(), http.clone(), None).with_long_deadlines())
                .collect(),
            restore_command: vec!["quorate".into(), "restore".into(), "--dir".into(), dir],
        })
    }

    async fn stored<'a>(&'a self, query: Query, etcd: &'a [PathBuf]) -> Result<Messages<'a>, CommandError> {
        let store = query.source.store.clone();
        let check_store = async move { self.cluster.check_store(&store).await.map_err(CommandError::from) };
        Ok(messages(query, check_store, self.scratch_etcd(etcd)))
    }
}
