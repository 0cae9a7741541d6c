//! Implements `spec.backup`: creates scheduled EtcdBackups and runs the change log recorder Pod. The state of
//! both is stored in [`Shared::backups`] for the cluster's status.

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{BackupPolicy, EtcdBackup, EtcdCluster};
use quorate_plan::{backups::Recording, status::ConditionType};
use tracing::info;

use super::{
    pod::voters,
    schedule::{due, expired, is_scheduled},
    status::{has_ended, of_backups, of_recorder},
};
use crate::{
    cache::{
        cached::BackupView,
        partial_types::Pod,
        store::{Key, Store},
    },
    controllers::{queue::WorkQueue, reconcile::Requeue},
    error::CallError,
    labels::FINGERPRINT,
    platform::cluster::Shared,
    render,
};

/// Reconciles backup policies. The unit of work is the scope of a watch, which is one namespace or all
/// namespaces, so that a single request lists the recorder Pods of all its clusters.
pub(super) struct Policies<'p> {
    shared: &'p Shared,
    queue: &'p WorkQueue,
    backups: &'p Store<BackupView>,
    /// Whether a recorder Pod may exist in each scope. If none exists or is needed, the list request is
    /// skipped.
    any_recorder: Mutex<BTreeMap<Key, bool>>,
}

impl<'p> Policies<'p> {
    pub(super) fn new(shared: &'p Shared, queue: &'p WorkQueue, backups: &'p Store<BackupView>) -> Self {
        Self { shared, queue, backups, any_recorder: Mutex::default() }
    }

    /// Returns the key of the scope that covers one namespace, or all namespaces.
    pub(super) fn scope(namespace: Option<&str>) -> Key {
        Key::new(namespace.unwrap_or_default(), "*")
    }

    /// Returns the scopes that were reconciled before. A scope is first reconciled when its EtcdBackups are
    /// listed, because until then it is unknown which backups are due.
    pub(super) fn listed(&self) -> Vec<Key> {
        self.any_recorder.lock().keys().cloned().collect()
    }

    /// Reconciles the policy of every cluster in a scope.
    pub(super) async fn reconcile(&self, scope: Key) -> Requeue {
        let namespace = Some(scope.namespace.as_str()).filter(|name| !name.is_empty());
        let clusters = self.clusters(namespace);
        let desired = clusters.iter().any(|(_, cluster)| continuous(cluster).is_some());
        let any_recorder = *self.any_recorder.lock().entry(scope.clone()).or_insert(true);
        let recorders =
            if desired || any_recorder { self.shared.writer.recorders(namespace).await? } else { Vec::new() };
        self.any_recorder.lock().insert(scope, desired || !recorders.is_empty());
        for (key, cluster) in clusters {
            let own = self.backups.of_cluster(&key.namespace, &key.name);
            let own: Vec<_> = own.iter().filter_map(|backup| backup.object.clone()).collect();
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
        Ok(None)
    }

    /// Returns the clusters in scope that can be parsed, and drops the backup state of deleted clusters.
    fn clusters(&self, namespace: Option<&str>) -> Vec<(Key, Arc<EtcdCluster>)> {
        let store = &self.shared.writer.stores.clusters;
        let get = |key: &Key| store.get(&key.namespace, &key.name).filter(|view| !view.identity.deleting);
        self.shared.backups.lock().retain(|key, _| get(key).is_some());
        let keys = store.keys().into_iter().filter(|key| namespace.is_none_or(|only| only == key.namespace));
        keys.filter_map(|key| get(&key)?.object.clone().ok().map(|cluster| (key, cluster))).collect()
    }

    /// Creates an EtcdBackup if one is due, and deletes old scheduled EtcdBackups.
    async fn schedule(
        &self,
        cluster: &EtcdCluster,
        mut scheduled: Vec<Arc<EtcdBackup>>,
    ) -> Result<(), CallError> {
        let Some(policy) =
            cluster.spec.backup.as_ref().filter(|_| !cluster.spec.paused && !cluster.spec.asleep)
        else {
            return Ok(());
        };
        scheduled.retain(|backup| is_scheduled(backup));
        let created = cluster.creation_timestamp().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
        if let Some(due) = due(policy, &scheduled, created, Timestamp::now()) {
            self.shared.writer.make_backup(&render::scheduled_backup(cluster, policy, due)).await?;
        }
        for backup in expired(&scheduled) {
            self.shared.writer.delete_of_backups(&*backup).await?;
        }
        Ok(())
    }

    /// Ensures that a cluster has exactly one recorder Pod that matches the spec, or none if the spec asks
    /// for none, and returns the recorder's state. Changes nothing while the cluster is paused, asleep or
    /// unavailable.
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
            || !cluster.status.as_ref().is_some_and(|status| status.holds(ConditionType::Available))
        {
            return Ok(state(pods.pop()));
        }
        let desired = continuous(cluster).and_then(|policy| {
            let members = voters(self.shared, &key.namespace, &key.name);
            let members: Vec<_> = members.iter().map(|backup| &backup.object).collect();
            render::recorder(cluster, policy, &members, &self.shared.surroundings(&key.namespace))
        });
        let desired = match desired.transpose() {
            Ok(desired) => desired,
            Err(error) => return Ok(Some(Recording::Fails(error.to_string()))),
        };
        let fingerprint = desired.as_ref().and_then(|desired| desired.annotations().get(FINGERPRINT));
        let fits = |pod: &&Pod| {
            fingerprint.is_some() && pod.annotations().get(FINGERPRINT) == fingerprint && !has_ended(pod)
        };
        let kept = pods.iter().position(fits).map(|at| pods.remove(at));
        for pod in pods {
            self.shared.writer.delete_of_backups(pod).await?;
        }
        if let (Some(desired), None) = (&desired, kept) {
            let pod = self.shared.writer.make_backup_pod(desired).await?.name_any();
            info!(cluster = key.name, namespace = key.namespace, pod, "created recorder Pod");
        }
        Ok(state(kept))
    }
}

fn continuous(cluster: &EtcdCluster) -> Option<&BackupPolicy> {
    cluster.spec.backup.as_ref().filter(|policy| policy.continuous)
}
