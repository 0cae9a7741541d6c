//! Adoption of the volumes of a deleted cluster, manual edits, and conflicts with objects that the operator
//! does not manage.

use std::{
    fmt::Debug,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{ResourceExt, api::ListParams};
use quorate_test::{
    SECONDS,
    kubectl::{TIMEOUT_FLAG, WAIT_TIMEOUT},
    kubernetes::namespace::{TestNamespace, secret},
    load::connect,
    tag,
};

use crate::tls::{DISABLED, TLS_MIGRATION_TIMEOUT};

/// Runs etcdctl in a follower's Pod, without connection flags, and returns its output.
pub fn etcdctl(namespace: &TestNamespace, args: &[&str]) -> String {
    let member = namespace.follower();
    let exec = ["exec", &member, "--container=etcd", "--", "etcdctl"];
    namespace.kubectl.must(&[&exec[..], args].concat(), "").trim().to_owned()
}

/// Polls `observe` until `done` accepts the result, and returns that result.
pub fn until<T: Debug>(description: &str, observe: impl Fn() -> T, done: impl Fn(&T) -> bool) -> T {
    let start = Instant::now();
    loop {
        let seen = observe();
        if done(&seen) {
            println!("{description} after {:.1} s", start.elapsed().as_secs_f64());
            return seen;
        }
        assert!(
            start.elapsed() < WAIT_TIMEOUT,
            "{description}: timed out after {WAIT_TIMEOUT:?}, last value: {seen:?}"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Returns whether a client that connects through the Service finds the key.
pub fn has_key(namespace: &TestNamespace, key: &str) -> bool {
    let urls = namespace.endpoints("demo");
    let ask = || namespace.wait_for(async { connect(urls().first()?).await?.get(key, None).await.ok() });
    let response = until("a member responded", ask, Option::is_some);
    response.is_some_and(|response| !response.kvs().is_empty())
}

pub fn delete(namespace: &TestNamespace) {
    namespace.kubectl.must(&["delete", "etcd", "demo", TIMEOUT_FLAG], "");
    until("the Pods were deleted", || namespace.pods(), Vec::is_empty);
    until("the EtcdMembers were deleted", || namespace.members(), Vec::is_empty);
}

#[tag(slow)]
#[test]
fn a_recreated_cluster_adopts_its_data_only_on_request() {
    // TLS is enabled by default.
    let namespace = TestNamespace::new("quorate-again");
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    let (id, names) = (namespace.status("demo").cluster_id, namespace.names());
    delete(&namespace);
    assert_eq!(namespace.pvcs().len(), 3, "the PVCs must be kept");

    namespace.apply("demo", DISABLED);
    namespace.wait("demo", "VolumesLeft", |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.reason == "VolumesLeft")
    });
    std::thread::sleep(SECONDS(3));
    assert!(namespace.members().is_empty(), "no member may be created while old volumes exist");

    // The stored peer URLs use TLS, so the members restart with TLS and then migrate to plain text.
    namespace.apply("demo", &format!("{DISABLED}\nbootstrap: {{adopt: true}}"));
    let elapsed = namespace.wait("demo", "the adopted cluster is available", |status| {
        status.is("Available") && status.cluster_id.is_some()
    });
    println!("adopted the volumes after {:.1} s", elapsed.as_secs_f64());
    assert_eq!(namespace.status("demo").cluster_id, id);
    assert_eq!(namespace.names(), names);
    let elapsed = namespace.wait_up_to("demo", "migrated to plain text", TLS_MIGRATION_TIMEOUT, |status| {
        status.is("Ready")
            && status.is("SpecApplied")
            && status.updated_members == 3
            && status.members.iter().all(|member| member.peer_url.starts_with("http://"))
            && status.members.iter().all(|member| member.client_url.starts_with("http://"))
    });
    println!("migrated to plain text after another {:.1} s", elapsed.as_secs_f64());
    assert_eq!(namespace.names(), names, "no member may be replaced");
    assert_eq!(etcdctl(&namespace, &["get", "before", "--print-value-only"]), "kept");
    assert!(has_key(&namespace, "before"));
}

#[tag(soak)]
#[test]
fn the_cas_last_as_long_as_the_data() {
    let namespace = TestNamespace::new("quorate-identity");
    let start = |spec: &str| {
        namespace.apply_spec("demo", &format!("size: 3\nbootstrap: {{adopt: true}}\n{spec}"));
        namespace.wait_ready("demo", 3);
    };
    let secrets = || ["demo-peer-ca", "demo-client-ca", "demo-client"].map(|name| secret(&namespace, name));
    start("");
    let first = secrets();
    assert!(first.iter().all(Option::is_some));

    delete(&namespace);
    start("");
    assert!(secrets() == first, "clients must keep their credentials");

    delete(&namespace);
    namespace.kubectl.must(&["delete", "pvc", "--all", TIMEOUT_FLAG], "");
    start("");
    let second = secrets();
    assert!(
        first.iter().zip(&second).all(|(old, new)| new.is_some() && old != new),
        "an empty cluster has new CAs"
    );

    start("deletionPolicy: Delete");
    let owners = ["get", "secret", "demo-client-ca", "--output=jsonpath={.metadata.ownerReferences[*].kind}"];
    until("the cluster owns its CAs", || namespace.kubectl.must(&owners, ""), |kind| kind == "EtcdCluster");
    delete(&namespace);
    until("the CAs were deleted", || secrets().iter().flatten().count(), |count| *count == 0);
}

#[test]
fn manual_edits_and_evictions_do_no_harm() {
    let namespace = TestNamespace::with_cluster("quorate-edited", 3);

    manual_edits_are_reverted(&namespace);
    evictions_never_break_quorum(&namespace);
}

/// The operator reverts manual edits of the fields that it sets, and keeps edits of other fields.
fn manual_edits_are_reverted(namespace: &TestNamespace) {
    let pods = namespace.pod_uids();
    let patch = |kind: &str, name: &str, change: &str| {
        namespace
            .kubectl
            .must(&["patch", kind, name, "--type=merge", &format!("--patch={change}")], "");
    };
    let field = |kind: &str, name: &str, path: &str| {
        namespace
            .kubectl
            .must(&["get", kind, name, &format!("--output=jsonpath={{.{path}}}")], "")
    };
    let wait_reverted = |kind: &str, name: &str, path: &str, value: &str| {
        let description = format!("{kind} {name}: {path} was reverted to {value}");
        until(&description, || field(kind, name, path), |now| now == value);
    };
    patch("pdb", "demo", r#"{"spec":{"minAvailable":0}}"#);
    wait_reverted("pdb", "demo", "spec.minAvailable", "2");
    patch("service", "demo-peers", r#"{"spec":{"publishNotReadyAddresses":false}}"#);
    wait_reverted("service", "demo-peers", "spec.publishNotReadyAddresses", "true");
    patch("service", "demo", r#"{"spec":{"selector":{"app":"other"}}}"#);
    wait_reverted("service", "demo", "spec.selector.app", "");
    patch("service", "demo", r#"{"spec":{"sessionAffinity":"ClientIP"}}"#);
    namespace.kubectl.must(&["delete", "pdb", "demo"], "");
    let budget = || namespace.kubectl.run(&["get", "pdb", "demo"], "").ok;
    until("the PodDisruptionBudget was recreated", budget, |exists| *exists);
    assert_eq!(field("service", "demo", "spec.sessionAffinity"), "ClientIP", "unmanaged fields must be kept");
    assert_eq!(namespace.pod_uids(), pods);
}

/// The PodDisruptionBudget allows one eviction, and refuses the next.
fn evictions_never_break_quorum(namespace: &TestNamespace) {
    let names = namespace.names();
    // The PodDisruptionBudget's count of healthy Pods lags slightly behind their readiness.
    until("an eviction was allowed", || namespace.evict(&names[0]).ok, |allowed| *allowed);
    let second = namespace.evict(&names[1]);
    assert!(!second.ok && second.err.contains("disruption budget"), "{}", second.err);
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), names);
}

const ADOPT: &str = "size: 3\nbootstrap: {adopt: true}";

#[tag(soak)]
#[test]
fn one_volume_is_enough_to_adopt_the_data() {
    let namespace = TestNamespace::with_cluster("quorate-one", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    let names = namespace.names();
    delete(&namespace);
    namespace.kubectl.must(&["delete", "pvc", &names[0], &names[1]], "");
    namespace.apply("demo", ADOPT);
    let elapsed = namespace.wait_ready("demo", 3);
    println!("three members from one volume after {:.1} s", elapsed.as_secs_f64());
    assert!(has_key(&namespace, "before"));
    let status = namespace.status("demo");
    assert!(status.members.iter().any(|member| member.name == names[2]), "{status:?}");
}

#[tag(soak)]
#[test]
fn volumes_are_deleted_or_retained_according_to_the_last_deletion_policy() {
    let namespace = TestNamespace::with_cluster("quorate-policy", 3);
    let owned = || {
        let list = namespace.wait_for(namespace.api::<PersistentVolumeClaim>().list(&ListParams::default()));
        list.expect("the request succeeds")
            .items
            .iter()
            .filter(|object| !object.owner_references().is_empty())
            .count()
    };
    assert_eq!(owned(), 0, "PVCs must be retained by default");
    for (policy, expected) in [("Delete", 3), ("Retain", 0), ("Delete", 3)] {
        namespace.apply("demo", &format!("size: 3\ndeletionPolicy: {policy}"));
        namespace.wait("demo", policy, |status| owned() == expected && status.is("SpecApplied"));
    }
    delete(&namespace);
    until("the PVCs were deleted", || namespace.pvcs(), Vec::is_empty);
}

#[tag(soak)]
#[test]
fn a_service_of_another_owner_is_not_modified() {
    let namespace = TestNamespace::new("quorate-foreign");
    namespace
        .kubectl
        .must(&["create", "service", "clusterip", "demo", "--tcp=80:80"], "");
    namespace.apply("demo", "size: 3");
    namespace.wait("demo", "a condition names the Service", |status| {
        status.conditions.iter().any(|condition| {
            condition
                .message
                .contains("Service demo already exists and is not managed by the operator")
        })
    });
    let ports = namespace
        .kubectl
        .must(&["get", "service", "demo", "--output=jsonpath={.spec.ports[*].port}"], "");
    assert_eq!(ports, "80");
    namespace.wait("demo", "the members serve, but not through the Service", |status| {
        status.ready_members == 3 && !status.is("Available")
    });
    namespace.kubectl.must(&["delete", "service", "demo"], "");
    namespace.wait_ready("demo", 3);
}

#[tag(soak)]
#[test]
fn a_namespace_is_deleted_without_hanging_even_when_etcd_is_down() {
    let namespace = TestNamespace::with_cluster("quorate-namespace", 3);
    namespace.delete_all_with_data(&namespace.names()[..2]);
    namespace.wait("demo", "QuorumLost", |status| status.is("QuorumLost"));
    // The namespace controller needs several rate-limited passes, and also deletes the namespaces of other tests.
    namespace
        .kubectl
        .must(&["delete", "namespace", namespace.kubectl.name(), "--timeout=300s"], "");
}

#[tag(soak)]
#[test]
fn a_member_object_that_is_deleted_is_recreated_from_its_volume() {
    let namespace = TestNamespace::with_cluster("quorate-object", 3);
    let name = namespace.follower();
    namespace.kubectl.must(&["delete", "etcdmember", &name], "");
    namespace.wait("demo", "the same three members are ready", |status| {
        status.is("Ready")
            && status.members.iter().any(|member| member.name == name)
            && namespace.members().len() == 3
    });
}
