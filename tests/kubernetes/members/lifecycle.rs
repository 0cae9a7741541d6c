//! The lifecycle of a cluster: creation, scaling under load, node drains and deletion.

use std::time::{Duration, Instant};

use quorate_test::{
    SECONDS,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{
        namespace::TestNamespace,
        pressure::{WITH_BACKUPS, create_backup_volume},
    },
    load::{RATE, connect},
    tag,
};

use crate::{
    endpoints::EndpointWatch,
    load_report::{planned, unplanned},
};

#[tag(oldest, write_load)]
#[test]
fn a_cluster_is_created_scaled_and_deleted() {
    let namespace = TestNamespace::new("quorate-life");
    let served = EndpointWatch::watch(&namespace);
    namespace.apply("demo", "size: 3");
    let elapsed = namespace.wait_ready("demo", 3);
    println!("apply to 3/3 ready: {:.1} s", elapsed.as_secs_f64());

    let load = namespace.load(RATE);
    served.wait_for(3);
    served.min_ready();
    for size in [5, 3, 5] {
        scale_without_restarts(&namespace, &served, size);
    }
    std::thread::sleep(SECONDS(1));
    planned("3 to 5 to 3 to 5", &load.finish());

    the_leader_is_removed_without_a_gap(&namespace, &served);
    namespace.wait_for_pvcs();
    served.assert_only_voters(7);
    let fewest = served.min_ready();
    assert!(fewest >= 2, "the client Service had only {fewest} addresses");

    namespace
        .kubectl
        .must(&["delete", "etcd", "demo", "--cascade=foreground", TIMEOUT_FLAG], "");
    let left = namespace.kubectl.must(&["get", "pods", "--output=name"], "");
    assert_eq!(left, "", "kubectl returned before the Pods were deleted");
    assert_eq!(namespace.pvcs().len(), 3, "the PVCs must be kept");
}

/// Scales the cluster from three members to five or back, and asserts that the three keep their Pods.
fn scale_without_restarts(namespace: &TestNamespace, served: &EndpointWatch, size: i64) {
    let before = namespace.pod_uids();
    namespace.scale(size);
    let elapsed = namespace.wait_ready("demo", size);
    println!("to {size}: {:.1} s", elapsed.as_secs_f64());
    served.wait_for(usize::try_from(size).unwrap());

    let after = namespace.pod_uids();
    let (few, many) = if size == 5 { (before, after) } else { (after, before) };
    assert!(few.iter().all(|uid| uid.is_some() && many.contains(uid)), "{few:?} and {many:?}");
}

/// Scales a cluster of five members to three, while a member that is about to leave is the leader.
fn the_leader_is_removed_without_a_gap(namespace: &TestNamespace, served: &EndpointWatch) {
    // When all members are healthy, the youngest are removed first.
    let youngest = namespace.members().into_iter().max_by_key(|member| member.spec.serial).unwrap();
    let youngest = youngest.metadata.name.unwrap();
    make_leader(namespace, &youngest);

    let load = namespace.load(RATE);
    scale_without_restarts(namespace, served, 3);
    std::thread::sleep(SECONDS(1));
    planned("5 to 3 with the leader", &load.finish());
    assert!(!namespace.names().contains(&youngest), "the leader was not removed");
}

fn make_leader(namespace: &TestNamespace, name: &str) {
    let status = namespace.status("demo");
    let member = status.members.iter().find(|member| member.name == name).unwrap();
    let id = u64::from_str_radix(member.id.as_ref().unwrap(), 16).unwrap();

    let leader = namespace.leader();
    if leader != name {
        let url = format!("http://{}:2379", namespace.address(&leader));
        namespace.wait_for(async {
            let mut client = connect(&url).await.unwrap();
            client.move_leader(id).await.expect("leadership is transferred");
        });
    }

    namespace.wait("demo", "the member is the leader", |status| status.leader.as_deref() == Some(name));
}

/// Evicts each Pod in turn, retrying until the eviction is allowed, as `kubectl drain` does. Returns the
/// number of rejected evictions.
fn drain(namespace: &TestNamespace) -> usize {
    let mut refused = 0;
    for name in namespace.pods() {
        let start = Instant::now();
        while namespace.pods().contains(&name) && !namespace.evict(&name).ok {
            refused += 1;
            assert!(start.elapsed() < SECONDS(60), "the eviction of {name} was never allowed");
            std::thread::sleep(Duration::from_millis(200));
        }
        let ready = namespace.pods().iter().filter(|pod| namespace.pod_ready(pod)).count();
        assert!(ready >= 2, "only {ready} Pods are ready after the eviction of {name}");
    }
    refused
}

#[tag(soak, write_load)]
#[test]
fn a_drain_during_membership_changes_never_breaks_quorum() {
    let namespace = TestNamespace::with_cluster("quorate-drain", 3);
    for (description, size) in [("3 to 5", 5), ("5 to 3", 3), ("a member replaced", 3)] {
        let load = namespace.load(RATE);
        let start = Instant::now();
        match description {
            "a member replaced" => namespace.delete_with_data(&namespace.follower()),
            _ => namespace.scale(size),
        }
        let refused = drain(&namespace);
        namespace.wait_ready("demo", size);
        std::thread::sleep(Duration::from_secs(1));
        let outcome = load.finish();
        let description = format!("{description} during a drain, {refused} evictions rejected");
        unplanned(&description, start.elapsed(), &outcome);
    }
}

#[tag(soak)]
#[test]
fn deleting_a_namespace_causes_no_warning() {
    let namespace = TestNamespace::new("quorate-deleted");
    let kubectl = &namespace.kubectl;
    create_backup_volume(&namespace);
    namespace.apply("demo", &format!("size: 3\ntls: {{}}\n{WITH_BACKUPS}"));
    namespace.wait("demo", "changes are recorded", |status| status.is("Ready") && status.is("Recording"));

    let since = format!("--since-time={:.0}", jiff::Timestamp::now());
    kubectl.must(&["delete", "namespace", kubectl.name(), TIMEOUT_FLAG], "");

    let operator = "--selector=app.kubernetes.io/name=quorate";
    let log = kubectl.must(&["logs", "--namespace=quorate-system", operator, "--tail=-1", &since], "");
    let warnings: Vec<_> = log
        .lines()
        .filter(|line| line.contains(kubectl.name()) && (line.contains("WARN") || line.contains("ERROR")))
        .collect();
    assert!(warnings.is_empty(), "{warnings:#?}");
}
