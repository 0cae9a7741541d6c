//! One EtcdBackup: its Pod is made, and what becomes of that is shown.

use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdBackup;
use tracing::info;

use super::status::{Stage, given_up, of_pod, status};
use crate::{cache::cached::MemberView, error::CallError, platform::cluster::Shared, render};

/// Whether something is still to be done for a backup.
pub(super) fn is_open(backup: &EtcdBackup) -> bool {
    backup.metadata.deletion_timestamp.is_none()
        && backup.status.as_ref().is_none_or(|status| !status.is_over())
}

/// One look at such a backup.
pub(super) async fn reconcile(backup: &EtcdBackup, shared: &Shared) -> Result<(), CallError> {
    let before = backup.status.clone().unwrap_or_default();
    let name = backup.name_any();
    let pod = shared.writer.pod(&backup.namespace().unwrap_or_default(), &name).await?;
    let mut stage = match &pod {
        None => make_pod(backup, shared).await?,
        Some(pod) if pod.owner_references().iter().any(|owner| Some(&owner.uid) == backup.uid().as_ref()) => {
            of_pod(pod)
        }
        Some(_) => Stage::Ended(Err(format!(
            "there is a Pod {name} that is not the operator's; make an EtcdBackup with another name"
        ))),
    };
    if let Some(why) = given_up(&stage, &before, Timestamp::now()) {
        if let Some(pod) = &pod {
            shared.writer.delete_of_backups(pod).await?;
        }
        stage = Stage::Ended(Err(why));
    }
    let now = status(&stage, &before, Timestamp::now());
    if now != before {
        shared.writer.show_backup(backup, &now).await?;
    }
    Ok(())
}

async fn make_pod(backup: &EtcdBackup, shared: &Shared) -> Result<Stage, CallError> {
    let (namespace, name) = (backup.namespace().unwrap_or_default(), &backup.spec.cluster);
    let Some(cluster) = shared.writer.stores.clusters.get(&namespace, name) else {
        return Ok(Stage::Waits(format!("there is no EtcdCluster {name} in namespace {namespace}")));
    };
    let status = cluster.object.as_ref().ok().and_then(|cluster| cluster.status.as_ref());
    let serves = status.is_some_and(|status| status.is("Available"));
    let members = voters(shared, &namespace, name);
    let members: Vec<_> = members.iter().map(|one| &one.object).collect();
    let pod = match render::backup_pod(backup, &members, &shared.surroundings(&namespace)).filter(|_| serves)
    {
        Some(Ok(pod)) => pod,
        Some(Err(error)) => return Ok(Stage::Ended(Err(error.to_string()))),
        None => return Ok(Stage::Waits(format!("EtcdCluster {name} does not serve"))),
    };
    match shared.writer.make_backup_pod(&pod).await {
        Ok(pod) => {
            info!(backup = backup.name_any(), namespace, "the Pod of a backup is made");
            Ok(of_pod(&pod))
        }
        // Such as a quota that is used up.
        Err(error) if error.refused() => Ok(Stage::Waits(error.to_string())),
        Err(error) => Err(error),
    }
}

/// The members that have the cluster's data: not the one that is getting other data.
pub(super) fn voters(shared: &Shared, namespace: &str, name: &str) -> Vec<Arc<MemberView>> {
    let stores = &shared.writer.stores;
    let cluster = stores.clusters.get(namespace, name).and_then(|view| view.object.clone().ok());
    let succeeds =
        |one: &MemberView| cluster.as_ref().is_some_and(|cluster| render::succeeds(&one.object, cluster));
    let mut members = stores.members_of(namespace, name);
    members.retain(|one| one.votes() && !one.identity.deleting && !succeeds(one));
    members
}
