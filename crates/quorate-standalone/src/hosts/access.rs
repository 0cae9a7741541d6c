//! Direct access to a cluster on hosts, through its agents.

use std::{collections::BTreeMap, path::PathBuf};

use quorate_api::BackupStore;
use quorate_backup::{ClusterCredentials, Protection};
use quorate_plan::{Member, Sides, status::ClusterStatus};
use quorate_reconciler::Observed;

use super::{ChangeRequest, admin::Admin, stored_state::Replica};
use crate::{
    access::ClusterAccess,
    backups::{BackupAccess, secrets::protection},
    error::HostsError,
    supervisor::{backups::BackupsFile, state::RecordFile},
};

impl ClusterAccess for Admin {
    async fn read_record(&self) -> Result<RecordFile, HostsError> {
        Ok(self.survey().await?.replica.state.cluster)
    }

    async fn observed(&self) -> Result<Observed, HostsError> {
        self.probe(&self.survey().await?.replica).await
    }

    fn etcd(&self, Member { version, .. }: &Member) -> Result<PathBuf, HostsError> {
        self.dir.binaries().compatible(*version).map(PathBuf::from).ok_or_else(|| {
            HostsError::Failed(format!(
                "no etcd {version} binary is known for this cluster directory; add one with \
                 `quorate up --etcd PATH`, or run this command on a host"
            ))
        })
    }

    fn scratch(&self) -> PathBuf {
        self.dir.scratch()
    }

    async fn check_store(&self, store: &BackupStore) -> Result<(), HostsError> {
        self.check_share(&self.survey().await?.replica.state, store).await
    }

    async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<(), HostsError> {
        let mut backups = self.survey().await?.replica.state.backups;
        edit(&mut backups);
        self.request_change(ChangeRequest::Backups(backups)).await.map(drop)
    }
}

impl BackupAccess for Admin {
    async fn protection(&self) -> Result<Protection, HostsError> {
        replica_protection(&self.survey().await?.replica)
    }

    async fn published_status(&self) -> Result<Option<ClusterStatus>, HostsError> {
        Ok(self.survey().await?.leader.ok().map(|(_, status)| status))
    }
}

/// Returns the protection of a cluster on hosts.
pub(super) fn replica_protection(replica: &Replica) -> Result<Protection, HostsError> {
    let state = &replica.state;

    // The UID alone would not do, because it is in etcd and so in every unencrypted backup. With a rotated password,
    // the cluster would no longer recognize its timeline.
    let original = replica.original_password().map_or("", |password| password.reveal());
    let secret = [state.cluster.uid.as_str(), original].concat();

    protection(&state.cluster, secret, || {
        // A restored cluster would take the user's own CA for one that issues certificates only to administrators.
        let authorities: Sides<BTreeMap<_, _>> = Sides::each(|side| {
            if state.trusts_own_ca(side) {
                BTreeMap::new()
            } else {
                replica.entries(side)
            }
        });
        Ok(ClusterCredentials {
            is_managed: Sides::each(|side| !authorities.get(side).is_empty()),
            authorities,
            password: replica.password.clone(),
            cluster_uid: Some(state.cluster.uid.clone()),
        })
    })
}
