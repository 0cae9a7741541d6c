//! Restore and recovery. A command annotates the EtcdCluster with the source of the new data, and the operator
//! carries the request out or refuses it. The command follows the request in `status.restore`.

use kube::ResourceExt;
use quorate_api::{BackupSource, BackupStore};
use quorate_plan::{
    MemberName,
    reading::Reading,
    recovery::{Finding, Position, RecoveryInputs, Survivor, narrow},
    restore::{Losses, Refusal},
    status::{ClusterStatus, ConditionType, LossesStatus, Reason, RestorePhase, quorum_serves},
};

use super::{
    cluster::{Cluster, has_empty_dirs},
    error::AdminError,
    restore_status::restore_status,
};

/// Returns the members that the planner counts as survivors, or only the member `named`. The backup store is not read.
///
/// # Errors
/// Returns an error if the cluster must not be recovered, or if the named member is not a survivor.
pub fn recovery_inputs(
    cluster: &Cluster,
    named: Option<&str>,
) -> Result<RecoveryInputs<BackupSource>, AdminError> {
    let status = cluster.status.clone().unwrap_or_default();
    let LossesStatus { survivors: published, lost } = check_recovery(cluster, &status)?;

    let names = published.iter().map(|member| member.name.clone()).collect();
    let Losses { survivors: names, lost } = narrow(Losses { survivors: names, lost }, named)?;

    let survivors = published
        .into_iter()
        .filter(|member| names.contains(&member.name))
        .map(|member| survivor(member.name, member.revision, &status))
        .collect();
    Ok(RecoveryInputs { survivors, lost, revision: status.revision, store: None })
}

/// The volume is read only after the choice, by the Pod of the new member.
fn survivor(name: MemberName, revision: Option<i64>, status: &ClusterStatus) -> Survivor<BackupSource> {
    let member = status.members.iter().find(|member| member.name == name.0);
    // The index is 0 if etcd's authentication hides it.
    let raft_index = member
        .and_then(|member| member.raft_index)
        .map(i64::unsigned_abs)
        .filter(|index| *index > 0);

    let finding = if revision.is_some() || raft_index.is_some() {
        Reading::Current(Finding::Usable(Position { revision, raft_index }))
    } else {
        Reading::Failed("does not report its revision".to_owned())
    };

    let store = BackupStore { claim_name: Some(name.0.clone()), ..BackupStore::default() };
    Survivor { name, finding, data: Some(BackupSource { store, ..BackupSource::default() }) }
}

/// Returns the losses, unless the status already shows a recovery to be wrong. The status can be out of date, so the
/// operator makes the final decision.
fn check_recovery(cluster: &Cluster, status: &ClusterStatus) -> Result<LossesStatus, AdminError> {
    let name = cluster.name_any();
    let refusal = |reason: &str| AdminError::Refused(format!("cannot recover EtcdCluster {name}: {reason}"));

    if quorum_serves(status) {
        return Err(Refusal::Serving(name).into());
    }
    if status.joining().is_some() {
        return Err(Refusal::Migrating.into());
    }
    if status.holds(ConditionType::Asleep) {
        return Err(refusal(
            "it is asleep, so it is unknown whether a quorum has its data; remove spec.asleep first",
        ));
    }
    if has_empty_dirs(cluster) {
        return Err(refusal(
            "its data is in emptyDir volumes, which other Pods cannot read; run `etcdctl snapshot save` against a \
             running member, or restore a backup",
        ));
    }

    if let Some(losses) = &status.losses {
        return Ok(losses.clone());
    }

    let message = status
        .get(ConditionType::QuorumLost)
        .map_or("no status yet", |condition| &condition.message);
    // No member has data, or the processes that lost theirs are still running.
    if status.reason(ConditionType::QuorumLost) == Some(Reason::MajorityDataLost) {
        return Err(refusal(message));
    }

    Err(refusal(&format!(
        "a quorum may still have its data ({message}); if nodes or volumes are permanently lost, delete those Nodes \
         or PVCs first"
    )))
}

/// The progress of a request to replace the data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stage {
    /// The cluster does not serve the new data yet.
    InProgress,
    /// The restore cannot succeed, for this reason. The operator withdraws the request unless the previous members
    /// are gone.
    Refused(String),
    /// The cluster has the new data, and is ready or asleep.
    Done,
}

/// Returns the progress of the request that was made at `asked`, from the cluster `before` the request and `now`.
///
/// # Errors
/// Returns an error if the request was withdrawn or canceled.
pub fn stage(asked: &str, before: &Cluster, now: &Cluster) -> Result<Stage, AdminError> {
    let name = now.name_any();
    let restore = restore_status(asked, before, now);
    let is_settled = now.status.as_ref().is_some_and(|status| {
        let has_new_data = status.cluster_id != restore.replaces;
        has_new_data && (status.members_are_ready() || status.holds(ConditionType::Asleep))
    });

    let reason = restore.message.clone().unwrap_or_default();
    match restore.phase() {
        RestorePhase::Completed if is_settled => Ok(Stage::Done),
        RestorePhase::Completed | RestorePhase::InProgress => Ok(Stage::InProgress),
        RestorePhase::Refused => Ok(Stage::Refused(reason)),
        RestorePhase::Withdrawn => Err(AdminError::Refused(format!(
            "{reason}\nthe request was withdrawn, and EtcdCluster {name} was not changed"
        ))),
        RestorePhase::Canceled => {
            Err(AdminError::Failed(format!("the request was canceled; check `quorate status {name}`")))
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::recovery::choose;
    use serde_json::{Value, json};

    use super::*;
    use crate::labels;

    /// Returns a cluster without quorum and with a restore request, in which only the member `a` responds. Its
    /// status has `value` in `field`.
    fn cluster(field: &str, value: Value) -> Cluster {
        let annotations = json!({ labels::REPLACE_DATA: r#"{"asked":"now","from":{"store":{}}}"# });
        let lost = json!({
            "type": "QuorumLost", "status": "True", "reason": "MajorityDataLost", "message": "no data", "lastTransitionTime": "",
        });
        serde_json::from_value(json!({
            "metadata": {"name": "demo", "annotations": annotations},
            "spec": {"size": 3},
            "status": {
                "members": [{"name": "a", "raftIndex": 20}, {"name": "b"}, {"name": "c"}],
                "conditions": [lost],
                field: value,
            },
        }))
        .unwrap()
    }

    fn candidates(cluster: &Cluster, named: Option<&str>) -> Result<Vec<String>, String> {
        let found = recovery_inputs(cluster, named).map_err(|error| error.to_string())?;
        Ok(choose(found.survivors).map_err(|error| error.to_string())?.candidates)
    }

    #[test]
    fn survivors_and_revisions_come_from_the_status() {
        let with = |survivors| cluster("losses", json!({"survivors": survivors}));
        let both = with(json!([{"name": "a", "revision": 7}, {"name": "b"}]));
        assert!(
            candidates(&both, None)
                .unwrap_err()
                .ends_with("one of a (revision 7), b (revision unknown)")
        );
        assert_eq!(
            candidates(&with(json!([{"name": "a", "revision": 7}, {"name": "b", "revision": 8}])), None)
                .unwrap(),
            ["a (revision 7)", "b (revision 8)"]
        );
        assert_eq!(candidates(&both, Some("b")).unwrap(), ["b (revision unknown)"]);
        assert!(candidates(&both, Some("c")).unwrap_err().contains("no member with that name"));
        assert_eq!(candidates(&with(json!([{"name": "b"}])), None).unwrap(), ["b (revision unknown)"]);
        assert!(
            candidates(&with(json!([{"name": "b"}, {"name": "c"}])), None)
                .unwrap_err()
                .ends_with("one of b, c")
        );
    }

    #[test]
    fn survivors_are_not_guessed_if_the_status_has_no_losses() {
        let error = candidates(&cluster("losses", Value::Null), None).unwrap_err();
        assert_eq!(error, "cannot recover EtcdCluster demo: no data");

        let error = candidates(&cluster("conditions", json!([])), None).unwrap_err();
        assert!(error.contains("a quorum may still have its data"), "{error}");
    }

    #[test]
    fn a_refusal_does_not_depend_on_the_text_of_the_status() {
        let refused = cluster("restore", json!({"asked": "now", "phase": "Refused", "message": "y"}));
        assert_eq!(stage("now", &refused, &refused).unwrap(), Stage::Refused("y".into()));
        let running = cluster("operation", json!({"kind": "Restore", "reason": "the restore is refused: "}));
        assert_eq!(stage("now", &running, &running).unwrap(), Stage::InProgress);
    }

    #[test]
    fn a_command_follows_only_its_own_request() {
        let restore = json!({"asked": "earlier", "phase": "Withdrawn", "message": "no backup"});
        let now = cluster("restore", restore);
        assert_eq!(stage("now", &now, &now).unwrap(), Stage::InProgress);
        assert!(stage("earlier", &now, &now).unwrap_err().to_string().starts_with("no backup"));
        assert!(stage("replaced", &now, &now).unwrap_err().to_string().contains("was canceled"));
    }
}
