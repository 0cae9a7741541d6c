//! Gives a cluster without members the CAs and the admin password in its backup, before it generates any.
//!
//! The progress is kept only in memory. A restarted operator reads the backup again if a Secret is still missing, and
//! the backup controller deletes the Pod that was left behind.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use quorate_api::{BackupPolicy, EtcdCluster};
use quorate_backup::ClusterCredentials;
use quorate_plan::{Desired, MemberName, Transport, configuration};
use tracing::{info, warn};

use super::{cluster::KubernetesPlatform, credentials_fetch::CredentialsFetch, formed::formed};
use crate::{
    cache::{
        partial_types::Pod,
        pod_progress::{PodProgress, progress},
    },
    labels, render,
};

/// The back-off after a failed attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

impl KubernetesPlatform {
    /// Returns why the credentials from the backup are not in place yet.
    pub(super) fn awaited_credentials(&self) -> Option<String> {
        self.backup_credentials.lock().as_ref()?.waiting.clone()
    }

    /// Continues to read the credentials, if the cluster is about to get its first members and its backup may have any.
    pub(super) async fn ensure_backup_credentials(&self, cluster: &EtcdCluster, desired: &Desired) {
        let subject = self.fetch_subject(cluster);
        let mut previous = self.backup_credentials.lock().take();
        if let Some(mut outdated) = previous.take_if(|fetch| Some(&fetch.subject) != subject.as_ref()) {
            self.delete_credentials_pod(&mut outdated).await;
        }
        let Some(subject) = subject else {
            return;
        };

        let is_done = previous.as_ref().is_some_and(|fetch| fetch.waiting.is_none());
        let mut fetch =
            previous.unwrap_or_else(|| Box::new(CredentialsFetch { subject, ..CredentialsFetch::default() }));
        if !is_done {
            fetch.waiting = self.import_credentials(&mut fetch, cluster, desired).await.err();
        }
        *self.backup_credentials.lock() = Some(fetch);
    }

    /// Returns the value of [`CredentialsFetch::subject`], or `None` if there are no credentials to read.
    fn fetch_subject(&self, cluster: &EtcdCluster) -> Option<String> {
        // This includes an adoption: the CAs were deleted with the former cluster, and only the backup has them.
        let is_starting =
            formed(cluster).is_none() || cluster.annotations().contains_key(labels::REPLACE_DATA);
        if !is_starting || !self.objects.members().is_empty() {
            return None;
        }

        let source = render::first_data(cluster)?;
        let includes_credentials =
            cluster.spec.backup.as_ref().is_some_and(BackupPolicy::includes_credentials);
        if !includes_credentials && source.identity.is_none() {
            return None;
        }

        Some(render::fingerprint(&(source, cluster.metadata.generation)))
    }

    /// Takes the next step. Returns the reason to wait as the error.
    async fn import_credentials(
        &self,
        fetch: &mut CredentialsFetch,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), String> {
        let certificates = self.shared.certificates(cluster);
        let is_anything_missing = match formed(cluster) {
            // A restore in place gives the data the current password.
            Some(_) => certificates.lacks_ca(desired).await?,
            None => certificates.lacks_credentials(desired).await?,
        };
        if !is_anything_missing {
            self.delete_credentials_pod(fetch).await;
            return Ok(());
        }

        let credentials = self.read_credentials(fetch, cluster, desired).await?;
        let found = credentials.describe();
        certificates
            .import(desired, credentials)
            .await
            .map_err(|error| fetch.fail(&error))?;

        if !found.is_empty() {
            info!(found, "created the missing Secrets from the backup");
        }
        Ok(())
    }

    async fn read_credentials(
        &self,
        fetch: &mut CredentialsFetch,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<ClusterCredentials, String> {
        if let Some((failed_at, reason)) = &fetch.failure
            && failed_at.elapsed() < RETRY_INTERVAL
        {
            return Err(reason.clone());
        }

        if fetch.pod.is_none() {
            let created = self.create_credentials_pod(fetch, cluster, desired).await;
            fetch.pod = Some(created.map_err(|error| fetch.fail(&error))?);
        }

        let (name, uid) = fetch.pod.as_ref().map(|pod| (pod.name_any(), pod.uid())).unwrap_or_default();
        let pod = self
            .objects
            .writer
            .pod(&self.objects.namespace, &name)
            .await
            .map_err(|error| error.to_string())?;

        let received = match pod.filter(|pod| pod.uid() == uid).as_ref().map(progress) {
            Some(PodProgress::Starts(reason)) => return Err(fetch.describe(&format!("Pod {name}: {reason}"))),
            Some(PodProgress::Runs) => {
                return Err(fetch.describe(&format!("Pod {name} is reading the store")));
            }
            Some(PodProgress::Exited { code: 0, message }) => {
                fetch.receiver.receive(&message).map_err(|error| error.to_string())
            }
            Some(PodProgress::Exited { message, .. } | PodProgress::Lost(message)) => Err(message),
            None => Err(format!("Pod {name} was deleted")),
        };

        self.delete_credentials_pod(fetch).await;
        received
            .map_err(|error| fetch.fail(&error))?
            .ok_or_else(|| "reading their next part".to_owned())
    }

    async fn create_credentials_pod(
        &self,
        fetch: &CredentialsFetch,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<Pod, String> {
        // The Pod runs before any member exists, and needs only the image and the Pod template.
        let name = MemberName(cluster.name_any());
        let template = configuration::assumed(desired, &Default::default(), Transport::default());
        let mut member = render::member_spec(cluster, &name, 0, &template, None);
        member.spec.restores = render::first_data(cluster);
        member.metadata.creation_timestamp = Some(Time(Timestamp::now()));
        if let Some(replaced_id) = formed(cluster) {
            member
                .annotations_mut()
                .insert(labels::REPLACES.to_owned(), replaced_id.to_string());
        }

        let context = self.shared.render_context(&self.objects.namespace);
        let (pod, template) = render::credentials_pod(&member, fetch.receiver.next_part(), &context)?;
        self.objects
            .writer
            .create_backup_pod(&pod, Some(&template))
            .await
            .map_err(|error| error.to_string())
    }

    async fn delete_credentials_pod(&self, fetch: &mut CredentialsFetch) {
        if let Some(pod) = fetch.pod.take()
            && let Err(error) = self.objects.writer.delete_of_backups(&pod).await
        {
            warn!(%error, "failed to delete the Pod that read the credentials");
        }
    }
}
