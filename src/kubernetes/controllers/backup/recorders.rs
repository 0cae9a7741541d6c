//! The Deployments that record what happens to clusters between their backups.

use std::sync::Arc;

use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt;
use tracing::{info, warn};

use super::run::BackupController;
use crate::{
    api::EtcdCluster,
    kubernetes::{
        error::CallError,
        labels::{FINGERPRINT, RECORDS},
        render,
    },
};

impl BackupController {
    /// Makes, changes and deletes the recorders of these clusters, which are those of a namespace or of all. `any` says whether
    /// there may be one: clusters that never had any cost no call.
    pub(super) async fn look_after_recorders(
        &self,
        namespace: Option<&str>,
        clusters: &[Arc<EtcdCluster>],
        any: &mut bool,
    ) -> Result<(), CallError> {
        if !*any && !clusters.iter().any(|cluster| wanted(cluster)) {
            return Ok(());
        }
        let writer = &self.shared.writer;
        let there = writer.recorders(namespace).await?;
        *any = !there.is_empty();
        for cluster in clusters.iter().filter(|cluster| !cluster.spec.paused) {
            let (of, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
            let found = there.iter().find(|one| {
                one.namespace().as_ref() == Some(&of) && one.labels().get(RECORDS) == Some(&name)
            });
            if !wanted(cluster) {
                if let Some(recorder) = found {
                    writer.delete_recorder(recorder).await?;
                    self.metrics.operator().records(&of, &name, None);
                    info!(cluster = name, namespace = of, "its changes are not recorded any more");
                }
                continue;
            }
            if let Some(recorder) = self.recorder(cluster, &of, &name)
                && found.and_then(|found| found.annotations().get(FINGERPRINT))
                    != recorder.annotations().get(FINGERPRINT)
            {
                writer.apply_recorder(&recorder).await?;
                info!(
                    cluster = name,
                    namespace = of,
                    "its changes are recorded by Deployment {}",
                    recorder.name_any()
                );
            }
            self.metrics.operator().records(&of, &name, Some(found.is_some_and(works)));
        }
        Ok(())
    }

    /// None before the cluster has members.
    fn recorder(&self, cluster: &EtcdCluster, namespace: &str, name: &str) -> Option<Deployment> {
        let mut members = self.shared.writer.stores.members_of(namespace, name);
        members.retain(|one| one.votes() && !one.identity.deleting);
        let listens: Vec<_> = members.iter().map(|one| one.object.spec.transport.client.listen).collect();
        let policy = cluster.spec.backup.as_ref().filter(|_| !listens.is_empty())?;
        match render::recorder(cluster, policy, &listens, &self.shared.surroundings(namespace)) {
            Ok(recorder) => Some(recorder),
            Err(error) => {
                warn!(cluster = name, namespace, %error, "its changes are not recorded");
                None
            }
        }
    }
}

fn wanted(cluster: &EtcdCluster) -> bool {
    cluster.spec.backup.as_ref().is_some_and(|policy| policy.continuous)
}

fn works(recorder: &Deployment) -> bool {
    recorder.status.as_ref().and_then(|status| status.available_replicas).is_some_and(|count| count > 0)
}
