//! Planned moves on one node: a successor joins first, costs nothing if it cannot start, and displaces its
//! predecessor only if it needs that member's room.

use quorate_test::{
    SECONDS, kubectl::TIMEOUT_FLAG, kubernetes::namespace::TestNamespace, load::RATE, tag, voters::VoterWatch,
};

use super::scaling::{sizes, wait_not_applied};
use crate::{load_report::planned, migration::adoption::etcdctl, storage::spec};

fn replacing(class: &str, size: &str) -> String {
    format!("{}\n  resizePolicy: Replace", spec(class, size))
}

/// Waits until the cluster is ready without any of these members.
pub fn wait_until_replaced(namespace: &TestNamespace, members: &[String]) {
    namespace.wait_up_to("demo", "the members are replaced", SECONDS(480), |status| {
        status.is("Ready") && status.members.iter().all(|member| !members.contains(&member.name))
    });
}

/// Waits until the `Progressing` condition contains all `expected`.
pub fn wait_for_progress(namespace: &TestNamespace, expected: &[&str]) {
    namespace.wait("demo", &expected.join(" … "), |status| {
        let progressing = status.condition("Progressing");
        progressing.is_some_and(|condition| expected.iter().all(|words| condition.message.contains(words)))
    });
}

#[tag(write_load)]
#[test]
fn storage_is_added_later_with_a_mistyped_class_and_then_shrinks() {
    let namespace = TestNamespace::with_cluster("quorate-later", 3);
    let (names, pods) = (namespace.names(), namespace.pod_uids());
    let missing = "StorageClass \"standrad\" does not exist";

    namespace.apply("demo", &replacing("standrad", "10Gi"));
    wait_not_applied(&namespace, &[missing]);
    wait_for_progress(&namespace, &["waiting for its successor", missing]);
    assert!(!namespace.status("demo").is("Degraded"));
    namespace.apply("demo", "size: 3");
    namespace.wait_applied();
    namespace.wait_for_pvcs();
    assert_eq!((namespace.names(), namespace.pod_uids()), (names.clone(), pods.clone()));

    namespace.apply("demo", &replacing("standard", "100Mi"));
    wait_not_applied(&namespace, &["are too small", "request at least 401Mi"]);
    assert_eq!((namespace.names(), namespace.pod_uids()), (names.clone(), pods));

    let load = namespace.load(RATE);
    let voters = VoterWatch::begin(&load);
    namespace.apply("demo", &replacing("standard", "1Gi"));
    wait_until_replaced(&namespace, &names);
    planned("smaller volumes", &load.finish());
    let voters = voters.finish();
    println!("{voters}");
    assert_eq!(voters.fewest, 3);
    namespace.wait_for_pvcs();
    assert!(sizes(&namespace).iter().all(|(requested, _)| requested == "1Gi"), "{:?}", sizes(&namespace));
}

#[tag(soak)]
#[test]
fn a_member_is_removed_first_only_if_that_frees_the_quota() {
    let namespace = TestNamespace::with_cluster("quorate-quota", 3);
    let (names, old) = (namespace.names(), namespace.follower());
    assert_eq!(etcdctl(&namespace, &["put", "key", "kept"]), "OK");
    let limit_pvcs = |count: u32| {
        let quota = format!(
            "{{apiVersion: v1, kind: ResourceQuota, metadata: {{name: team}}, spec: {{hard: {{persistentvolumeclaims: {count}}}}}}}"
        );
        namespace.kubectl.must(&["apply", "--filename", "-"], &format!("---\n{quota}"));
        let enforced = format!("--for=jsonpath={{.status.hard.persistentvolumeclaims}}={count}");
        namespace
            .kubectl
            .must(&["wait", "resourcequota/team", &enforced, TIMEOUT_FLAG], "");
    };

    // Without the old member, the quota would still be full.
    limit_pvcs(2);
    namespace.quorate(&["replace", &old]);
    wait_for_progress(&namespace, &["waiting for its successor", "exceeded quota: team"]);
    assert!(names.iter().all(|name| namespace.pod_ready(name)));

    limit_pvcs(3);
    wait_for_progress(&namespace, &["removing it first", "exceeded quota: team"]);
    wait_until_replaced(&namespace, &[old]);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}
