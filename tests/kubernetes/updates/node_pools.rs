//! Edits that select a node pool before it exists.

use std::time::Instant;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};
use quorate_test::{
    SECONDS,
    kubernetes::{namespace::TestNamespace, pools::Pool},
    tag,
};
use serde_json::{Value, json};

use crate::migration::adoption::{has_key, until};

const RECORD: &str = "quorate.dev/configurations";

pub fn is_rejected(status: &ClusterStatus) -> bool {
    status.reason(ConditionType::SpecApplied) == Some(Reason::RolloutStopped)
}

/// Stores the rejection that hours of failed retries leave, whose next retry is six hours away.
fn store_long_backoff(namespace: &TestNamespace, member: &str) -> Result<(), String> {
    let cluster = namespace.wait_for(namespace.api::<EtcdCluster>().get("demo")).unwrap();
    let (uid, record) = cluster.annotations()[RECORD].split_once('/').unwrap();
    let mut record: Value = serde_json::from_str(record).unwrap();

    let candidate = &mut record["candidate"];
    candidate["failure"] =
        json!({"kind": "Placement", "member": member, "message": "no node", "at": Timestamp::now()});
    candidate["hasPassedTrial"] = json!(false);
    candidate["failure"]["backoff"] = json!({"secs": 6 * 3600, "nanos": 0});

    let version = format!("--resource-version={}", cluster.resource_version().unwrap());
    let annotation = format!("{RECORD}={uid}/{record}");
    let output = namespace
        .kubectl
        .run(&["annotate", "etcd", "demo", "--overwrite", &version, &annotation], "");
    if output.ok { Ok(()) } else { Err(output.err) }
}

/// Selects a pool without nodes, and rejects that edit without the ten minutes in which its first Pod may wait for a node.
pub fn select_and_reject(namespace: &TestNamespace, pool: &Pool<'_>) {
    pool.select();
    let pending = wait_for_pending_pod(namespace, pool);
    until("the edit was rejected", || store_long_backoff(namespace, &pending), Result::is_ok).unwrap();
}

/// Waits until a member's Pod selects the pool, and returns the name of that Pod.
fn wait_for_pending_pod(namespace: &TestNamespace, pool: &Pool<'_>) -> String {
    until("a Pod selected the pool", || pool.pods(), |count| *count == 1);

    let arguments =
        ["get", "pods", "--field-selector=spec.nodeName=", "--output=jsonpath={.items[0].metadata.name}"];
    namespace.kubectl.must(&arguments, "")
}

/// Writes through the leader, because a follower may be pending.
fn put_key(namespace: &TestNamespace) {
    let leader = namespace.leader();
    namespace
        .kubectl
        .must(&["exec", &leader, "--container=etcd", "--", "etcdctl", "put", "key", "kept"], "");
}

#[tag(soak)]
#[test]
fn an_edit_waits_for_a_node_that_an_autoscaler_adds() {
    let namespace = TestNamespace::with_cluster("quorate-autoscaler", 3);
    let pool = Pool::new(&namespace, "new");

    pool.select();
    let pending = wait_for_pending_pod(&namespace, &pool);
    let pod = namespace.pod_uid(&pending);

    let start = Instant::now();
    while start.elapsed() < SECONDS(90) {
        std::thread::sleep(SECONDS(3));
        assert_eq!(namespace.pod_uid(&pending), pod, "the Pod that asks for a node was deleted");
    }
    assert_eq!(pool.pods(), 1, "the other members keep their Pods");
    put_key(&namespace);

    pool.add_nodes();
    namespace.wait_applied();
    assert_eq!(pool.pods(), 3);
    assert_eq!(namespace.pod_uid(&pending), pod);
}

#[tag(soak)]
#[test]
fn a_rejected_edit_is_applied_when_the_known_good_pool_is_gone() {
    let namespace = TestNamespace::new("quorate-pools");
    let old = Pool::new(&namespace, "old");
    let new = Pool::new(&namespace, "new");
    old.add_nodes();
    old.select();
    namespace.wait_ready("demo", 3);
    put_key(&namespace);
    let members = namespace.names();

    select_and_reject(&namespace, &new);
    namespace.wait("demo", "the member has returned to the old pool", |status| {
        is_rejected(status) && old.pods() == 3 && status.ready_members == 3
    });

    new.add_nodes();
    drop(old);
    namespace.kubectl.must(&["delete", "pods", "--all", "--wait=false"], "");

    namespace.wait_applied();
    assert_eq!(new.pods(), 3);
    assert_eq!(namespace.names(), members);
    assert!(has_key(&namespace, "key"));
}
