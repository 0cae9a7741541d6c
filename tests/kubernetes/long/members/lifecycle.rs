//! Further cases of [`crate::lifecycle`].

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

use crate::load_report::{planned, unplanned};

#[tag(gate)]
#[test]
fn the_leader_is_removed_without_a_gap() {
    let namespace = TestNamespace::with_cluster("quorate-leader", 3);
    namespace.scale(5);
    namespace.wait_ready("demo", 5);
    // When all members are healthy, the youngest are removed first.
    let youngest = namespace.members().into_iter().max_by_key(|member| member.spec.serial).unwrap();
    let youngest = youngest.metadata.name.unwrap();
    let status = namespace.status("demo");
    let id = status
        .members
        .iter()
        .find(|member| member.name == youngest)
        .unwrap()
        .id
        .clone()
        .unwrap();
    if namespace.leader() != youngest {
        let url = format!("http://{}:2379", namespace.address(&namespace.leader()));
        let id = u64::from_str_radix(&id, 16).unwrap();
        namespace.wait_for(async {
            connect(&url)
                .await
                .unwrap()
                .move_leader(id)
                .await
                .expect("leadership is transferred");
        });
    }
    namespace.wait("demo", "the youngest member is the leader", |status| {
        status.leader.as_ref() == Some(&youngest)
    });
    let load = namespace.load(RATE);
    let start = Instant::now();
    namespace.scale(3);
    namespace.wait_ready("demo", 3);
    println!("5 to 3, removing the leader: {:.1} s", start.elapsed().as_secs_f64());
    std::thread::sleep(Duration::from_secs(1));
    planned("5 to 3 with the leader", &load.finish());
    assert!(!namespace.names().contains(&youngest), "the leader was not removed");
    namespace.wait_for_pvcs();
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

#[tag(gate)]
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

#[tag(gate)]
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
