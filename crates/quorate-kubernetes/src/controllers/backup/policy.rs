//! What `spec.backup` asks for: an EtcdBackup when one is due, and a Pod that records changes. How both go is left in
//! [`Shared::backups`] for the cluster's status.

use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{BackupPolicy, EtcdBackup, EtcdCluster};
use quorate_plan::backups::Recording;
use quorate_telemetry::complaint::Complaint;
use tracing::{info, warn};

use super::{
    pod::voters,
    schedule::{due, is_scheduled, outlived},
    status::{has_ended, of_backups, of_recorder},
};
use crate::{
    cache::{partial_types::Pod, store::Key},
    controllers::queue::WorkQueue,
    error::CallError,
    labels::FINGERPRINT,
    platform::cluster::Shared,
    render,
};

/// The policies of the clusters of one namespace, or of all.
pub(super) struct Policies<'p> {
    shared: &'p Shared,
    queue: &'p WorkQueue,
    namespace: Option<&'p str>,
    /// Whether there may be a recorder: clusters that never had one cost no call.
    any_recorder: bool,
    complaint: Complaint,
}

impl<'p> Policies<'p> {
    pub(super) fn new(shared: &'p Shared, queue: &'p WorkQueue, namespace: Option<&'p str>) -> Self {
        Self { shared, queue, namespace, any_recorder: true, complaint: Complaint::default() }
    }

    /// One look at all clusters, with all EtcdBackups that there are.
    pub(super) async fn reconcile(&mut self, backups: &[Arc<EtcdBackup>]) {
        let clusters = self.clusters();
        let wanted = clusters.iter().any(|(_, cluster)| continuous(cluster).is_some());
        let listed = if wanted || self.any_recorder {
            self.shared.writer.recorders(self.namespace).await
        } else {
            Ok(Vec::new())
        };
        let recorders = match listed {
            Ok(recorders) => recorders,
            Err(error) if self.complaint.is_new(&error.to_string()) => {
                return warn!(%error, "spec.backup can't be looked after; it is tried again");
            }
            Err(_) => return,
        };
        self.complaint.settle();
        self.any_recorder = wanted || !recorders.is_empty();
        for (key, cluster) in clusters {
            let of_it = |one: &&Arc<EtcdBackup>| {
                one.spec.cluster == key.name && one.namespace() == cluster.namespace()
            };
            let own: Vec<_> = backups.iter().filter(of_it).cloned().collect();
            let mut known = of_backups(&own);
            if let Err(error) = self.schedule(&cluster, own).await {
                known.failure = Some(error.to_string());
            }
            let recording = self.record(&key, &cluster, &recorders).await;
            known.recording = recording.unwrap_or_else(|error| Some(Recording::Fails(error.to_string())));
            if self.shared.backups.lock().insert(key.clone(), known.clone()).unwrap_or_default() != known {
                self.queue.wake(&key);
            }
        }
    }

    /// The clusters that can be read. What was known of those that are gone is forgotten.
    fn clusters(&self) -> Vec<(Key, Arc<EtcdCluster>)> {
        let store = &self.shared.writer.stores.clusters;
        let get = |key: &Key| store.get(&key.namespace, &key.name).filter(|view| !view.identity.deleting);
        self.shared.backups.lock().retain(|key, _| get(key).is_some());
        let keys =
            store.keys().into_iter().filter(|key| self.namespace.is_none_or(|only| only == key.namespace));
        keys.filter_map(|key| get(&key)?.object.clone().ok().map(|cluster| (key, cluster))).collect()
    }

    /// Makes the backup of a cluster that is due, and deletes the objects of old ones.
    async fn schedule(&self, cluster: &EtcdCluster, mut made: Vec<Arc<EtcdBackup>>) -> Result<(), CallError> {
        let Some(policy) =
            cluster.spec.backup.as_ref().filter(|_| !cluster.spec.paused && !cluster.spec.asleep)
        else {
            return Ok(());
        };
        made.retain(|one| is_scheduled(one));
        let created = cluster.creation_timestamp().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
        if let Some(due) = due(policy, &made, created, Timestamp::now()) {
            self.shared.writer.make_backup(&render::scheduled_backup(cluster, policy, due)).await?;
        }
        for backup in outlived(&made) {
            self.shared.writer.delete_of_backups(&*backup).await?;
        }
        Ok(())
    }

    /// Leaves a cluster one recorder that is as the spec says, or none, and says how that does.
    async fn record(
        &self,
        key: &Key,
        cluster: &EtcdCluster,
        all: &[Pod],
    ) -> Result<Option<Recording>, CallError> {
        let owned = |pod: &&Pod| {
            pod.owner_references().iter().any(|owner| Some(&owner.uid) == cluster.uid().as_ref())
        };
        let mut pods: Vec<_> =
            all.iter().filter(owned).filter(|pod| pod.metadata.deletion_timestamp.is_none()).collect();
        let state = |pod: Option<&Pod>| {
            continuous(cluster)
                .map(|_| pod.map_or(Recording::Starts, |pod| of_recorder(pod, Timestamp::now())))
        };
        if cluster.spec.paused
            || cluster.spec.asleep
            || !cluster.status.as_ref().is_some_and(|status| status.is("Available"))
        {
            return Ok(state(pods.pop()));
        }
        let wanted = continuous(cluster).and_then(|policy| {
            let members = voters(self.shared, &key.namespace, &key.name);
            let members: Vec<_> = members.iter().map(|one| &one.object).collect();
            render::recorder(cluster, policy, &members, &self.shared.surroundings(&key.namespace))
        });
        let wanted = match wanted.transpose() {
            Ok(wanted) => wanted,
            Err(error) => return Ok(Some(Recording::Fails(error.to_string()))),
        };
        let mark = wanted.as_ref().and_then(|wanted| wanted.annotations().get(FINGERPRINT));
        let fits =
            |pod: &&Pod| mark.is_some() && pod.annotations().get(FINGERPRINT) == mark && !has_ended(pod);
        let kept = pods.iter().position(fits).map(|at| pods.remove(at));
        for pod in pods {
            self.shared.writer.delete_of_backups(pod).await?;
        }
        if let (Some(wanted), None) = (&wanted, kept) {
            let pod = self.shared.writer.make_backup_pod(wanted).await?.name_any();
            info!(cluster = key.name, namespace = key.namespace, pod, "a recorder is made");
        }
        Ok(state(kept))
    }
}

fn continuous(cluster: &EtcdCluster) -> Option<&BackupPolicy> {
    cluster.spec.backup.as_ref().filter(|policy| policy.continuous)
}
