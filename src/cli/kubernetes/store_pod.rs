//! Reads a cluster's backup store through a short-lived Pod, which has the store's Secret, PVC and identity.

use std::time::Duration;

use kube::ResourceExt;
use quorate_api::{BackupPolicy, BackupStore, EtcdMember};
use quorate_backup::timeline::TimelineId;
use quorate_kubernetes::{
    controllers::backup::{PodProgress, progress},
    labels,
    render::{self, StoreTask, Surroundings},
};
use quorate_plan::backups::{Backups, StoreCheck, VerifiedBackup};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::server::{Cluster, Server, backup_policy};
use crate::cli::{
    ClusterArgs,
    backup::{identity::check_for_pod, verify::VerifyArgs},
    exit::{self, CommandError, ExitCode},
    progress::{Progress, stoppable},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a Pod may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a recovery waits for a check of the store. The cluster is down in the meantime.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// The start of each line that the binary writes to standard error. A Pod's log has both streams.
const NOTE: &str = "quorate: ";

/// Runs `quorate backup list` in a Pod, and passes on its output and its exit code. `store` selects the store, given
/// the cluster's `spec.backup`.
pub(in crate::cli) async fn list_backups(
    which: &ClusterArgs,
    store: impl FnOnce(Option<&BackupPolicy>) -> Result<BackupStore, CommandError>,
    of: Option<&str>,
) -> Result<(), CommandError> {
    let server = Server::of(&which.target).await?;
    let cluster = server.cluster(which.cluster.as_deref()).await?;
    let policy = backup_policy(&cluster);
    let store = store(policy.as_ref())?;
    let template = policy.and_then(|policy| policy.pod_template);
    relay(&server, &cluster, StoreTask::List { of }, &store, template.as_ref()).await
}

/// Runs `quorate backup verify` in a Pod, and passes on its progress, its output and its exit code.
pub(super) async fn verify_backups(args: &VerifyArgs) -> Result<(), CommandError> {
    let identity = args.identity.spec();
    check_for_pod(identity.as_ref())?;
    let server = Server::of(&args.which.target).await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let policy = backup_policy(&cluster);
    let store = args.store(policy.as_ref())?;
    let arguments = &args.in_pod(&store, &format!("{}/{}", server.namespace, cluster.name_any()));
    let task = StoreTask::Run {
        verb: "verify",
        arguments,
        identity: identity.as_ref(),
        status: cluster.status.as_ref(),
    };
    relay(&server, &cluster, task, &store, policy.and_then(|policy| policy.pod_template).as_ref()).await
}

/// Runs a task in a Pod, and passes on its output and its exit code.
async fn relay(
    server: &Server,
    cluster: &Cluster,
    task: StoreTask<'_>,
    store: &BackupStore,
    template: Option<&Value>,
) -> Result<(), CommandError> {
    let mut pod = StorePod::new(server);
    let ended = stoppable(async {
        let name = pod.start(cluster, task, store, template).await?;
        let ended = pod.ended().await?;
        Ok((server.log(&name, labels::BACKUP_CONTAINER).await?, ended))
    });
    let ended = ended.await;
    pod.delete().await;
    let (log, (code, message)) = ended?;
    let (output, mut notes) = split(&log);
    exit::print(&output)?;
    if matches!(task, StoreTask::Run { .. }) {
        // All notes but an error were progress, which has been shown.
        notes = notes.pop().filter(|_| (1..=5).contains(&code)).into_iter().collect();
    }
    if code == 0 {
        notes.into_iter().for_each(exit::note);
        return Ok(());
    }
    Err(failure(code, if notes.is_empty() { message } else { notes.join("\n") }))
}

/// Returns the error of a command that has exited in a Pod with this code.
pub(in crate::cli) fn failure(code: i32, message: String) -> CommandError {
    let code = match code {
        3 => ExitCode::Refused,
        4 => ExitCode::NotFound,
        _ => ExitCode::Failed,
    };
    CommandError::new(code, message)
}

/// Splits a log into the standard output and the lines of standard error.
fn split(log: &str) -> (String, Vec<&str>) {
    let output = log.split_inclusive('\n').filter(|line| !line.starts_with(NOTE)).collect();
    (output, log.lines().filter_map(|line| line.strip_prefix(NOTE)).collect())
}

/// Returns the cluster's newest backup with what the store can restore now. Falls back to the status, whose range
/// may end minutes before the change log does.
pub(super) async fn newest_backup(server: &Server, cluster: &Cluster) -> Option<VerifiedBackup> {
    let status = cluster.status.as_ref()?;
    let shown = status.backup.clone();
    let id = status.cluster_id.as_ref().and_then(|id| id.parse::<TimelineId>().ok());
    let (Some(policy), Some(TimelineId { cluster_id, .. })) = (backup_policy(cluster), id) else {
        return shown;
    };
    let task = StoreTask::Check { cluster_id, expected: shown.as_ref().map(|backup| backup.place.as_str()) };
    // Ctrl-C is not intercepted, because it must still work at the prompt. The operator deletes an abandoned Pod.
    let mut pod = StorePod::new(server);
    let ended = timeout(CHECK_TIMEOUT, async {
        pod.start(cluster, task, &policy.store, policy.pod_template.as_ref()).await?;
        pod.ended().await
    });
    let ended = ended.await;
    pod.delete().await;
    let check = match ended {
        Ok(Ok((_, message))) => serde_json::from_str::<StoreCheck>(&message).map_err(|_| message),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no result within {} s", CHECK_TIMEOUT.as_secs())),
    };
    match check {
        Ok(check) => {
            let checked =
                Backups { newest: shown, ..Backups::default() }.checked(Some(cluster_id), Some(&check));
            checked.failure.iter().for_each(|problem| exit::note(&format!("warning: {problem}")));
            checked.newest
        }
        Err(why) => {
            exit::note(&format!(
                "warning: cannot check the backup store, which may have more than is shown: {why}"
            ));
            shown
        }
    }
}

/// A Pod that reads a store. Its name outlives a canceled call, so that the Pod can still be deleted.
pub(in crate::cli) struct StorePod<'s> {
    server: &'s Server,
    name: Option<String>,
    /// Whether the Pod's log shows its progress.
    logs_progress: bool,
}

impl<'s> StorePod<'s> {
    pub fn new(server: &'s Server) -> Self {
        Self { server, name: None, logs_progress: false }
    }

    /// Creates the Pod, and waits until its container runs or has exited. Returns the Pod's name.
    pub async fn start(
        &mut self,
        cluster: &Cluster,
        task: StoreTask<'_>,
        store: &BackupStore,
        template: Option<&Value>,
    ) -> Result<String, CommandError> {
        if let StoreTask::Run { identity, .. } = task {
            check_for_pod(identity)?;
            self.logs_progress = true;
        }
        let (namespace, writer) = (&self.server.namespace, self.server.writer());
        let members = self.server.members(cluster).await?;
        let unknown = || {
            CommandError::failed(format!(
                "cannot create a Pod that reads the backup store: EtcdCluster {} has no member from which to take \
                 the images; run the command without the Kubernetes options to read the store directly",
                cluster.name_any()
            ))
        };
        let member_image = self.operator_image(cluster, &members).await?.ok_or_else(unknown)?;
        // The Pod connects to no member, so it needs no DNS domain.
        let around =
            Surroundings { namespace: namespace.clone(), cluster_domain: String::new(), member_image };
        let members: Vec<_> = members.iter().collect();
        let pod = render::store_pod(task, store, template, &members, &around).ok_or_else(unknown)?;
        let pod = pod.map_err(|error| CommandError::refused(&[error]))?;
        let name = self.name.insert(writer.make_backup_pod(&pod).await?.name_any()).clone();
        let (shown, began) = (Progress::new(), Instant::now());
        shown.say(format!("reading the backup store in Pod {name}"));
        while let PodProgress::Starts(why) = self.progress().await? {
            if began.elapsed() > START_TIMEOUT {
                return Err(self.error(ExitCode::TimedOut, &why));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(name)
    }

    /// Shows the Pod's progress until it exits. Returns its exit code and termination message.
    pub async fn ended(&self) -> Result<(i32, String), CommandError> {
        let shown = Progress::new();
        loop {
            if let PodProgress::Exited { code, message } = self.progress().await? {
                return Ok((code, message));
            }
            if let Some(name) = self.name.as_ref().filter(|_| self.logs_progress)
                && let Some(line) = self.server.last_line(name, labels::BACKUP_CONTAINER).await
                && let Some(note) = line.strip_prefix(NOTE)
            {
                shown.say(note.to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the progress of the Pod. Fails if it was deleted or has ended without a result.
    pub async fn progress(&self) -> Result<PodProgress, CommandError> {
        let pod = self
            .server
            .writer()
            .pod(&self.server.namespace, self.name.as_deref().unwrap_or_default())
            .await?;
        match pod.as_ref().map(progress) {
            Some(PodProgress::Lost(why)) => Err(self.error(ExitCode::Failed, &why)),
            Some(progress) => Ok(progress),
            None => Err(self.error(ExitCode::Failed, "it was deleted")),
        }
    }

    fn error(&self, code: ExitCode, why: &str) -> CommandError {
        let name = self.name.as_deref().unwrap_or_default();
        CommandError::new(code, format!("Pod {name} cannot read the backup store: {why}"))
    }

    /// Returns the image that has the binary: the one that the operator names, or else that of the newest member Pod.
    async fn operator_image(
        &self,
        cluster: &Cluster,
        members: &[EtcdMember],
    ) -> Result<Option<String>, CommandError> {
        if let Some(image) = cluster.annotations().get(labels::OPERATOR_IMAGE) {
            return Ok(Some(image.clone()));
        }
        let mut pods = Vec::new();
        for member in members {
            pods.extend(self.server.pod(&member.name_any()).await?);
        }
        let newest = pods.into_iter().max_by_key(|pod| pod.creation_timestamp().map(|time| time.0));
        let containers = newest.and_then(|pod| pod.spec?.init_containers).unwrap_or_default();
        Ok(containers.into_iter().find(|one| one.name == labels::INIT_CONTAINER).and_then(|one| one.image))
    }

    /// Deletes the Pod. A failure is only reported, because the operator deletes the Pod later.
    pub async fn delete(self) {
        let Some(name) = self.name else { return };
        let mut pod = k8s_openapi::api::core::v1::Pod::default();
        (pod.metadata.name, pod.metadata.namespace) = (Some(name), Some(self.server.namespace.clone()));
        if let Err(error) = self.server.writer().delete_of_backups(&pod).await {
            exit::note(&format!("warning: {error}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_in_a_log_do_not_reach_standard_output() {
        let (output, notes) = split("quorate: a is damaged\nTIMELINE\n\nBACKUP\nquorate: b\n");
        assert_eq!((output.as_str(), notes), ("TIMELINE\n\nBACKUP\n", vec!["a is damaged", "b"]));
    }
}
