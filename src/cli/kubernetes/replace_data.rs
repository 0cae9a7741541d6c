//! Restore and recovery on Kubernetes. The command annotates the EtcdCluster with the source of the new data, and
//! the operator carries the request out or refuses it.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{BackupSource, BackupStore, DataRequest, validate};
use quorate_backup::pod::REFUSED;
use quorate_kubernetes::labels;
use quorate_plan::{
    MemberName,
    restore::Refusal,
    status::{ClusterStatus, ConditionType, MemberStatus, Reason},
};
use serde_json::Value;

use super::{
    server::{Cluster, Server, backup_policy},
    store_pod::newest_backup,
};
use crate::cli::{
    ClusterArgs,
    backup::identity::check_for_pod,
    client::restorer::{Candidate, Restorer, Subject, Survivors, no_such_survivor},
    exit::{self, CommandError, ExitCode},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the command waits for the operator to withdraw a refused request. It keeps the request if the previous
/// members are gone.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The [`Restorer`] for an EtcdCluster.
pub(in crate::cli) struct KubernetesRestorer {
    server: Server,
    cluster: Cluster,
    status: ClusterStatus,
}

impl KubernetesRestorer {
    pub async fn open(which: &ClusterArgs) -> Result<Self, CommandError> {
        let server = Server::of(&which.target).await?;
        let cluster = server.cluster(which.cluster.as_deref()).await?;
        let status = cluster.status.clone().unwrap_or_default();
        Ok(Self { server, cluster, status })
    }

    fn in_empty_dirs(&self) -> bool {
        self.cluster.spec.pointer("/storage/emptyDir").is_some_and(|dir| !dir.is_null())
    }

    /// Refuses a recovery that the status already shows to be wrong. The status can be out of date, so the operator
    /// makes the final decision.
    fn check_recovery(&self) -> Result<(), CommandError> {
        let (name, status) = (self.cluster.name_any(), &self.status);
        let why = if status.holds(ConditionType::Available) {
            return Err(Refusal::Serving(name).into());
        } else if status.joining().is_some() {
            return Err(Refusal::Migrating.into());
        } else if status.holds(ConditionType::Asleep) {
            "it is asleep, so it is unknown whether a quorum has its data; remove spec.asleep first"
                .to_owned()
        } else if self.in_empty_dirs() {
            "its data is in emptyDir volumes, which other Pods cannot read; run `etcdctl snapshot save` against a \
             running member, or restore a backup"
                .to_owned()
        } else if status.reason(ConditionType::QuorumLost) != Some(Reason::MajorityDataLost) {
            let shown = status.get(ConditionType::QuorumLost).map_or("no status yet", |lost| &lost.message);
            format!(
                "a quorum may still have its data ({shown}); if nodes or volumes are permanently lost, delete those \
                 Nodes or PVCs first"
            )
        } else {
            return Ok(());
        };
        Err(CommandError::new(ExitCode::Refused, format!("cannot recover EtcdCluster {name}: {why}")))
    }

    /// Returns the text to print once the request has been carried out, and `None` until then.
    fn outcome(&self, from: &BackupSource, now: &Cluster) -> Result<Option<String>, CommandError> {
        let name = now.name_any();
        let annotation = |cluster: &Cluster, name: &str| cluster.annotations().get(name).cloned();
        if let Some(why) = annotation(now, labels::REPLACE_DATA_REFUSED) {
            let message = match why.starts_with(REFUSED) {
                true => format!("{why}\nthe request was withdrawn, and EtcdCluster {name} was not changed"),
                false => {
                    format!("the operator refused to read a member's volume, and changed nothing: {why}")
                }
            };
            return Err(CommandError::new(ExitCode::Refused, message));
        }
        if annotation(now, labels::REPLACE_DATA).is_some() {
            return Ok(None);
        }
        // The operator removes the request in the same write that records the new cluster ID.
        if annotation(now, labels::FORMED) == annotation(&self.cluster, labels::FORMED) {
            return Err(CommandError::failed(format!(
                "the request was canceled; check `quorate status {name}`"
            )));
        }
        let status = now.status.clone().unwrap_or_default();
        let settled = status.members_are_ready() || status.holds(ConditionType::Asleep);
        let Some(id) =
            status.cluster_id.as_ref().filter(|_| settled && status.cluster_id != self.status.cluster_id)
        else {
            return Ok(None);
        };
        let mut text = String::new();
        // The message names only the path at which the PVC was mounted.
        if let Some(claim) = &from.store.claim_name {
            let of_member = self.status.members.iter().any(|member| member.name == *claim);
            text +=
                &format!("source    {} {claim}\n", if of_member { "the volume of member" } else { "PVC" });
        }
        text.extend(status.get(ConditionType::Restored).map(|restored| labeled_lines(&restored.message)));
        let state = if status.members_are_ready() { "ready" } else { "asleep" };
        text += &format!("cluster   {name} is {state} with the restored data and the new cluster ID {id}\n");
        if !self.in_empty_dirs() {
            text += &format!(
                "old data  list the old volumes with `kubectl get pvc -n {} -l {}={name}`; delete them after you have \
                 checked the cluster\n",
                self.server.namespace,
                labels::FORMER_DATA_OF
            );
        }
        Ok(Some(text))
    }
}

impl Restorer for KubernetesRestorer {
    type Data = BackupSource;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        let (namespace, name) = (&self.server.namespace, self.cluster.name_any());
        let current_data = match self.in_empty_dirs() {
            true => "the current data is in emptyDir volumes and will be DELETED",
            false => {
                "the current volumes will be kept, so the namespace needs capacity for twice as many PVCs"
            }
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
        let text = describe_source(&from);
        Ok((from, text))
    }

    async fn survivors(&mut self, named: Option<&str>) -> Result<Survivors<BackupSource>, CommandError> {
        self.check_recovery()?;
        let members = &self.status.members;
        // Only a member that responds reports a raft index, so any other member has to be named.
        let is_candidate =
            |member: &&MemberStatus| named.map_or(member.raft_index.is_some(), |name| member.name == name);
        let (candidates, lost): (Vec<_>, Vec<_>) = members.iter().partition(is_candidate);
        if candidates.is_empty() {
            let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
            let message = format!(
                "cannot choose a member to recover from: no member reports a raft index; use --member with one of {}",
                names.join(", ")
            );
            return Err(
                named.map_or_else(|| CommandError::new(ExitCode::NotFound, message), no_such_survivor)
            );
        }
        let candidate = |member: &MemberStatus| {
            let store = BackupStore { claim_name: Some(member.name.clone()), ..BackupStore::default() };
            Candidate {
                name: MemberName(member.name.clone()),
                position: member.raft_index.map(|index| ("raft index", index)),
                data: BackupSource { store, ..BackupSource::default() },
            }
        };
        let describe = |member: &MemberStatus| member.message.clone().unwrap_or_else(|| member.name.clone());
        Ok(Survivors {
            candidates: candidates.into_iter().map(candidate).collect(),
            lost: lost.into_iter().map(describe).collect(),
            revision: self.status.revision,
            backup: newest_backup(&self.server, &self.cluster).await,
        })
    }

    async fn replace(self, from: BackupSource) -> Result<(), CommandError> {
        let request = DataRequest { asked: Timestamp::now().to_string(), from };
        self.server.request_data(&self.cluster, &request).await?;
        exit::note("sent the request to the operator, which continues if you interrupt this command");
        let (mut last_reason, mut refused_since) = (String::new(), None);
        loop {
            let now = self.server.cluster(Some(&self.cluster.name_any())).await?;
            if let Some(text) = self.outcome(&request.from, &now)? {
                return exit::print(&text);
            }
            let operation = now.status.as_ref().and_then(|status| status.operation.as_ref());
            let reason = match now.spec.get("paused").and_then(Value::as_bool) {
                Some(true) => "the EtcdCluster is paused: the request waits until spec.paused is unset",
                _ => operation.map_or("", |operation| &operation.reason),
            };
            if reason.contains(REFUSED) {
                if refused_since.get_or_insert_with(Instant::now).elapsed() > WITHDRAWAL_TIMEOUT {
                    let message =
                        format!("{reason}\nthe request stays in place until another restore replaces it");
                    return Err(CommandError::new(ExitCode::Refused, message));
                }
            } else if !reason.is_empty() && reason != last_reason {
                exit::note(reason);
                reason.clone_into(&mut last_reason);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Describes a restore for the prompt.
fn describe_source(from: &BackupSource) -> String {
    let mut text =
        from.store.address(&format!("PVC {}", from.store.claim_name.as_deref().unwrap_or_default()));
    text.extend(from.cluster.as_ref().map(|cluster| format!("\n  backup of cluster: {cluster}")));
    text.extend(from.timeline.as_ref().map(|timeline| format!("\n  timeline: {timeline}")));
    text += &format!("\n  restore to: {}", from.at.as_deref().unwrap_or("the latest data"));
    if from.nearest {
        text += ", or the closest earlier point in the store";
    }
    text + "\nthe cluster keeps serving its current data until a new member serves the restored data\n\
            if there is no capacity for one more Pod, set spec.asleep first"
}

/// Formats the message of the `Restored` condition as on the other platforms, with one labeled line for each note.
fn labeled_lines(message: &str) -> String {
    let mut text = String::new();
    for sentence in message.split(". ") {
        let note =
            sentence.split_once(": ").filter(|(label, _)| label.chars().all(|one| one.is_ascii_lowercase()));
        text += &match note {
            Some((label, note)) => format!("\n{label:<9} {note}"),
            None => format!(". {sentence}"),
        };
    }
    format!("{}\n", text.trim_start_matches(['\n', '.', ' ']))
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
