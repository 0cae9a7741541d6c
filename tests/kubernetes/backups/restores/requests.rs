//! Requests to replace a cluster's data that the operator refuses, or that need the cluster to be asleep.

use std::process::Command;

use quorate_plan::status::ConditionType;
use quorate_test::{
    SECONDS,
    kubernetes::{PVC, namespace::TestNamespace},
    tag,
};

use crate::migration::adoption::etcdctl;

/// Runs `quorate`, asserts that it exits with code 3, and returns its standard error.
pub fn refused(namespace: &TestNamespace, args: &[&str]) -> String {
    let mut command = Command::new("timeout");
    command.args(["240", env!("CARGO_BIN_EXE_quorate")]).args(args);
    let output = command.args(["--namespace", namespace.kubectl.name()]).output().unwrap();
    assert_eq!(output.status.code(), Some(3), "{args:?}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tag(slow)]
#[test]
fn a_quorums_data_is_replaced_only_from_a_backup() {
    let namespace = TestNamespace::with_cluster("quorate-requests", 3);

    a_members_volume_is_never_taken_while_a_quorum_has_its_data(&namespace);
    a_sleeping_cluster_is_restored_without_capacity_for_another_pod(&namespace);
}

/// Asks for a restore from a member's volume and for a recovery, while the cluster runs and while it sleeps.
fn a_members_volume_is_never_taken_while_a_quorum_has_its_data(namespace: &TestNamespace) {
    assert_eq!(etcdctl(namespace, &["put", "key", "kept"]), "OK");
    let (members, pods) = (namespace.names(), namespace.pod_uids());
    let mistyped = format!("{}/snapshots/missing.db", members[2]);
    let output = refused(namespace, &["restore", "demo", "--claim", &mistyped, "--yes"]);
    assert!(output.contains("was not changed") && output.contains("it still has a quorum"), "{output}");
    assert!(refused(namespace, &["recover", "demo", "--yes"]).contains("it still has a quorum"));
    assert_eq!((namespace.names(), namespace.pod_uids()), (members.clone(), pods));

    // The operator also refuses a request that bypasses the command, while the cluster is unavailable.
    namespace.apply_spec("demo", "size: 3\nasleep: true");
    namespace.wait_up_to("demo", "asleep", SECONDS(480), |status| status.holds(ConditionType::Asleep));
    assert!(refused(namespace, &["recover", "demo", "--yes"]).contains("it is asleep"));
    let output = refused(namespace, &["restore", "demo", "--claim", &members[0], "--yes"]);
    assert!(output.contains("3 of 3 members still have their data"), "{output}");
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), members);
    assert_eq!(etcdctl(namespace, &["get", "key", "--print-value-only"]), "kept");
}

/// Leaves a quota of three Pods in the namespace.
fn a_sleeping_cluster_is_restored_without_capacity_for_another_pod(namespace: &TestNamespace) {
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    assert_eq!(etcdctl(namespace, &["put", "key", "kept"]), "OK");
    namespace.quorate(&["backup", "demo", "--claim", "backups"]);
    assert_eq!(etcdctl(namespace, &["put", "key", "overwritten"]), "OK");
    namespace.kubectl.must(&["create", "quota", "three-pods", "--hard=pods=3"], "");
    let members = namespace.names();

    namespace.apply_spec("demo", "size: 3\nasleep: true");
    namespace.wait_up_to("demo", "asleep", SECONDS(480), |status| status.holds(ConditionType::Asleep));
    let output = namespace.quorate(&["restore", "demo", "--claim", "backups", "--yes"]);
    assert!(output.contains("demo is asleep with the restored data"), "{output}");
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    assert!(namespace.names().iter().all(|name| !members.contains(name)));
    assert_eq!(etcdctl(namespace, &["get", "key", "--print-value-only"]), "kept");
}
