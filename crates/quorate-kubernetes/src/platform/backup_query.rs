//! Asks a Pod about the backup that a new cluster starts from, because the operator has no access to backup stores.
//!
//! The progress is kept only in memory. A restarted operator asks again, and the backup controller deletes the Pod that
//! was left behind.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_backup::{
    SourceCredentials,
    pod::{
        REFUSED,
        credentials::{Question, Receiver},
    },
};
use quorate_plan::{Desired, MemberName, Transport, configuration};
use tracing::warn;

use super::formed::formed;
use crate::{
    api_server::{cluster::ClusterObjects, store_reader::StoreReader},
    cache::pod_progress::PodProgress,
    labels,
    render::{self, RenderContext},
};

/// The back-off after a failed attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// The exit code with which `quorate` refuses a request.
const EXIT_REFUSED: i32 = 3;

/// The progress of one question.
pub(super) struct BackupQuery {
    /// The fingerprint of the spec and the restore request that the question is about.
    subject: String,
    pod: Option<StoreReader>,
    failure: Option<(Instant, String)>,
    /// Whether the last Pod that ended has refused the restore.
    pub is_refused: bool,
}

/// The cluster that asks.
pub(super) struct QueryContext<'a> {
    pub objects: &'a ClusterObjects,
    pub cluster: &'a EtcdCluster,
    pub desired: &'a Desired,
    pub context: RenderContext,
}

/// The progress of reading the credentials in the backup.
pub(super) struct CredentialsFetch {
    pub query: BackupQuery,
    pub receiver: Receiver,
    /// What the Pods have sent. It is kept until the cluster has members.
    pub answer: Option<SourceCredentials>,
    /// Whether a former cluster's data was left when the question was asked. The user may take long to delete that.
    pub had_former_data: bool,
    /// Why the cluster has to wait, or `None` once the credentials are in place.
    pub waiting: Option<String>,
}

/// The progress of reading how far the backups reach.
pub(super) struct RevisionFetch {
    pub query: BackupQuery,
    /// The newest revision, or why it is not known yet.
    pub answer: Result<i64, String>,
}

fn subject(cluster: &EtcdCluster) -> String {
    render::fingerprint(&(render::first_data(cluster), cluster.metadata.generation))
}

impl BackupQuery {
    pub(crate) fn new(cluster: &EtcdCluster) -> Self {
        Self { subject: subject(cluster), pod: None, failure: None, is_refused: false }
    }

    /// Returns whether the spec or the restore request has changed since the question was asked.
    pub(crate) fn is_outdated(&self, cluster: &EtcdCluster) -> bool {
        self.subject != subject(cluster)
    }

    /// Takes the next step, and returns the Pod's answer. Returns the reason to wait as the error.
    pub(crate) async fn ask(
        &mut self,
        asker: &QueryContext<'_>,
        question: Question,
    ) -> Result<String, String> {
        if let Some((failed_at, reason)) = &self.failure
            && failed_at.elapsed() < RETRY_INTERVAL
        {
            return Err(reason.clone());
        }

        let objects = asker.objects;
        let pod = match &self.pod {
            Some(pod) => pod,
            None => {
                let created = asker.create_pod(question).await.map_err(|error| self.fail(&error))?;
                self.pod.insert(created)
            }
        };
        let name = pod.name();
        let progress = pod.progress(&objects.writer).await.map_err(|error| error.to_string())?;

        let is_refused = matches!(progress, PodProgress::Exited { code: EXIT_REFUSED, .. });
        let answer = match progress {
            PodProgress::Starts(reason) => return Err(self.describe(&format!("Pod {name}: {reason}"))),
            PodProgress::Runs => return Err(self.describe(&format!("Pod {name} is reading the store"))),
            PodProgress::Exited { code: 0, message } => Ok(message),
            PodProgress::Exited { message, .. } if is_refused => Err(format!("{REFUSED}{message}")),
            PodProgress::Exited { message, .. } | PodProgress::Lost(message) => Err(message),
        };

        self.is_refused = is_refused;
        self.delete_pod(objects).await;
        answer.map_err(|error| self.fail(&error))
    }

    pub(crate) async fn delete_pod(&mut self, objects: &ClusterObjects) {
        if let Some(pod) = self.pod.take()
            && let Err(error) = pod.delete(&objects.writer).await
        {
            warn!(%error, "failed to delete the Pod that read the backup store");
        }
    }

    /// Begins the back-off, and returns the message.
    pub(crate) fn fail(&mut self, error: &impl ToString) -> String {
        let message = error.to_string();
        self.failure = Some((Instant::now(), message.clone()));
        message
    }

    /// Describes the current attempt, without hiding why the last one failed.
    fn describe(&self, attempt: &str) -> String {
        match &self.failure {
            Some((_, reason)) => format!("{reason}; retrying ({attempt})"),
            None => attempt.to_owned(),
        }
    }
}

impl QueryContext<'_> {
    async fn create_pod(&self, question: Question) -> Result<StoreReader, String> {
        let cluster = self.cluster;

        // The Pod runs before any member exists, and needs only the image and the Pod template.
        let name = MemberName(cluster.name_any());
        let template = configuration::assumed(self.desired, &Default::default(), Transport::default());
        let mut member = render::member_spec(cluster, &name, 0, &template, None);
        member.spec.restores = render::first_data(cluster);
        member.metadata.creation_timestamp = Some(Time(Timestamp::now()));
        if let Some(replaced_id) = formed(cluster) {
            member
                .annotations_mut()
                .insert(labels::REPLACES.to_owned(), replaced_id.to_string());
        }

        let (pod, template) = render::credentials_pod(&member, question, &self.context)?;
        StoreReader::start(&self.objects.writer, &pod, Some(&template))
            .await
            .map_err(|error| error.to_string())
    }
}
