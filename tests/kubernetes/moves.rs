//! Planned moves on one node: a successor joins first, costs nothing if it cannot start, and displaces its
//! predecessor only if it needs that member's room.

use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, tag, voters::VoterWatch};

use crate::{
    load_report::planned,
    scaling::{sizes, wait_not_applied},
    storage::spec,
};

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
