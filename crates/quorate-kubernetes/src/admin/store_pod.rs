//! Reads a cluster's backup store through a short-lived Pod, which has the store's Secret, PVC and identity.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::{BackupStore, EtcdMember};
use quorate_backup::timeline::TimelineId;
use quorate_plan::{
    backups::StoreCheck,
    recovery::{StoreReading, store_end},
};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{
    cluster::{Cluster, backup_policy},
    error::AdminError,
    server::Server,
};
use crate::{
    api_server::{store_reader::StoreReader, writes::USUAL_START},
    controllers::backup::PodProgress,
    labels,
    render::{self, RenderContext, StoreTask, TaskOptions},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a Pod may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a recovery waits for a check of the store. The cluster is down in the meantime.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the announcement of a restore may take. The store's disk may first have to move to another node.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(150);
/// The start of each line that the binary writes to standard error. A Pod's log has both streams.
pub const NOTE: &str = "quorate: ";

/// Returns how far the store in `spec.backup` reaches. The range in the status may end minutes before the change log does.
pub async fn read_store_end(
    server: &Server,
    cluster: &Cluster,
    on_progress: &dyn Fn(String),
    warn: &dyn Fn(&str),
) -> Option<StoreReading> {
    let status = cluster.status.as_ref()?;
    let known = status.backup.clone();
    let id = status.cluster_id.as_ref().and_then(|id| id.parse::<TimelineId>().ok());
    let (Some(policy), Some(TimelineId { cluster_id, .. })) = (backup_policy(cluster), id) else {
        return store_end(None, known);
    };

    let expected = known.as_ref().map(|backup| backup.place.as_str());
    let task = StoreTask::Check { cluster_id, expected };
    let pod = StorePod::new(server);

    let result = check_store(pod, cluster, task, &policy.store, CHECK_TIMEOUT, on_progress, warn).await;
    let check = result.unwrap_or_else(|error| StoreCheck::failed(None, &error));
    store_end(Some(check), known)
}

/// Tells the store that a cluster was just restored from about that restore. The operator does so only for the store
/// in `spec.backup`.
pub async fn announce_restore(server: &Server, cluster: &Cluster, store: &BackupStore, warn: &dyn Fn(&str)) {
    let Some((cluster_id, provenance)) = render::last_restore(cluster) else {
        return;
    };
    if !provenance.is_successor() || provenance.lineage.parent.is_none() {
        return;
    }

    let pod = StorePod { options: TaskOptions::announcing(provenance), ..StorePod::new(server) };
    let task = StoreTask::Check { cluster_id, expected: None };
    let problem = match check_store(pod, cluster, task, store, ANNOUNCE_TIMEOUT, &drop, warn).await {
        Ok(check) => check.problem,
        Err(error) => Some(error),
    };

    if let Some(reason) = problem {
        warn(&quorate_backup::unannounced(&reason));
    }
}

async fn check_store(
    mut pod: StorePod<'_>,
    cluster: &Cluster,
    task: StoreTask<'_>,
    store: &BackupStore,
    limit: Duration,
    on_progress: &dyn Fn(String),
    warn: &dyn Fn(&str),
) -> Result<StoreCheck, String> {
    // Ctrl-C is not intercepted, because it must still work at the prompt. The operator deletes an abandoned Pod.
    let template = backup_policy(cluster).and_then(|policy| policy.pod_template);
    let run = async {
        pod.start(cluster, task, store, template.as_ref(), on_progress).await?;
        pod.wait_for_exit(on_progress).await
    };
    let result = timeout(limit, run).await;
    pod.delete(warn).await;

    match result {
        Ok(Ok((_, message))) => serde_json::from_str::<StoreCheck>(&message).map_err(|_| message),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no result within {} s", limit.as_secs())),
    }
}

/// A Pod that reads a store. It outlives a canceled call, so that it can still be deleted.
pub struct StorePod<'s> {
    server: &'s Server,
    pod: Option<StoreReader>,
    /// Whether the Pod's log shows its progress.
    logs_progress: bool,
    /// What the task needs in addition to its defaults.
    pub options: TaskOptions,
}

impl<'s> StorePod<'s> {
    /// Prepares a Pod, without creating it.
    pub fn new(server: &'s Server) -> Self {
        Self { server, pod: None, logs_progress: false, options: TaskOptions::default() }
    }

    /// Creates the Pod, and waits until its container runs or has exited. Returns the Pod's name.
    pub async fn start(
        &mut self,
        cluster: &Cluster,
        task: StoreTask<'_>,
        store: &BackupStore,
        template: Option<&Value>,
        on_progress: &dyn Fn(String),
    ) -> Result<String, AdminError> {
        self.server.check_store(store, template).await?;
        self.logs_progress = matches!(task, StoreTask::Run { .. });

        let pod = self.render(cluster, task, store, template).await?;
        let created = StoreReader::start(&self.server.writer(), &pod, template).await?;
        let name = self.pod.insert(created).name();

        self.wait_for_start(&name, on_progress).await?;
        Ok(name)
    }

    async fn render(
        &self,
        cluster: &Cluster,
        task: StoreTask<'_>,
        store: &BackupStore,
        template: Option<&Value>,
    ) -> Result<Pod, AdminError> {
        let no_member = || {
            AdminError::Failed(format!(
                "cannot create a Pod that reads the backup store: EtcdCluster {} has no member from which to take \
                 the images; run the command without the Kubernetes options to read the store directly",
                cluster.name_any()
            ))
        };

        let members = self.server.members(cluster).await?;
        let member_image = self.operator_image(cluster, &members).await?.ok_or_else(no_member)?;

        // The Pod connects to no member, so it needs no DNS domain.
        let context = RenderContext {
            namespace: self.server.namespace.clone(),
            cluster_domain: String::new(),
            member_image,
        };
        let members: Vec<_> = members.iter().collect();
        let pod = render::store_pod(task, store, template, &members, &context).ok_or_else(no_member)?;
        let mut pod = pod.map_err(|error| AdminError::Refused(error.to_string()))?;

        self.options.apply(&mut pod);
        Ok(pod)
    }

    async fn wait_for_start(&self, name: &str, on_progress: &dyn Fn(String)) -> Result<(), AdminError> {
        let start = Instant::now();
        on_progress(format!("reading the backup store in Pod {name}"));

        while let PodProgress::Starts(reason) = self.progress().await? {
            if start.elapsed() > START_TIMEOUT {
                return Err(AdminError::TimedOut(self.describe_failure(&reason)));
            }
            if start.elapsed() >= USUAL_START {
                on_progress(format!("waiting for Pod {name}: {reason}"));
            }
            sleep(POLL_INTERVAL).await;
        }

        Ok(())
    }

    /// Reports the Pod's progress until it exits. Returns its exit code and termination message.
    pub async fn wait_for_exit(&self, on_progress: &dyn Fn(String)) -> Result<(i32, String), AdminError> {
        loop {
            if let PodProgress::Exited { code, message } = self.progress().await? {
                return Ok((code, message));
            }

            if self.logs_progress
                && let Some(pod) = &self.pod
                && let Some(line) = self.server.last_line(&pod.name(), labels::BACKUP_CONTAINER).await
                && let Some(note) = line.strip_prefix(NOTE)
            {
                on_progress(note.to_owned());
            }

            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the progress of the Pod. Fails if it was deleted or has ended without a result.
    pub async fn progress(&self) -> Result<PodProgress, AdminError> {
        let Some(pod) = &self.pod else {
            return Err(AdminError::Failed(self.describe_failure("it was not created")));
        };

        match pod.progress(&self.server.writer()).await? {
            PodProgress::Lost(reason) => Err(AdminError::Failed(self.describe_failure(&reason))),
            progress => Ok(progress),
        }
    }

    fn describe_failure(&self, reason: &str) -> String {
        let name = self.pod.as_ref().map(StoreReader::name).unwrap_or_default();
        format!("Pod {name} cannot read the backup store: {reason}")
    }

    /// Returns the image that has the binary: the one that the operator names, or else that of the newest member Pod.
    async fn operator_image(
        &self,
        cluster: &Cluster,
        members: &[EtcdMember],
    ) -> Result<Option<String>, AdminError> {
        if let Some(image) = cluster.annotations().get(labels::OPERATOR_IMAGE) {
            return Ok(Some(image.clone()));
        }

        let mut pods = Vec::new();
        for member in members {
            pods.extend(self.server.pod(&member.name_any()).await?);
        }

        let newest = pods.into_iter().max_by_key(|pod| pod.creation_timestamp().map(|time| time.0));
        let containers = newest.and_then(|pod| pod.spec?.init_containers).unwrap_or_default();
        Ok(containers
            .into_iter()
            .find(|container| container.name == labels::INIT_CONTAINER)
            .and_then(|container| container.image))
    }

    /// Deletes the Pod. A failure is only reported, because the operator deletes the Pod later.
    pub async fn delete(self, warn: &dyn Fn(&str)) {
        if let Some(pod) = self.pod
            && let Err(error) = pod.delete(&self.server.writer()).await
        {
            warn(&error.to_string());
        }
    }
}
