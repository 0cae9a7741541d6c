//! Begins the migration of an existing cluster, and records its state on the EtcdCluster.

use std::time::Duration;

use kube::ResourceExt;
use quorate_api::{EtcdCluster, JoinSpec};
use quorate_join::{Access, Inspection, JoinError, Joiner};
use quorate_plan::{
    ClusterId,
    join::{Join, JoinPhase},
};
use serde_json::json;

use super::{cluster::KubernetesPlatform, formed};
use crate::{cache::store::Identity, error::KubernetesError, labels};

impl KubernetesPlatform {
    /// Inspects the source cluster, claims it for this EtcdCluster, and imports its CAs.
    pub(super) async fn begin_join(&self, cluster: &EtcdCluster) -> Result<(), KubernetesError> {
        let Some(spec) = cluster.spec.join() else {
            return Ok(());
        };

        let access = self.access(spec).await?;
        let source = Inspection::run(&spec.endpoints, &access).await?;
        self.check_conflicts(source.cluster_id, |_| true)?;

        let certificates = self.shared.certificates(cluster);
        let password = certificates.ensure_password(None).await?;
        let joiner = Joiner { name: &self.objects.name, spec: &cluster.spec, password, local: false };
        let migration = joiner.begin(&source, &access).await?;

        for (side, entries) in migration.authorities {
            certificates.take_over_authorities(side, entries).await?;
        }
        self.write_join(&migration.join).await
    }

    /// Records the migration state and, in the same write, that the cluster has formed.
    pub(super) async fn write_join(&self, join: &Join) -> Result<(), KubernetesError> {
        let cluster = self.objects.cluster()?;
        let uid = &self.objects.uid;
        let annotations = json!({
            labels::FORMED: formed::annotation(uid, join.cluster_id),
            labels::JOIN: format!("{uid}/{}", json!(join)),
        });

        let change = json!({ "metadata": { "annotations": annotations } });
        Ok(self
            .objects
            .writer
            .change::<EtcdCluster>(&Identity::from_metadata(&cluster.metadata), change)
            .await?)
    }

    async fn access(&self, spec: &JoinSpec) -> Result<Access, KubernetesError> {
        let mut access = Access::default();
        for (location, entries) in Access::secrets(spec) {
            let name = location.secret_name.as_ref().ok_or_else(|| {
                JoinError("`folder` is not supported on Kubernetes; use `secretName`".into())
            })?;
            let secret = self.shared.secrets.get(&self.objects.namespace, name, Duration::ZERO).await?;
            let data = secret.ok_or_else(|| JoinError(format!("Secret {name} does not exist")))?.held;

            access
                .0
                .extend(data.into_iter().filter(|(name, _)| entries.contains(&name.as_str())));
        }

        Ok(access)
    }

    /// Checks that no other EtcdCluster manages the cluster that is being migrated. This runs in every pass,
    /// because anyone who can edit an EtcdCluster can forge its migration annotation. If two EtcdClusters
    /// migrate the same members, the older one continues.
    pub(super) fn check_join(&self, cluster: &EtcdCluster) -> Result<(), JoinError> {
        let Some(id) = formed::record(cluster).open_join().map(|join| join.cluster_id) else {
            return Ok(());
        };

        self.check_conflicts(id, |other| {
            formed::record(other).open_join().is_none()
                || other.creation_timestamp() <= cluster.creation_timestamp()
        })
    }

    /// Fails if another EtcdCluster has the same cluster ID and `wins`. The two would fight over the members.
    fn check_conflicts(&self, id: ClusterId, wins: impl Fn(&EtcdCluster) -> bool) -> Result<(), JoinError> {
        let clusters = &self.objects.writer.stores.clusters;
        for key in clusters.keys() {
            if let Some(view) = clusters.get(&key.namespace, &key.name)
                && let Ok(other) = &view.object
                && self.conflicts_with(other, id)
                && wins(other)
            {
                return Err(JoinError(
                    "another EtcdCluster already manages or is migrating these members".into(),
                ));
            }
        }

        Ok(())
    }

    fn conflicts_with(&self, other: &EtcdCluster, id: ClusterId) -> bool {
        let record = formed::record(other);
        other.uid().as_ref() != Some(&self.objects.uid)
            && record.cluster_id == Some(id)
            && record.join().is_none_or(|join| join.phase != JoinPhase::Abandoned)
    }
}
