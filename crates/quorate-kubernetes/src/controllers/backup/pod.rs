//! Reconciles one EtcdBackup: creates its Pod and reports the Pod's progress in the status.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use quorate_api::{EtcdBackup, EtcdBackupStatus, EtcdCluster};
use quorate_plan::status::quorum_serves;
use tracing::info;

use super::{
    caches::{Caches, is_managed, is_owned_by, published_id},
    progress::progress,
    status::{
        Reason, Stage, annotated_result, pod_stage, result_annotation, start_timed_out, status,
        terminal_condition, with_health,
    },
};
use crate::{
    cache::{cached::BackupView, store::Key},
    controllers::reconcile::Requeue,
    error::{CallError, RenderError},
    events::{EventDraft, EventSender, Kind},
    labels, render,
};

/// How often a backup without a Pod is reconciled. No watch reports what it is waiting for.
const WAIT_INTERVAL: Duration = Duration::from_secs(5);
/// How often a backup with a Pod is reconciled without an event, so that a Pod that never starts times out.
const POD_INTERVAL: Duration = Duration::from_secs(30);

/// Reconciles a backup. A finished backup never runs again.
pub(super) async fn reconcile(key: Key, caches: &Caches<'_>, events: Option<&EventSender>) -> Requeue {
    let found = caches
        .backups
        .get(&key.namespace, &key.name)
        .and_then(|view| view.object.clone());
    let Some(backup) = found.as_deref().filter(|backup| backup.metadata.deletion_timestamp.is_none()) else {
        return Ok(None);
    };

    let writer = &caches.shared.writer;
    let before = backup.status.clone().unwrap_or_default();
    let annotated = annotated_result(backup);

    let (after, stage) = if before.is_over() {
        (before.clone(), None)
    } else if let Some(result) = &annotated {
        (result.clone(), None)
    } else {
        let stage = advance(backup, &before, caches).await?;
        (status(&stage, &before, Timestamp::now()), Some(stage))
    };
    let after = with_health(after, backup.metadata.generation);

    if after != before {
        let updated = writer.write_backup_status(backup, &after).await?;
        caches.backups.learn(BackupView::from_parsed(Ok(updated)));
    }
    if stage.is_some()
        && let Some(events) = events
        && let Some(event) = event(&before, &after)
    {
        let cluster = caches.shared.cluster(&Key::new(&key.namespace, &backup.spec.cluster));
        events.send(&backup.object_ref(&()), cluster.as_deref(), event);
    }
    if after.is_over() && annotated.is_none() {
        let annotated = writer.write_backup_result(backup, &result_annotation(backup, &after)).await?;
        caches.backups.learn(BackupView::from_parsed(Ok(annotated)));
    }

    Ok(match stage {
        None | Some(Stage::Finished(_)) => None,
        Some(Stage::Waiting(_)) => Some(WAIT_INTERVAL),
        Some(Stage::Starting(_) | Stage::Running) => Some(POD_INTERVAL),
    })
}

/// Returns the Event for a change of the status: the backup has to wait, has started or has finished.
fn event(before: &EtcdBackupStatus, after: &EtcdBackupStatus) -> Option<EventDraft> {
    let condition = terminal_condition(after).or(after.conditions.first())?;
    let reason = Reason::from_condition(condition);
    let is_unchanged = before
        .conditions
        .first()
        .is_some_and(|old| Reason::from_condition(old) == reason);
    if is_unchanged || reason == Some(Reason::Starting) {
        return None;
    }

    let kind = if after.is("Failed") || reason == Some(Reason::Waiting) {
        Kind::Warning
    } else {
        Kind::Normal
    };
    let note = match &after.place {
        Some(location) => format!("{location}: {}", condition.message),
        None => condition.message.clone(),
    };
    Some(EventDraft { kind, reason: condition.reason.clone(), note, action: "Backup".to_owned() })
}

/// Creates the Pod of an unfinished backup if necessary, and returns the stage that it has reached.
async fn advance(
    backup: &EtcdBackup,
    before: &EtcdBackupStatus,
    caches: &Caches<'_>,
) -> Result<Stage, CallError> {
    let writer = &caches.shared.writer;
    let name = backup.name_any();

    // The cache would miss a Pod of somebody else that has this name.
    let pod = writer.pod(&backup.namespace().unwrap_or_default(), &name).await?;
    let stage = match &pod {
        None => create_pod(backup, caches).await?,
        Some(pod) if is_owned_by(pod, backup) => pod_stage(writer.explained_progress(pod).await),
        // The Pod is left from an earlier EtcdBackup with this name, or was restored without its owner.
        Some(pod) if is_managed(pod) && pod.labels().contains_key(labels::BACKUP_OF) => {
            if pod.metadata.deletion_timestamp.is_none() {
                writer.delete_of_backups(pod).await?;
            }
            Stage::Waiting(format!("an earlier Pod {name} is being deleted"))
        }
        Some(_) => Stage::Finished(Err(format!(
            "Pod {name} already exists and does not belong to this EtcdBackup; create an EtcdBackup with \
             another name"
        ))),
    };

    let Some(reason) = start_timed_out(&stage, before, Timestamp::now()) else {
        return Ok(stage);
    };
    if let Some(pod) = &pod {
        writer.delete_of_backups(pod).await?;
    }
    Ok(Stage::Finished(Err(reason)))
}

async fn create_pod(backup: &EtcdBackup, caches: &Caches<'_>) -> Result<Stage, CallError> {
    let namespace = backup.namespace().unwrap_or_default();
    let name = &backup.spec.cluster;
    let shared = caches.shared;
    let Some(view) = shared.writer.stores.clusters.get(&namespace, name) else {
        return Ok(Stage::Waiting(format!("EtcdCluster {name} not found in namespace {namespace}")));
    };

    let cluster = view.object.as_ref().ok();
    let policy = cluster.and_then(|cluster| cluster.spec.backup.as_ref());
    if let Some(reason) = policy.and_then(render::unusable_encryption) {
        return Ok(Stage::Finished(Err(reason)));
    }

    if !backup.spec.skip_verification
        && let Some(reason) = cluster.and_then(|cluster| cluster.status.as_ref()?.backup_refusal())
    {
        return Ok(Stage::Finished(Err(reason)));
    }

    let pod = match cluster.and_then(|cluster| render_pod(backup, cluster, caches)) {
        Some(Ok(pod)) => pod,
        Some(Err(error)) => return Ok(Stage::Finished(Err(error.to_string()))),
        None => return Ok(Stage::Waiting(format!("EtcdCluster {name} is not available"))),
    };

    match shared
        .writer
        .create_backup_pod(&pod, backup.spec.effective_template(policy))
        .await
    {
        Ok(pod) => {
            info!(backup = backup.name_any(), namespace, "created backup Pod");
            Ok(pod_stage(progress(&pod)))
        }
        // For example, a ResourceQuota is exhausted or requires limits.
        Err(error) if error.is_refusal() => Ok(Stage::Waiting(format!(
            "{error}; to change the Pod, set spec.backup.podTemplate of the EtcdCluster for scheduled backups, or \
             spec.podTemplate of the EtcdBackup"
        ))),
        Err(error) => Err(error),
    }
}

/// Returns `None` unless a quorum serves.
fn render_pod(
    backup: &EtcdBackup,
    cluster: &EtcdCluster,
    caches: &Caches<'_>,
) -> Option<Result<Pod, RenderError>> {
    let status = cluster.status.as_ref()?;
    if published_id(cluster).is_none() || !quorum_serves(status) {
        return None;
    }

    let members = caches.voters(cluster);
    let members: Vec<_> = members.iter().map(|member| &member.object).collect();
    let context = caches.shared.render_context(&backup.namespace().unwrap_or_default());
    render::backup_pod_with_lineage(
        backup,
        Some(status),
        render::lineage(cluster),
        cluster.spec.backup.as_ref(),
        &members,
        &context,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_emits_an_event_when_it_waits_runs_and_finishes() {
        let waits = |reason: &str| Stage::Waiting(reason.into());
        let stages = [
            waits("a"),
            waits("b"),
            Stage::Starting("c".into()),
            Stage::Running,
            Stage::Running,
            Stage::Finished(Err("d".into())),
        ];
        let (mut before, mut events) = (EtcdBackupStatus::default(), Vec::new());
        for stage in &stages {
            let now = with_health(status(stage, &before, Timestamp::UNIX_EPOCH), None);
            events
                .extend(event(&before, &now).map(|event| format!("{} {}", event.kind.name(), event.reason)));
            before = now;
        }
        assert_eq!(events, ["Warning Waiting", "Normal Running", "Warning Failed"]);
    }
}
