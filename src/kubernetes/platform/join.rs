//! The beginning of a join, and its record on the EtcdCluster.

use std::time::Duration;

use serde_json::json;

use super::{cluster::KubernetesPlatform, formed};
use crate::{
    api::{EtcdCluster, JoinSpec},
    join::{Access, Inspection, JoinError, Joiner},
    kubernetes::{cache::store::Identity, error::KubernetesError, labels},
    plan::{
        ClusterId,
        join::{Join, JoinPhase},
    },
};

impl KubernetesPlatform {
    /// Looks at the old cluster, claims it, and takes its authorities over.
    pub(super) async fn begin_join(&self, cluster: &EtcdCluster) -> Result<(), KubernetesError> {
        let Some(spec) = cluster.spec.join() else { return Ok(()) };
        let access = self.access(spec).await?;
        let old = Inspection::of(&spec.endpoints, &access).await?;
        if self.looks_after(old.cluster_id) {
            return Err(JoinError("another EtcdCluster has these members, or is joining them".into()).into());
        }
        let certificates = self.shared.certificates(cluster);
        let password = certificates.ensure_password(None).await?;
        let begun = Joiner { name: &self.objects.name, spec: &cluster.spec, password, local: false }
            .begin(&old, &access)
            .await?;
        for (side, entries) in begun.authorities {
            certificates.take_over_authorities(side, entries).await?;
        }
        self.write_join(&begun.join).await
    }

    /// Records it, and with it that the cluster has formed.
    pub(super) async fn write_join(&self, join: &Join) -> Result<(), KubernetesError> {
        let (cluster, uid) = (self.objects.cluster()?, &self.objects.uid);
        let annotations = json!({ labels::FORMED: formed::annotation(uid, join.cluster_id), labels::JOIN: format!("{uid}/{}", json!(join)) });
        let change = json!({ "metadata": { "annotations": annotations } });
        Ok(self.objects.writer.change::<EtcdCluster>(&Identity::of(&cluster.metadata), change).await?)
    }

    async fn access(&self, spec: &JoinSpec) -> Result<Access, KubernetesError> {
        let mut access = Access::default();
        for (place, entries) in Access::places(spec) {
            let name = place
                .secret_name
                .as_ref()
                .ok_or_else(|| JoinError("there are no folders here: name a Secret".into()))?;
            let found = self.shared.secrets.get(&self.objects.namespace, name, Duration::ZERO).await?;
            let held = found.ok_or_else(|| JoinError(format!("there is no Secret {name}")))?.held;
            access.0.extend(held.into_iter().filter(|(name, _)| entries.contains(&name.as_str())));
        }
        Ok(access)
    }

    /// Two EtcdClusters would fight over the members. This stops a mistake, and nobody who writes the record by hand.
    fn looks_after(&self, id: ClusterId) -> bool {
        let clusters = &self.objects.writer.stores.clusters;
        clusters.keys().iter().filter_map(|key| clusters.get(&key.namespace, &key.name)).any(|one| {
            let record = one.object.as_ref().map(|cluster| formed::record(cluster)).unwrap_or_default();
            record.cluster_id == Some(id)
                && record.join().is_none_or(|join| join.phase != JoinPhase::Abandoned)
        })
    }
}
