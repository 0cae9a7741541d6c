//! Looks after all EtcdBackups.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, future::join_all};
use jiff::Timestamp;
use kube::{
    Api, Client, ResourceExt,
    runtime::{
        controller::{Action, Controller, Error},
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use tracing::{debug, info, warn};

use super::{
    schedule::{due, is_scheduled, outlived},
    status::{Stage, of_pod, status},
};
use crate::{
    api::{EtcdBackup, EtcdCluster},
    kubernetes::{error::CallError, platform::cluster::Shared, render},
    telemetry::{complaint::Complaint, metrics::Metrics},
};

/// How often the Pod of a backup is looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How often schedules are looked at.
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(15);
/// How long to rest after a look that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// What all looks share.
pub struct BackupController {
    /// What all clusters share.
    pub shared: Arc<Shared>,
    /// What is counted.
    pub metrics: Arc<Metrics>,
}

/// Looks after the EtcdBackups of these namespaces, or of all, for ever. Where nobody installed their definition, or the operator
/// may not read them, there are none until that changes.
pub async fn run(controller: BackupController, client: Client, namespaces: Vec<String>) {
    let controller = Arc::new(controller);
    if namespaces.is_empty() {
        return follow(Api::all(client), None, controller).await;
    }
    let one = |namespace: String| {
        follow(Api::namespaced(client.clone(), &namespace), Some(namespace), Arc::clone(&controller))
    };
    join_all(namespaces.into_iter().map(one)).await;
}

/// One look at a backup.
type Looked = Result<(ObjectRef<EtcdBackup>, Action), Error<CallError, watcher::Error>>;

/// Those of one namespace, or of all.
async fn follow(api: Api<EtcdBackup>, namespace: Option<String>, controller: Arc<BackupController>) {
    let looks = Controller::new(api, watcher::Config::default());
    let known = looks.store();
    tokio::join!(
        look_after(looks.run(look, rest, Arc::clone(&controller))),
        make_scheduled(known, namespace, &controller)
    );
}

/// Makes the backups that the schedules of clusters ask for.
async fn make_scheduled(known: Store<EtcdBackup>, namespace: Option<String>, controller: &BackupController) {
    // Before they are listed it is not known which there are.
    if known.wait_until_ready().await.is_err() {
        return;
    }
    let clusters = &controller.shared.writer.stores.clusters;
    let mut complaint = Complaint::default();
    let mut recorders = (true, Complaint::default());
    loop {
        let mut keys = clusters.keys();
        keys.retain(|key| namespace.as_ref().is_none_or(|only| *only == key.namespace));
        let all = keys.iter().filter_map(|key| clusters.get(&key.namespace, &key.name)?.object.clone().ok());
        let all: Vec<_> = all.collect();
        for cluster in &all {
            let (of, name) = (cluster.namespace(), cluster.name_any());
            let mut made = known.state();
            made.retain(|one| one.namespace() == of && is_scheduled(one, &name));
            if let Err(error) = controller.schedule(cluster, &made).await
                && complaint.is_new(&error.to_string())
            {
                warn!(cluster = name, namespace = of, %error, "a backup that is due can't be made; it is tried again");
            }
        }
        let (any, complaint) = &mut recorders;
        match controller.look_after_recorders(namespace.as_deref(), &all, any).await {
            Ok(()) => _ = complaint.settle(),
            Err(error) if complaint.is_new(&error.to_string()) => {
                warn!(%error, "changes between backups can't be recorded; it is tried again");
            }
            Err(_) => {}
        }
        tokio::time::sleep(SCHEDULE_INTERVAL).await;
    }
}

async fn look_after(looks: impl Stream<Item = Looked>) {
    let mut complaint = Complaint::default();
    let mut looks = pin!(looks);
    while let Some(looked) = looks.next().await {
        match looked {
            Ok(_) => _ = complaint.settle(),
            // It was deleted meanwhile.
            Err(Error::ObjectNotFound(_)) => {}
            Err(error) if complaint.is_new(&error.to_string()) => {
                warn!(%error, "EtcdBackups can't be looked after; it is tried again")
            }
            Err(error) => debug!(%error, "EtcdBackups still can't be looked after"),
        }
    }
}

fn rest(_: Arc<EtcdBackup>, _: &CallError, _: Arc<BackupController>) -> Action {
    Action::requeue(RETRY_INTERVAL)
}

async fn look(backup: Arc<EtcdBackup>, controller: Arc<BackupController>) -> Result<Action, CallError> {
    let before = backup.status.clone().unwrap_or_default();
    if before.is_over() {
        controller.count(&backup);
    }
    if before.is_over() || backup.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let stage = controller.advance(&backup).await?;
    let now = status(&stage, &before, Timestamp::now());
    if now != before {
        controller.shared.writer.show_backup(&backup, &now).await?;
    }
    Ok(match &stage {
        // What was shown comes back as a change, and is counted then.
        Stage::Ended(_) => Action::await_change(),
        Stage::Waits(_) => Action::requeue(RETRY_INTERVAL),
        _ => Action::requeue(LOOK_INTERVAL),
    })
}

impl BackupController {
    /// Makes the Pod of a backup unless it is there, and says how far it is.
    async fn advance(&self, backup: &EtcdBackup) -> Result<Stage, CallError> {
        let (namespace, name) = (backup.namespace().unwrap_or_default(), backup.name_any());
        let writer = &self.shared.writer;
        if let Some(pod) = writer.pod(&namespace, &name).await? {
            let own = pod.owner_references().iter().any(|owner| Some(&owner.uid) == backup.uid().as_ref());
            return Ok(match own {
                true => of_pod(&pod),
                false => Stage::Ended(Err(format!(
                    "there is a Pod {name} that is not the operator's; make an EtcdBackup with another name"
                ))),
            });
        }
        let cluster = &backup.spec.cluster;
        if writer.stores.clusters.get(&namespace, cluster).is_none() {
            return Ok(Stage::Waits(format!("there is no EtcdCluster {cluster} in namespace {namespace}")));
        }
        let mut members = writer.stores.members_of(&namespace, cluster);
        members.retain(|one| one.votes() && !one.identity.deleting);
        let members: Vec<_> = members.iter().map(|one| &one.object).collect();
        let pod = match render::backup_pod(backup, &members, &self.shared.surroundings(&namespace)) {
            Ok(Some(pod)) => pod,
            Ok(None) => return Ok(Stage::Waits(format!("EtcdCluster {cluster} has no members yet"))),
            Err(error) => return Ok(Stage::Ended(Err(error.to_string()))),
        };
        match writer.make_backup_pod(&pod).await {
            Ok(pod) => {
                info!(backup = name, namespace, "its Pod is made");
                Ok(of_pod(&pod))
            }
            // Such as a quota that is used up.
            Err(error) if error.refused() => Ok(Stage::Waits(error.to_string())),
            Err(error) => Err(error),
        }
    }

    /// Makes the backup of a cluster that is due, and deletes the objects of old ones.
    async fn schedule(&self, cluster: &EtcdCluster, made: &[Arc<EtcdBackup>]) -> Result<(), CallError> {
        let Some(policy) = cluster.spec.backup.as_ref().filter(|_| !cluster.spec.paused) else {
            return Ok(());
        };
        let created =
            cluster.metadata.creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
        if let Some(due) = due(policy, made, created, Timestamp::now()) {
            self.shared.writer.make_backup(&render::scheduled_backup(cluster, policy, due)).await?;
        }
        for backup in outlived(made) {
            self.shared.writer.delete_backup(&backup).await?;
        }
        Ok(())
    }

    /// Remembers the newest backup of a cluster that can be relied on.
    fn count(&self, backup: &EtcdBackup) {
        let Some(status) = backup.status.as_ref().filter(|status| status.verified && status.is("Complete"))
        else {
            return;
        };
        let time = status.time.as_ref().and_then(|time| time.parse::<Timestamp>().ok());
        if let (Some(time), Some(bytes)) = (time, status.bytes) {
            let namespace = backup.namespace().unwrap_or_default();
            self.metrics.operator().backed_up(&namespace, &backup.spec.cluster, time, bytes);
        }
    }
}
