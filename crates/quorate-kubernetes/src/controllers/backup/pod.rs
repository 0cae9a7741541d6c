//! Reconciles one EtcdBackup: creates its Pod and reports the Pod's progress in the status.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdBackup;
use quorate_plan::status::ConditionType;
use tracing::info;

use super::status::{Stage, of_pod, start_timed_out, status};
use crate::{
    cache::{
        cached::{BackupView, MemberView},
        store::{Key, Store},
    },
    controllers::reconcile::Requeue,
    error::CallError,
    platform::cluster::Shared,
    render,
};

/// How often an unfinished backup is reconciled. Its Pod lacks the cluster label, so no watch reports it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether a backup is unfinished and not being deleted.
fn is_unfinished(backup: &EtcdBackup) -> bool {
    backup.metadata.deletion_timestamp.is_none()
        && backup.status.as_ref().is_none_or(|status| !status.is_over())
}

/// Reconciles a backup, unless it is finished.
pub(super) async fn reconcile(key: Key, backups: &Store<BackupView>, shared: &Shared) -> Requeue {
    let found = backups.get(&key.namespace, &key.name).and_then(|view| view.object.clone());
    let Some(backup) = found.as_deref().filter(|backup| is_unfinished(backup)) else { return Ok(None) };
    let before = backup.status.clone().unwrap_or_default();
    let Key { namespace, name } = &key;
    let pod = shared.writer.pod(namespace, name).await?;
    let mut stage = match &pod {
        None => create_pod(backup, shared).await?,
        Some(pod) if pod.owner_references().iter().any(|owner| Some(&owner.uid) == backup.uid().as_ref()) => {
            of_pod(pod)
        }
        Some(_) => Stage::Ended(Err(format!(
            "Pod {name} already exists and does not belong to this EtcdBackup; create an EtcdBackup with \
             another name"
        ))),
    };
    if let Some(why) = start_timed_out(&stage, &before, Timestamp::now()) {
        if let Some(pod) = &pod {
            shared.writer.delete_of_backups(pod).await?;
        }
        stage = Stage::Ended(Err(why));
    }
    let now = status(&stage, &before, Timestamp::now());
    if now != before {
        backups.learn(BackupView::of(Ok(shared.writer.write_backup_status(backup, &now).await?)));
    }
    Ok((!now.is_over()).then_some(POLL_INTERVAL))
}

async fn create_pod(backup: &EtcdBackup, shared: &Shared) -> Result<Stage, CallError> {
    let (namespace, name) = (backup.namespace().unwrap_or_default(), &backup.spec.cluster);
    let Some(cluster) = shared.writer.stores.clusters.get(&namespace, name) else {
        return Ok(Stage::Waits(format!("EtcdCluster {name} not found in namespace {namespace}")));
    };
    let status = cluster.object.as_ref().ok().and_then(|cluster| cluster.status.as_ref());
    let available = status.is_some_and(|status| status.holds(ConditionType::Available));
    let members = voters(shared, &namespace, name);
    let members: Vec<_> = members.iter().map(|member| &member.object).collect();
    let pod =
        match render::backup_pod(backup, &members, &shared.surroundings(&namespace)).filter(|_| available) {
            Some(Ok(pod)) => pod,
            Some(Err(error)) => return Ok(Stage::Ended(Err(error.to_string()))),
            None => return Ok(Stage::Waits(format!("EtcdCluster {name} is not available"))),
        };
    match shared.writer.make_backup_pod(&pod).await {
        Ok(pod) => {
            info!(backup = backup.name_any(), namespace, "created backup Pod");
            Ok(of_pod(&pod))
        }
        // For example, a ResourceQuota is exhausted.
        Err(error) if error.refused() => Ok(Stage::Waits(error.to_string())),
        Err(error) => Err(error),
    }
}

/// Returns the voters that hold the cluster's current data. A member that is being restored with replacement
/// data is excluded.
pub(super) fn voters(shared: &Shared, namespace: &str, name: &str) -> Vec<Arc<MemberView>> {
    let stores = &shared.writer.stores;
    let cluster = stores.clusters.get(namespace, name).and_then(|view| view.object.clone().ok());
    let succeeds = |member: &MemberView| {
        cluster.as_ref().is_some_and(|cluster| render::succeeds(&member.object, cluster))
    };
    let mut members = stores.members_of(namespace, name);
    members.retain(|member| member.votes() && !member.identity.deleting && !succeeds(member));
    members
}
