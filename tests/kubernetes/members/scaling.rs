//! Storage growth: volume expansion if the StorageClass allows it, and member replacement otherwise.

use std::thread;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use quorate_kubernetes::labels;
use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, tag, voters::VoterWatch};

use crate::{
    backups::restores::run,
    load_report::planned,
    migration::adoption::until,
    storage::{Volumes, spec},
};

/// Returns the requested size and the capacity of each PVC.
pub fn sizes(namespace: &TestNamespace) -> Vec<(String, String)> {
    let pvcs = namespace
        .wait_for(namespace.api::<PersistentVolumeClaim>().list(&Default::default()))
        .unwrap();
    let sizes = pvcs.items.into_iter().map(|pvc| {
        let requested = pvc.spec.unwrap().resources.unwrap().requests.unwrap();
        let offered = pvc.status.unwrap().capacity.unwrap_or_default();
        (
            requested["storage"].0.clone(),
            offered.get("storage").map(|size| size.0.clone()).unwrap_or_default(),
        )
    });
    sizes.collect()
}

/// Waits until `SpecApplied` is false and its message contains all `expected`.
pub fn wait_not_applied(namespace: &TestNamespace, expected: &[&str]) {
    let elapsed = namespace.wait("demo", &expected.join(" … "), |status| {
        let applied = status.condition("SpecApplied");
        applied.is_some_and(|condition| {
            condition.status == "False"
                && expected.iter().all(|fragment| condition.message.contains(fragment))
        })
    });
    println!("reported after {:.1} s: {}", elapsed.as_secs_f64(), expected.join(" … "));
}

#[test]
fn pvcs_are_expanded_in_place_if_the_storage_class_allows_it() {
    let namespace = TestNamespace::new("quorate-expand");
    let volumes = Volumes::expandable(&namespace);
    for number in 0..3 {
        volumes.add(number, None);
    }
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    let uids = |namespace: &TestNamespace| {
        namespace.names().iter().map(|name| namespace.pod_uid(name)).collect::<Vec<_>>()
    };
    let (names, pods) = (namespace.names(), uids(&namespace));
    namespace.apply("demo", &format!("{}\n  resizePolicy: Replace", spec(namespace.kubectl.name(), "2Gi")));
    wait_not_applied(&namespace, &["requests 2Gi, but its capacity is still 1Gi"]);
    // Revert the spec before the expansion finishes. Kubernetes only lets the request drop to just above the
    // capacity.
    namespace.apply("demo", &volumes.spec());
    namespace.wait("demo", "the old size again", |status| status.is("SpecApplied"));
    assert!(
        sizes(&namespace).iter().all(|(requested, _)| requested == "1073741825"),
        "{:?}",
        sizes(&namespace)
    );
    namespace.apply("demo", &format!("{}\n  resizePolicy: Replace", spec(namespace.kubectl.name(), "2Gi")));
    wait_not_applied(&namespace, &["requests 2Gi, but its capacity is still 1Gi"]);
    // Simulate the storage driver finishing the expansion.
    for number in 0..3 {
        let (volume, pvc) = (format!("{}-{number}", namespace.kubectl.name()), volumes.holder(number));
        let capacity = r#"{"capacity":{"storage":"2Gi"}}"#;
        namespace
            .kubectl
            .must(&["patch", "pv", &volume, "--patch", &format!("{{\"spec\":{capacity}}}")], "");
        let status = format!("{{\"status\":{capacity}}}");
        namespace
            .kubectl
            .must(&["patch", "pvc", &pvc, "--subresource=status", "--patch", &status], "");
    }
    namespace.wait("demo", "all volumes are expanded", |status| {
        status.is("Ready") && status.is("SpecApplied") && status.updated_members == 3
    });
    assert_eq!(sizes(&namespace), vec![("2Gi".to_owned(), "2Gi".to_owned()); 3]);
    assert_eq!((namespace.names(), uids(&namespace)), (names, pods), "no member may be restarted");
}

#[tag(soak, write_load)]
#[test]
fn members_are_replaced_one_by_one_for_larger_volumes_under_load() {
    let namespace = TestNamespace::new("quorate-larger");
    namespace.apply("demo", &spec("standard", "1Gi"));
    namespace.wait_ready("demo", 3);
    let names = namespace.names();
    namespace.apply("demo", &spec("standard", "2Gi"));
    wait_not_applied(
        &namespace,
        &[
            "StorageClass \"standard\" does not allow volume expansion",
            "1Gi",
            "2Gi",
            "set spec.storage.resizePolicy to Replace",
        ],
    );
    assert!(namespace.status("demo").is("Available"));
    assert_eq!(namespace.names(), names, "no member may be replaced without resizePolicy: Replace");

    let load = namespace.load(RATE);
    let voters = VoterWatch::begin(&load);
    let policy = format!("{}\n  resizePolicy: Replace", spec("standard", "2Gi"));
    namespace.apply("demo", &policy);
    wait_not_applied(&namespace, &["members have the desired storage; still to be replaced"]);
    let elapsed = namespace.wait_up_to("demo", "all members have larger volumes", SECONDS(720), |status| {
        status.is("Ready") && status.is("SpecApplied") && status.updated_members == 3
    });
    std::thread::sleep(SECONDS(1));
    println!("three members on larger volumes: {:.1} s", elapsed.as_secs_f64());
    planned("larger volumes", &load.finish());
    assert_eq!(voters.finish().fewest, 3);
    assert!(
        namespace.names().iter().all(|name| !names.contains(name)),
        "{names:?} → {:?}",
        namespace.names()
    );
    namespace.wait_for_pvcs();
    let sizes = sizes(&namespace);
    assert!(sizes.len() == 3 && sizes.iter().all(|(requested, _)| requested == "2Gi"), "{sizes:?}");
}

#[tag(soak)]
#[test]
fn a_wait_fails_when_someone_else_takes_the_request_back() {
    let namespace = TestNamespace::with_cluster("quorate-reverted", 3);
    let kubectl = &namespace.kubectl;
    let get = |path: &str| kubectl.must(&["get", "etcd/demo", &format!("--output=jsonpath={path}")], "");

    for (command, path, stored, reversal, expected) in [
        (
            &["scale", "demo", "5"][..],
            "{.spec.size}",
            "5",
            ["scale", "etcd/demo", "--replicas=3"],
            "someone else has set spec.size to 3",
        ),
        (
            &["restart", "demo", "--all"],
            "{.metadata.annotations}",
            labels::RESTART_ALL,
            ["annotate", "etcd/demo", &format!("{}-", labels::RESTART_ALL)],
            "someone else has removed the annotation",
        ),
    ] {
        let (code, stderr) = thread::scope(|scope| {
            let waiting = scope.spawn(|| run(&namespace, &[command, &["--wait", "--timeout=4m"]].concat()));
            until("the request is stored", || get(path), |found| found.contains(stored));
            kubectl.must(&reversal, "");
            waiting.join().unwrap()
        });
        assert!(code == Some(1) && stderr.contains(expected), "{command:?}: {code:?} {stderr}");
        namespace.wait_applied();
    }
}
