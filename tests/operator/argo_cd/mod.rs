//! How Argo CD judges the health of the custom resources. The program in `lua` runs the health checks of
//! `examples/gitops` with Argo CD's Lua interpreter.

use std::{fs, process::Command};

use quorate_test::{hosts::succeeded, tag, tree};
use quorate_util::yaml;
use serde_json::{Value, json};

/// Returns a status for `generation`. Each condition is written as `Type=Status/Reason`.
fn status(generation: i64, conditions: &str) -> Value {
    let condition = |text: &str| {
        let (kind, rest) = text.split_once('=').unwrap();
        let (status, reason) = rest.split_once('/').unwrap();
        json!({ "type": kind, "status": status, "reason": reason, "message": reason, "observedGeneration": generation })
    };
    let conditions: Vec<_> = conditions.split_whitespace().map(condition).collect();
    json!({ "observedGeneration": generation, "conditions": conditions })
}

/// Returns the status that the API server gives a new object, according to the CRD.
fn default_status(kind: &str) -> Value {
    let text = fs::read_to_string(tree::path("deploy/crds.yaml")).unwrap();
    let mut all = yaml::documents(&text)
        .into_iter()
        .map(|document| yaml::from_str::<Value>(&document).unwrap());
    let crd = all.find(|crd| crd["spec"]["names"]["kind"] == kind).unwrap();
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]["default"].clone()
}

/// Asserts the verdicts on objects of generation 2, each as `HEALTH: MESSAGE`.
fn assert_health(kind: &str, cases: &[(Value, &str)]) {
    let patch = fs::read_to_string(tree::path("examples/gitops/argocd-cm.yaml")).unwrap();
    let patch: Value = yaml::from_str(&patch).unwrap();
    let script = &patch["data"][format!("resource.customizations.health.quorate.dev_{kind}")];
    let input = cases.iter().map(|(status, _)| {
        let metadata = json!({ "name": "demo", "generation": 2 });
        let object =
            json!({ "apiVersion": "quorate.dev/v1alpha1", "kind": kind, "metadata": metadata, "status": status });
        json!({ "script": script, "object": object })
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, input.collect::<Value>().to_string()).unwrap();
    let mut go = Command::new("go");
    go.args(["run", "."])
        .current_dir(tree::path("tests/operator/argo_cd/lua"))
        .stdin(file.reopen().unwrap());
    let verdicts = succeeded(go.output().expect("this test needs go"));
    let expected: Vec<_> = cases.iter().map(|(_, verdict)| *verdict).collect();
    assert_eq!(verdicts.lines().collect::<Vec<_>>(), expected);
}

const UNOBSERVED: &str = "Progressing: waiting for the operator";

#[tag(soak)]
#[test]
fn a_new_object_is_not_healthy() {
    for kind in ["EtcdCluster", "EtcdBackup", "EtcdUser"] {
        assert_health(kind, &[(default_status(kind), UNOBSERVED)]);
    }
}

#[tag(soak)]
#[test]
fn the_health_of_a_cluster() {
    let cases = [
        (
            "Ready=True/AllMembersReady Paused=False/NotPaused BackedUp=True/Verified",
            "Healthy: AllMembersReady",
        ),
        ("Ready=False/Forming Degraded=True/MembersUnhealthy", "Progressing: Forming"),
        ("Ready=False/ScaleOut Degraded=True/MissingVoters", "Progressing: ScaleOut"),
        ("Ready=False/MajorityDown QuorumLost=True/MajorityDown", "Degraded: MajorityDown"),
        // A late Secret, and a rejected edit.
        ("Ready=False/RolloutStopped Stalled=Unknown/RolloutStopped", "Progressing: RolloutStopped"),
        ("Ready=False/RolloutStopped Stalled=True/RolloutStopped", "Degraded: RolloutStopped"),
        // Argo CD would wait without a timeout for a cluster that is `Suspended`.
        ("Ready=False/Asleep Asleep=True/Asleep Recording=False/Asleep", "Healthy: Asleep"),
        ("Ready=False/Waiting Paused=True/SpecPaused Recording=False/SpecPaused", "Healthy: SpecPaused"),
        (
            "Ready=False/NoLeader Paused=True/SpecPaused QuorumLost=True/MajorityDown",
            "Degraded: MajorityDown",
        ),
        // Broken backups.
        ("Ready=True/AllMembersReady BackedUp=False/BackupFailed", "Degraded: BackupFailed"),
        ("Ready=True/AllMembersReady Recording=False/NotRecorded", "Degraded: NotRecorded"),
        ("Ready=False/Roll Recording=False/NotRecorded", "Progressing: Roll"),
        // A backup that is due.
        ("Ready=True/AllMembersReady BackedUp=False/Outdated", "Healthy: AllMembersReady"),
        // A busy node.
        ("Ready=True/AllMembersReady Degraded=True/CPUStarved", "Healthy: AllMembersReady"),
        ("Ready=False/CPUStarved Degraded=True/CPUStarved", "Progressing: CPUStarved"),
    ];
    assert_health("EtcdCluster", &cases.map(|(conditions, verdict)| (status(2, conditions), verdict)));
}

#[tag(soak)]
#[test]
fn the_status_of_a_previous_spec_does_not_count() {
    let cases = ["Ready=True/AllMembersReady", "Ready=False/NotApplied Stalled=True/NotApplied"];
    assert_health("EtcdCluster", &cases.map(|conditions| (status(1, conditions), UNOBSERVED)));
}

#[tag(soak)]
#[test]
fn the_health_of_a_backup() {
    let cases = [
        ("Complete=False/Waiting Failed=False/Waiting Ready=False/Waiting", "Progressing: Waiting"),
        ("Complete=True/Verified Failed=False/Verified Ready=True/Verified", "Healthy: Verified"),
        ("Complete=False/Failed Failed=True/Failed Stalled=True/Failed", "Degraded: Failed"),
    ];
    assert_health("EtcdBackup", &cases.map(|(conditions, verdict)| (status(2, conditions), verdict)));
}

#[tag(soak)]
#[test]
fn the_health_of_a_user() {
    let cases = [
        (status(2, "Ready=True/Granted"), "Healthy: Granted"),
        (status(1, "Ready=True/Granted"), UNOBSERVED),
        (status(2, "Ready=False/Updating"), "Progressing: Updating"),
        (status(2, "Ready=False/NoCluster"), "Progressing: NoCluster"),
        (status(2, "Ready=False/NameTaken"), "Degraded: NameTaken"),
    ];
    assert_health("EtcdUser", &cases);
}
