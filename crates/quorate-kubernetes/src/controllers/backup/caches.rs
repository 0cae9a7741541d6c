//! The caches of the backup controller, and the writes that keep them up to date.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1;
use kube::{Resource, ResourceExt};
use quorate_api::{BackupPolicy, EtcdBackup, EtcdCluster};
use quorate_plan::{ClusterId, elapsed};

use crate::{
    cache::{
        cached::{BackupView, MemberView},
        partial_types::Pod,
        pod_progress::has_terminated,
        store::{Identity, Key, Store, View},
    },
    error::CallError,
    labels,
    platform::{cluster::Shared, formed::formed},
    render,
};

/// A cached Pod that works with backups.
#[derive(Debug, Clone)]
pub(super) struct WorkerView {
    pub identity: Identity,
    pub pod: Pod,
}

impl WorkerView {
    pub(crate) fn new(mut pod: Pod) -> Self {
        pod.metadata.managed_fields = None;
        let cluster = [labels::RECORDS, labels::BACKUP_OF]
            .iter()
            .find_map(|label| pod.labels().get(*label));
        let identity = Identity { cluster: cluster.cloned(), ..Identity::from_metadata(&pod.metadata) };

        // Each cluster keeps several such Pods for their logs, and their EtcdBackups never read them from the cache.
        if has_terminated(&pod)
            && pod.owner_references().iter().any(|owner| owner.kind == EtcdBackup::kind(&()))
        {
            pod = Pod::default();
        }

        Self { identity, pod }
    }

    pub(crate) fn is_older_than(&self, age: Duration, now: Timestamp) -> bool {
        self.pod
            .creation_timestamp()
            .is_some_and(|created| elapsed(created.0, now) > age)
    }
}

impl View for WorkerView {
    fn identity(&self) -> &Identity {
        &self.identity
    }
}

/// Returns whether `owner` owns the Pod.
pub(super) fn is_owned_by(pod: &Pod, owner: &impl ResourceExt) -> bool {
    pod.owner_references()
        .iter()
        .any(|reference| Some(&reference.uid) == owner.meta().uid.as_ref())
}

/// Returns whether the operator created the Pod to work with backups.
pub(super) fn is_managed(pod: &Pod) -> bool {
    let pod_labels = pod.labels();
    let works_with_backups =
        pod_labels.contains_key(labels::BACKUP_OF) || pod_labels.contains_key(labels::RECORDS);
    works_with_backups
        && pod_labels
            .get(labels::APP_MANAGED_BY)
            .is_some_and(|manager| manager == labels::MANAGER)
}

/// The objects that only the backup controller watches.
pub(super) struct Caches<'c> {
    pub shared: &'c Shared,
    pub backups: Store<BackupView>,
    /// The Pods with the label [`labels::RECORDS`].
    pub recorders: Store<WorkerView>,
    /// The Pods with the label [`labels::BACKUP_OF`].
    pub workers: Store<WorkerView>,
}

impl<'c> Caches<'c> {
    pub(crate) fn new(shared: &'c Shared) -> Self {
        Self { shared, backups: Store::default(), recorders: Store::default(), workers: Store::default() }
    }

    /// Returns the EtcdBackups of a cluster.
    pub(crate) fn backups_of(&self, cluster: &Key) -> Vec<Arc<EtcdBackup>> {
        let backups = self.backups.for_cluster(&cluster.namespace, &cluster.name);
        backups.iter().filter_map(|backup| backup.object.clone()).collect()
    }

    /// Returns the voters that hold the cluster's current data. A member that is being restored with replacement
    /// data is excluded.
    pub(crate) fn voters(&self, cluster: &EtcdCluster) -> Vec<Arc<MemberView>> {
        let stores = &self.shared.writer.stores;
        let mut members = stores.members_of(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
        members.retain(|member| {
            member.votes() && !member.identity.deleting && !render::succeeds(&member.object, cluster)
        });
        members
    }

    /// Creates a Pod that was rendered from `policy`, adds it to `store`, and returns its name.
    pub(crate) async fn create_pod(
        &self,
        store: &Store<WorkerView>,
        pod: &v1::Pod,
        policy: Option<&BackupPolicy>,
    ) -> Result<String, CallError> {
        let template = policy.and_then(|policy| policy.pod_template.as_ref());
        let view = WorkerView::new(self.shared.writer.create_backup_pod(pod, template).await?);
        let name = view.identity.name.clone();
        store.wrote(view);
        Ok(name)
    }

    /// Deletes a Pod, and removes it from `store`.
    pub(crate) async fn delete_pod(
        &self,
        store: &Store<WorkerView>,
        view: &WorkerView,
    ) -> Result<(), CallError> {
        self.shared.writer.delete_of_backups(&view.pod).await?;
        store.forget(&view.identity);
        Ok(())
    }
}

/// Returns the ID of the etcd cluster, once the status describes that cluster. Pods are rendered from the status,
/// which lags behind a restore.
pub(super) fn published_id(cluster: &EtcdCluster) -> Option<ClusterId> {
    let reported = cluster.status.as_ref()?.cluster_id.as_ref()?;
    formed(cluster).filter(|id| id.to_string() == *reported)
}
