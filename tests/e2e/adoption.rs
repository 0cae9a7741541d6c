//! A cluster that is deleted and made again, and things of other people's in its way.

use std::{
    fmt::Debug,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{ResourceExt, api::ListParams};

use crate::{
    common::{HANG_TIMEOUT, SECONDS, load::connect},
    namespace::TestNamespace,
    tls::{DISABLED, MOVED},
};

const ADOPT: &str = "size: 3\nbootstrap: {adopt: true}";

/// What etcdctl says in the Pod of a member, without being told how to reach it.
pub fn etcdctl(namespace: &TestNamespace, args: &[&str]) -> String {
    let member = namespace.follower();
    let exec = ["exec", &member, "--container=etcd", "--", "etcdctl"];
    namespace.kubectl.must(&[&exec[..], args].concat(), "").trim().to_owned()
}

/// Looks again and again until it sees what it is to see, and answers that.
pub fn until<T: Debug>(what: &str, look: impl Fn() -> T, done: impl Fn(&T) -> bool) -> T {
    let start = Instant::now();
    loop {
        let seen = look();
        if done(&seen) {
            println!("{what} after {:.1} s", start.elapsed().as_secs_f64());
            return seen;
        }
        assert!(start.elapsed() < HANG_TIMEOUT, "{what}: not within {HANG_TIMEOUT:?}, there is {seen:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Whether a client that comes through the Service finds a key.
fn has(namespace: &TestNamespace, key: &str) -> bool {
    let urls = namespace.endpoints("demo");
    let ask = || namespace.wait_for(async { connect(urls().first()?).await?.get(key, None).await.ok() });
    let answer = until("a member answered", ask, Option::is_some);
    answer.is_some_and(|answer| !answer.kvs().is_empty())
}

fn delete(namespace: &TestNamespace) {
    namespace.kubectl.must(&["delete", "etcd", "demo", "--timeout=60s"], "");
    until("the Pods were gone", || namespace.pods(), Vec::is_empty);
    until("the members were gone", || namespace.members(), Vec::is_empty);
}

#[test]
fn a_cluster_made_again_comes_back_with_its_data_if_a_person_says_so() {
    // Under TLS, since nothing is said of it.
    let namespace = TestNamespace::new("quorate-again");
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    let (id, names) = (namespace.status("demo").cluster_id, namespace.names());
    delete(&namespace);
    assert_eq!(namespace.claims().len(), 3, "the volumes stay");

    namespace.apply("demo", DISABLED);
    namespace.wait("demo", "VolumesLeft", SECONDS(20), |status| {
        status.condition("SpecApplied").is_some_and(|one| one.reason == "VolumesLeft")
    });
    std::thread::sleep(SECONDS(3));
    assert!(namespace.members().is_empty(), "nothing is made over old data");

    // Its members know each other by URLs under TLS, so they come back that way, and only then leave it.
    namespace.apply("demo", &format!("{DISABLED}\nbootstrap: {{adopt: true}}"));
    let took = namespace.wait("demo", "the former cluster", SECONDS(60), |status| {
        status.is("Available") && status.cluster_id.is_some()
    });
    println!("back over its volumes after {:.1} s", took.as_secs_f64());
    assert_eq!(namespace.status("demo").cluster_id, id);
    assert_eq!(namespace.names(), names);
    let took = namespace.wait("demo", "in plain text as its spec says", MOVED, |status| {
        status.is("Ready")
            && status.is("SpecApplied")
            && status.updated_members == 3
            && status.members.iter().all(|one| one.peer_url.starts_with("http://"))
            && status.members.iter().all(|one| one.client_url.starts_with("http://"))
    });
    println!("in plain text after another {:.1} s", took.as_secs_f64());
    assert_eq!(namespace.names(), names, "nobody was replaced");
    assert_eq!(etcdctl(&namespace, &["get", "before", "--print-value-only"]), "kept");
    assert!(has(&namespace, "before"));
}

#[test]
fn one_volume_that_is_left_is_enough() {
    let namespace = TestNamespace::with_cluster("quorate-one", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    let names = namespace.names();
    delete(&namespace);
    namespace.kubectl.must(&["delete", "pvc", &names[0], &names[1]], "");
    namespace.apply("demo", ADOPT);
    let took = namespace.wait_ready("demo", 3);
    println!("three members from one volume after {:.1} s", took.as_secs_f64());
    assert!(has(&namespace, "before"));
    let status = namespace.status("demo");
    assert!(status.members.iter().any(|one| one.name == names[2]), "{status:?}");
}

/// What a person edits of what the operator made is put back, and what it left open is theirs.
#[test]
fn what_is_edited_by_hand_is_put_back() {
    let namespace = TestNamespace::with_cluster("quorate-edited", 3);
    let pods = namespace.pod_uids();
    let patch = |kind: &str, name: &str, change: &str| {
        namespace.kubectl.must(&["patch", kind, name, "--type=merge", &format!("--patch={change}")], "");
    };
    let field = |kind: &str, name: &str, path: &str| {
        namespace.kubectl.must(&["get", kind, name, &format!("--output=jsonpath={{.{path}}}")], "")
    };
    let put_back = |kind: &str, name: &str, path: &str, value: &str| {
        let what = format!("{kind} {name}: {path} was {value} again");
        until(&what, || field(kind, name, path), |now| now == value);
    };
    patch("pdb", "demo", r#"{"spec":{"minAvailable":0}}"#);
    put_back("pdb", "demo", "spec.minAvailable", "2");
    patch("service", "demo-peers", r#"{"spec":{"publishNotReadyAddresses":false}}"#);
    put_back("service", "demo-peers", "spec.publishNotReadyAddresses", "true");
    patch("service", "demo", r#"{"spec":{"selector":{"app":"other"}}}"#);
    put_back("service", "demo", "spec.selector.app", "");
    patch("service", "demo", r#"{"spec":{"sessionAffinity":"ClientIP"}}"#);
    namespace.kubectl.must(&["delete", "pdb", "demo"], "");
    let budget = || namespace.kubectl.run(&["get", "pdb", "demo"], "").ok;
    until("the PodDisruptionBudget was made again", budget, |there| *there);
    assert_eq!(field("service", "demo", "spec.sessionAffinity"), "ClientIP", "what it says nothing of stays");
    assert_eq!(namespace.pod_uids(), pods);
}

#[test]
fn volumes_go_with_the_cluster_or_stay_as_the_policy_says_at_last() {
    let namespace = TestNamespace::with_cluster("quorate-policy", 3);
    let owned = || {
        let list = namespace.wait_for(namespace.api::<PersistentVolumeClaim>().list(&ListParams::default()));
        list.expect("an answer").items.iter().filter(|one| !one.owner_references().is_empty()).count()
    };
    assert_eq!(owned(), 0, "they stay where nothing is said");
    for (policy, expected) in [("Delete", 3), ("Retain", 0), ("Delete", 3)] {
        namespace.apply("demo", &format!("size: 3\ndeletionPolicy: {policy}"));
        namespace.wait("demo", policy, SECONDS(10), |status| owned() == expected && status.is("SpecApplied"));
    }
    delete(&namespace);
    until("the claims were gone", || namespace.claims(), Vec::is_empty);
}

#[test]
fn a_service_of_somebody_else_is_not_touched() {
    let namespace = TestNamespace::new("quorate-foreign");
    namespace.kubectl.must(&["create", "service", "clusterip", "demo", "--tcp=80:80"], "");
    namespace.apply("demo", "size: 3");
    namespace.wait("demo", "the Service is named", SECONDS(20), |status| {
        status
            .conditions
            .iter()
            .any(|one| one.message.contains("Service demo is there and is not the operator's"))
    });
    let ports =
        namespace.kubectl.must(&["get", "service", "demo", "--output=jsonpath={.spec.ports[*].port}"], "");
    assert_eq!(ports, "80");
    namespace.kubectl.must(&["delete", "service", "demo"], "");
    namespace.wait_ready("demo", 3);
}

#[test]
fn a_namespace_goes_without_hanging_even_when_etcd_is_dead() {
    let namespace = TestNamespace::with_cluster("quorate-namespace", 3);
    for name in &namespace.names()[..2] {
        namespace.delete_with_data(name);
    }
    namespace.wait("demo", "QuorumLost", SECONDS(20), |status| status.is("QuorumLost"));
    namespace.kubectl.must(&["delete", "namespace", namespace.kubectl.name(), "--timeout=60s"], "");
}

#[test]
fn a_member_object_deleted_by_hand_is_made_again_over_its_volume() {
    let namespace = TestNamespace::with_cluster("quorate-object", 3);
    let name = namespace.follower();
    namespace.kubectl.must(&["delete", "etcdmember", &name], "");
    namespace.wait("demo", "the same three again", SECONDS(60), |status| {
        status.is("Ready")
            && status.members.iter().any(|one| one.name == name)
            && namespace.members().len() == 3
    });
}

#[test]
fn evictions_never_take_the_quorum() {
    let namespace = TestNamespace::with_cluster("quorate-evict", 3);
    let names = namespace.names();
    // Kubernetes counts the healthy Pods a moment after they are.
    until("an eviction was granted", || namespace.evict(&names[0]).ok, |granted| *granted);
    let second = namespace.evict(&names[1]);
    assert!(!second.ok && second.err.contains("disruption budget"), "{}", second.err);
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), names);
}
