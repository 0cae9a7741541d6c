//! Runs `spec.backup` in the leading agent. Every agent identifies a store in a directory.

use std::{convert::Infallible, path::PathBuf, rc::Rc, time::Duration};

use quorate_api::BackupStore;
use quorate_backup::{Protection, store::directory_id};
use quorate_plan::{Member, status::ClusterStatus};
use quorate_reconciler::Observed;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tracing::error;

use super::Agent;
use crate::{
    access::ClusterAccess,
    backups::{
        BackupAccess,
        policy::{Backups, Settled},
        try_store,
    },
    error::{HostsError, Result},
    hosts::{ChangeRequest, access::replica_protection, admin::Admin, platform::HostsPlatform, share},
    supervisor::{backups::BackupsFile, state::RecordFile},
};

/// How long to retry saving the result of a backup. Writes fail while etcd elects a leader.
const SAVE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const STORE_ID_INTERVAL: Duration = Duration::from_secs(3);

impl Agent {
    /// Keeps the ID of the backup store up to date for the agent's report.
    pub(super) async fn read_store_id(&self) -> Infallible {
        loop {
            self.store_id.replace(self.current_store_id().await);
            sleep(STORE_ID_INTERVAL).await;
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the ID is then unknown, and the backups report an unusable store"
    )]
    async fn current_store_id(&self) -> Option<(String, String)> {
        let path = share::directory(&self.replica()?.state)?;
        let id = directory_id(&path, Some(uuid::Uuid::new_v4().to_string())).await.ok()??;
        Some((path, id))
    }

    /// Tries a store. If it passes, the next report has its ID.
    pub(super) async fn try_store(&self, name: &str, store: &BackupStore) -> Result<()> {
        try_store(name, store)
            .await
            .map_err(|error| HostsError::Refused(error.to_string()))?;
        self.store_id.replace(self.current_store_id().await);
        Ok(())
    }

    /// Takes the scheduled backups and records the change log while this agent leads. `generation` has the generation of
    /// the spec while the cluster is available.
    pub(super) async fn run_backups(&self, generation: watch::Receiver<Settled>) {
        let Some(platform) = self.leading.borrow().clone() else {
            return;
        };
        let admin = match Admin::open(self.dir.clone()) {
            Ok(admin) => admin,
            Err(error) => {
                error!(%error, "cannot run scheduled backups or record changes");
                return;
            }
        };

        let cluster = LeaderAccess { platform, admin };
        let HostsPlatform { recording, check, backlog, .. } = &*cluster.platform;
        Backups::new(&cluster, &self.dir, recording, check, backlog.clone())
            .follow(generation)
            .await;
    }
}

/// The leading agent's access to its cluster. It reads and changes the cluster state directly.
struct LeaderAccess {
    platform: Rc<HostsPlatform>,
    admin: Admin,
}

impl BackupAccess for LeaderAccess {
    async fn protection(&self) -> Result<Protection> {
        replica_protection(&self.platform.replica())
    }

    async fn published_status(&self) -> Result<Option<ClusterStatus>> {
        Ok(self.platform.status())
    }
}

impl ClusterAccess for LeaderAccess {
    async fn read_record(&self) -> Result<RecordFile> {
        Ok(self.platform.replica().state.cluster.clone())
    }

    async fn observed(&self) -> Result<Observed> {
        self.admin.probe(&self.platform.replica()).await
    }

    fn etcd(&self, member: &Member) -> Result<PathBuf> {
        self.admin.etcd(member)
    }

    fn scratch(&self) -> PathBuf {
        self.admin.scratch()
    }

    async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<()> {
        let mut backups = self.platform.replica().state.backups.clone();
        edit(&mut backups);

        let deadline = Instant::now() + SAVE_TIMEOUT;
        loop {
            match self.platform.request_change(ChangeRequest::Backups(backups.clone())).await {
                Err(HostsError::Failed(_)) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
                result => return result.map(drop),
            }
        }
    }
}
