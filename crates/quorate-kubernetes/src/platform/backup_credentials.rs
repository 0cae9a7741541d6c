//! Gives a cluster without members the CAs and the admin password in its backup, before it generates any. An unset etcd
//! version follows the backup too.

use kube::ResourceExt;
use quorate_api::{BackupPolicy, EtcdCluster};
use quorate_backup::pod::credentials::{Question, Receiver};
use quorate_plan::AwaitedCredentials;
use serde_json::json;
use tracing::info;

use super::{
    backup_query::{BackupQuery, CredentialsFetch, QueryContext},
    cluster::KubernetesPlatform,
    formed::{formed, parse_own_annotation},
};
use crate::{cache::store::Identity, labels, render};

impl KubernetesPlatform {
    /// Returns why the credentials from the backup are not in place yet.
    pub(super) fn awaited_credentials(&self) -> Option<AwaitedCredentials> {
        let fetch = self.backup_credentials.lock();
        let fetch = fetch.as_ref()?;
        Some(AwaitedCredentials { reason: fetch.waiting.clone()?, is_refused: fetch.query.is_refused })
    }

    /// Continues to read the credentials, if the cluster is about to get its first members and its backup may have any.
    pub(super) async fn ensure_backup_credentials(&self, asker: &QueryContext<'_>) {
        let cluster = asker.cluster;
        let is_needed = self.needs_version(cluster) || self.may_need_credentials(cluster);
        let mut previous = self.backup_credentials.lock().take();
        if let Some(mut outdated) = previous.take_if(|fetch| !is_needed || fetch.query.is_outdated(cluster)) {
            outdated.query.delete_pod(&self.objects).await;
        }
        if !is_needed {
            return;
        }

        let is_done = previous.as_ref().is_some_and(|fetch| fetch.waiting.is_none());
        let mut fetch = previous.unwrap_or_else(|| {
            let query = BackupQuery::new(cluster);
            Box::new(CredentialsFetch { query, receiver: Receiver::default(), waiting: None })
        });
        if !is_done {
            fetch.waiting = if self.needs_version(cluster) {
                Some(self.record_version(&mut fetch.query, asker).await)
            } else {
                self.import_credentials(&mut fetch, asker).await.err()
            };
        }
        *self.backup_credentials.lock() = Some(fetch);
    }

    /// Returns whether an unset version has to follow the backup. With PVCs, it follows those.
    fn needs_version(&self, cluster: &EtcdCluster) -> bool {
        let is_new = formed(cluster).is_none()
            && self.objects.members().is_empty()
            && self.objects.pvcs().iter().all(|pvc| self.objects.is_vanishing(pvc));
        is_new
            && cluster.spec.version.is_none()
            && render::first_data(cluster).is_some()
            && parse_own_annotation::<String>(cluster, labels::BACKUP_VERSION).is_none()
    }

    /// Takes the next step, and returns the reason to wait. The version takes effect in the next reconcile pass.
    async fn record_version(&self, query: &mut BackupQuery, asker: &QueryContext<'_>) -> String {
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

    fn may_need_credentials(&self, cluster: &EtcdCluster) -> bool {
        // This includes an adoption: the CA Secrets may have been lost, so that only the backup has the CAs.
        let is_starting =
            formed(cluster).is_none() || cluster.annotations().contains_key(labels::REPLACE_DATA);
        if !is_starting || !self.objects.members().is_empty() {
            return false;
        }

        let includes_credentials =
            cluster.spec.backup.as_ref().is_some_and(BackupPolicy::includes_credentials);
        render::first_data(cluster).is_some_and(|source| includes_credentials || source.identity.is_some())
    }

    /// Takes the next step. Returns the reason to wait as the error.
    async fn import_credentials(
        &self,
        fetch: &mut CredentialsFetch,
        asker: &QueryContext<'_>,
    ) -> Result<(), String> {
        let CredentialsFetch { query, receiver, .. } = fetch;
        let QueryContext { cluster, desired, .. } = asker;

        let certificates = self.shared.certificates(cluster);
        let is_anything_missing = match formed(cluster) {
            // A restore in place gives the data the current password.
            Some(_) => certificates.lacks_ca(desired).await?,
            None => certificates.lacks_credentials(desired).await?,
        };
        if !is_anything_missing {
            query.delete_pod(&self.objects).await;
            return Ok(());
        }

        let message = query.ask(asker, Question::Credentials(receiver.next_part())).await?;
        let Some(credentials) = receiver.receive(&message).map_err(|error| query.fail(&error))? else {
            return Err("reading their next part".to_owned());
        };

        let found = credentials.describe();
        certificates
            .import(desired, credentials)
            .await
            .map_err(|error| query.fail(&error))?;

        if !found.is_empty() {
            info!(found, "created the missing Secrets from the backup");
        }
        Ok(())
    }
}
