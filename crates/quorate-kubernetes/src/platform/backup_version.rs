//! Gives a new cluster without `spec.version` an etcd version that can open its backup.

use quorate_api::EtcdCluster;
use quorate_backup::pod::credentials::Question;
use serde_json::json;

use super::{
    backup_query::{BackupQuery, QueryContext},
    cluster::KubernetesPlatform,
    formed::{formed, parse_own_annotation},
};
use crate::{cache::store::Identity, labels, render};

impl KubernetesPlatform {
    /// Returns whether an unset version has to follow the backup. With PVCs, it follows those.
    pub(super) fn needs_version(&self, cluster: &EtcdCluster) -> bool {
        let is_new = formed(cluster).is_none()
            && self.objects.members().is_empty()
            && self.objects.pvcs().iter().all(|pvc| self.objects.is_vanishing(pvc));
        is_new
            && cluster.spec.version.is_none()
            && render::first_data(cluster).is_some()
            && parse_own_annotation::<String>(cluster, labels::BACKUP_VERSION).is_none()
    }

    /// Takes the next step, and returns the reason to wait. The version takes effect in the next reconcile pass.
    pub(super) async fn record_version(&self, query: &mut BackupQuery, asker: &QueryContext<'_>) -> String {
        let version = match query.ask(asker, Question::Version).await {
            Ok(version) => version,
            Err(reason) => return reason,
        };

        let value = format!("{}/{}", self.objects.uid, json!(version));
        let cluster = Identity::from_metadata(&asker.cluster.metadata);
        match self
            .objects
            .writer
            .annotate_cluster(&cluster, labels::BACKUP_VERSION, &value)
            .await
        {
            Ok(()) => "its etcd version was read".to_owned(),
            Err(error) => query.fail(&error),
        }
    }
}
