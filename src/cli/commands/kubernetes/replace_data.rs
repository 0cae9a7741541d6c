//! `quorate restore` and `quorate recover` on Kubernetes.

use std::{ops::ControlFlow, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{BackupSource, validate};
use quorate_kubernetes::{
    admin::{
        Cluster, Server, announce_restore, backup_policy, has_empty_dirs, read_store_end,
        replace_data::{self, Stage},
    },
    labels,
    render::RestoreRequest,
};
use quorate_plan::{
    OperationKind,
    recovery::{RecoveryInputs, choose},
    status::{ClusterStatus, ConditionType},
};
use quorate_standalone::restorer::{Purpose, preview_note};
use serde_json::Value;
use tokio::time::Instant;

use super::{POLL_INTERVAL, operator::OperatorWatch, store::preview_restore};
use crate::cli::{
    ClusterArgs,
    client::{
        restorer::{Restorer, Subject, check_not_paused},
        wait::not_in_effect,
    },
    commands::backup::{identity::check_for_pod, restore::print_notes},
    ui::{
        exit::{self, CommandError, ExitCode},
        progress::Progress,
        timeout::{Deadline, poll_until},
    },
};

/// How long the command waits for the operator to withdraw a refused request. It keeps the request if the previous
/// members are gone.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The [`Restorer`] for an EtcdCluster.
pub(crate) struct KubernetesRestorer {
    server: Server,
    cluster: Cluster,
    status: ClusterStatus,
    operator: OperatorWatch,
}

impl KubernetesRestorer {
    pub(crate) async fn open(cluster_args: &ClusterArgs) -> Result<Self, CommandError> {
        let server = cluster_args.target.server().await?;
        let cluster = server.cluster(cluster_args.cluster.as_deref()).await?;
        let status = cluster.status.clone().unwrap_or_default();

        // Check before the prompt. The status of a stopped operator is also no basis for a recovery.
        let mut operator = OperatorWatch::new();
        operator.before_request(&server, true).await?;
        check_not_paused(is_paused(&cluster))?;

        Ok(Self { server, cluster, status, operator })
    }

    /// Waits until the operator has carried out the request, and returns the status of the restored cluster.
    async fn wait(
        &mut self,
        request: &RestoreRequest,
        deadline: Deadline,
    ) -> Result<ClusterStatus, CommandError> {
        let mut last_reason = String::new();
        let mut refused_since = None;
        poll_until(deadline, POLL_INTERVAL, async || {
            let current = self.server.cluster(Some(&self.cluster.name_any())).await?;
            let stage = replace_data::stage(&request.asked, &self.cluster, &current)?;
            let is_held = is_paused(&current);
            let status = current.status.unwrap_or_default();
            let operation = status.operation.as_ref();

            let reason = match stage {
                Stage::Done => return Ok(ControlFlow::Break(status)),
                Stage::Refused(reason) => {
                    let since = refused_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > WITHDRAWAL_TIMEOUT {
                        let message =
                            format!("{reason}\nthe request stays in place until another restore replaces it");
                        return Err(CommandError::new(ExitCode::Refused, message));
                    }
                    return Ok(ControlFlow::Continue(reason));
                }
                Stage::InProgress if is_held && status.cluster_id == self.status.cluster_id => {
                    return Err(not_in_effect("the cluster is paused; remove spec.paused"));
                }
                Stage::InProgress => operation.map_or("", |operation| &operation.reason),
            };

            if !reason.is_empty() && reason != last_reason {
                exit::note(reason);
                reason.clone_into(&mut last_reason);
            }

            let is_picked_up =
                operation.is_some_and(|operation| operation.kind() == Some(OperationKind::Restore));
            self.operator.while_waiting(&self.server, is_picked_up).await?;

            let activity = if last_reason.is_empty() {
                "waiting for the operator to pick up the request"
            } else {
                &last_reason
            };
            Ok(ControlFlow::Continue(activity.to_owned()))
        })
        .await
    }

    /// Explains how to cancel the request, if the error leaves it in place.
    fn with_cancel_advice(&self, error: CommandError) -> CommandError {
        if !matches!(error.code, ExitCode::TimedOut | ExitCode::NotFound) {
            return error;
        }

        let namespace = &self.server.namespace;
        let name = self.cluster.name_any();
        let request = labels::REPLACE_DATA;
        let advice = format!(
            "to cancel the request, run `kubectl annotate -n {namespace} etcdcluster {name} {request}-`"
        );
        CommandError::new(error.code, format!("{error}\n{advice}"))
    }

    fn is_member_volume(&self, pvc: &str) -> bool {
        self.status.members.iter().any(|member| member.name == pvc)
    }

    /// Describes the restored cluster.
    fn summary(&self, from: &BackupSource, status: &ClusterStatus) -> String {
        let name = self.cluster.name_any();
        let id = status.cluster_id.as_deref().unwrap_or_default();
        let mut text = String::new();

        // The message names only the path at which the PVC was mounted.
        if let Some(pvc) = &from.store.claim_name {
            let kind = if self.is_member_volume(pvc) {
                "the volume of member"
            } else {
                "PVC"
            };
            text += &format!("source    {kind} {pvc}\n");
        }
        if let Some(restored) = status.get(ConditionType::Restored) {
            text += &labeled_lines(&restored.message);
        }

        let state = if status.members_are_ready() { "ready" } else { "asleep" };
        text += &format!("cluster   {name} is {state} with the restored data and the new cluster ID {id}\n");
        if !has_empty_dirs(&self.cluster) {
            text += &format!(
                "old data  list the old volumes with `kubectl get pvc -n {} -l {}={name}`; delete them after you have \
                 checked the cluster\n",
                self.server.namespace,
                labels::FORMER_DATA_OF
            );
        }
        text
    }
}

impl Restorer for KubernetesRestorer {
    type Data = BackupSource;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        let namespace = &self.server.namespace;
        let name = self.cluster.name_any();
        let current_data = if has_empty_dirs(&self.cluster) {
            "the current data is in emptyDir volumes and will be DELETED"
        } else {
            "the current volumes will be kept, so the namespace needs capacity for twice as many PVCs"
        };

        Ok(Subject {
            owner: format!("{namespace}/{name}"),
            label: format!("EtcdCluster {name} in namespace {namespace}"),
            policy: backup_policy(&self.cluster),
            migrating: self.status.joining().is_some(),
            current_data: Some(current_data),
            warning: None,
        })
    }

    async fn find(&mut self, from: BackupSource) -> Result<(BackupSource, String), CommandError> {
        check_for_pod(from.identity.as_ref())?;
        let problems = validate::check_source(&from);
        if !problems.is_empty() {
            return Err(CommandError::refused(&problems));
        }

        self.server
            .check_store(&from.store, self.cluster.spec.get("podTemplate"))
            .await?;
        let text = describe_source(&from);
        Ok((from, text))
    }

    async fn preview(&self, from: BackupSource, _: Purpose, deadline: Deadline) -> Result<(), CommandError> {
        let Some(member) = from.store.claim_name.as_deref().filter(|pvc| self.is_member_volume(pvc)) else {
            preview_restore(&self.server, &self.cluster, from, deadline).await?;
            // A cluster that has not formed reports what it inherits in its status.
            if self.status.cluster_id.is_some() {
                print_notes(&[preview_note(None)])?;
            }
            return Ok(());
        };

        // The operator takes this request for a recovery.
        for survivor in
            choose(replace_data::recovery_inputs(&self.cluster, Some(member))?.survivors)?.candidates
        {
            exit::print(&format!("backup    the volume of member {survivor}\n"))?;
        }
        exit::print(
            "lost      every write that has not reached this member\nunchecked the files on that volume\n",
        )
    }

    async fn recovery_inputs(
        &mut self,
        named: Option<&str>,
    ) -> Result<RecoveryInputs<BackupSource>, CommandError> {
        let recovery_inputs = replace_data::recovery_inputs(&self.cluster, named)?;
        let progress = Progress::new();
        let store =
            read_store_end(&self.server, &self.cluster, &|text| progress.set_message(text), &exit::warn)
                .await;
        Ok(RecoveryInputs { store, ..recovery_inputs })
    }

    async fn replace(
        mut self,
        from: BackupSource,
        purpose: Purpose,
        deadline: Deadline,
    ) -> Result<(), CommandError> {
        let intent = if let Purpose::Command(intent) = purpose {
            intent
        } else {
            None
        };
        let request = RestoreRequest { asked: Timestamp::now().to_string(), from, intent };
        self.server.request_data(&self.cluster, &request).await?;
        exit::note("sent the request to the operator, which continues if you interrupt this command");

        let status = self
            .wait(&request, deadline)
            .await
            .map_err(|error| self.with_cancel_advice(error))?;

        let restored = self.server.cluster(Some(&self.cluster.name_any())).await?;
        announce_restore(&self.server, &restored, &request.from.store, &exit::warn).await;
        exit::print(&self.summary(&request.from, &status))
    }
}

fn is_paused(cluster: &Cluster) -> bool {
    cluster.spec.get("paused").and_then(Value::as_bool) == Some(true)
}

/// Describes a restore for the prompt.
fn describe_source(from: &BackupSource) -> String {
    let volume = format!("PVC {}", from.store.claim_name.as_deref().unwrap_or_default());
    let mut text = from.store.address(&volume);
    if let Some(cluster) = &from.cluster {
        text += &format!("\n  backup of cluster: {cluster}");
    }
    if let Some(timeline) = &from.timeline {
        text += &format!("\n  timeline: {timeline}");
    }

    text += &format!("\n  restore to: {}", from.at.as_deref().unwrap_or("the latest data"));
    if from.nearest {
        text += ", or the closest earlier point in the store";
    }

    text + "\nthe cluster keeps serving its current data until a new member serves the restored data\n\
            if there is no capacity for one more Pod, set spec.asleep first"
}

/// Formats the message of the `Restored` condition as on the other platforms, with one labeled line for each note.
fn labeled_lines(message: &str) -> String {
    restore_notes(message)
        .into_iter()
        .map(|(label, note)| match label {
            Some(label) => format!("{label:<9} {note}\n"),
            None => format!("{note}\n"),
        })
        .collect()
}

/// Splits a guard's description of a restore into its notes, each with its label.
fn restore_notes(description: &str) -> Vec<(Option<&str>, String)> {
    let mut notes: Vec<(_, String)> = Vec::new();
    for sentence in description.split(". ") {
        let labeled = sentence
            .split_once(": ")
            .filter(|(label, _)| label.chars().all(|c| c.is_ascii_lowercase()));
        match (labeled, notes.last_mut()) {
            (Some((label, note)), _) => notes.push((Some(label), note.to_owned())),
            (None, Some((_, note))) => note.extend([". ", sentence]),
            (None, None) => notes.push((None, sentence.to_owned())),
        }
    }

    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prompt_offers_an_earlier_point_only_if_one_is_allowed() {
        let from =
            BackupSource { at: Some("7".into()), timeline: Some("cdf8".into()), ..BackupSource::default() };
        assert!(describe_source(&from).contains("\n  timeline: cdf8\n  restore to: 7\n"));
        assert!(
            describe_source(&BackupSource { nearest: true, ..from })
                .contains("7, or the closest earlier point")
        );
    }

    #[test]
    fn each_note_of_a_restore_has_its_own_line() {
        let lines = labeled_lines("restored: s3://a. b/c. parent: timeline cdf8 at revision 7. revision: 9");
        assert_eq!(lines, "restored  s3://a. b/c\nparent    timeline cdf8 at revision 7\nrevision  9\n");
    }
}
