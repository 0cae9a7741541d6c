//! Storage growth: volume expansion if the StorageClass allows it, and member replacement otherwise.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use quorate_test::kubernetes::namespace::TestNamespace;

use crate::storage::{Volumes, spec};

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
