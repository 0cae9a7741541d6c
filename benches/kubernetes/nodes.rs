//! Measures write gaps on several nodes: in planned changes, and after a power loss compared with bare etcd.

use std::{sync::Arc, thread::sleep, time::Duration};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    SECONDS,
    bench::report::{Report, format_durations, ms, quantile, s},
    kubernetes::{
        machines::{LOCAL, NODES, ON_ADDED_NODES, cluster, has_added_nodes, leading_node, nodes, prepare},
        namespace::TestNamespace,
    },
    load::{Load, connect},
};

use crate::members::STATEFUL_SET;

const RATE: u32 = 200;
/// The number of power losses for each kind of cluster. An election takes a random time of one to two seconds.
const RUNS: usize = 5;

pub fn measure(report: &mut Report) {
    if !has_added_nodes() {
        return report.paragraph("The cluster has no added nodes: nothing was measured on several nodes.");
    }
    let namespace = cluster("quorate-nodes", 3, "");
    let managed: Vec<_> = (0..RUNS)
        .map(|_| {
            let gap = power_loss(&namespace, &namespace.names(), &leading_node(&namespace));
            namespace.wait_ready("demo", 3);
            gap
        })
        .collect();
    named(report, &namespace);
    planned(report, &namespace);
    drop(namespace);
    let bare = bare();
    let ratio = quantile(&managed, 0.5).div_duration_f64(quantile(&bare, 0.5));
    let row = vec![
        "the leader's node loses power".into(),
        format_durations(&managed),
        format_durations(&bare),
        format!("{ratio:.2}"),
    ];
    report.table(&["gap", "Quorate", "StatefulSet", "ratio of medians (target: 1.5)"], &[row]);
}

/// Measures moves between nodes with local volumes.
pub fn moves(report: &mut Report) {
    if !has_added_nodes() {
        return report.paragraph("The cluster has no added nodes: no move was measured.");
    }
    let namespace = cluster("quorate-moves", 3, &format!("drainPolicy: Replace\n{LOCAL}"));
    prepare(&namespace, &NODES);
    let replace = || _ = namespace.quorate(&["replace", &namespace.leader(), "--wait"]);
    let drain = || {
        let node = leading_node(&namespace);
        namespace
            .kubectl
            .must(&["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data"], "");
        namespace.kubectl.must(&["uncordon", &node], "");
        namespace.wait_ready("demo", 3);
    };
    quorate_test::bench::moves::compare(
        report,
        "move on several nodes",
        &|| namespace.load(RATE),
        &[("replace the leader", &replace), ("drain the leader's node", &drain)],
    );
}

/// Measures how long the status takes to name a node that Kubernetes has marked as not ready.
fn named(report: &mut Report, namespace: &TestNamespace) {
    let node = leading_node(namespace);
    nodes(&["off", &node]);
    namespace
        .kubectl
        .must(&["wait", "node", &node, "--for=condition=Ready=Unknown", "--timeout=180s"], "");
    let message = |status: &ClusterStatus| {
        status
            .condition("Degraded")
            .map(|condition| condition.message.clone())
            .unwrap_or_default()
    };
    let elapsed =
        namespace.wait("demo", "the node is named", |status| message(status).contains("unreachable"));
    let message = message(&namespace.status("demo"));
    report.paragraph(&format!(
        "A dead node is named {} after it is NotReady (target: 15 s): {message}",
        s(elapsed)
    ));
}

fn planned(report: &mut Report, namespace: &TestNamespace) {
    prepare(namespace, &NODES);
    namespace.wait_ready("demo", 3);
    let change = |name: &str, size: i64, work: &dyn Fn()| {
        let load = namespace.load(RATE);
        sleep(SECONDS(2));
        work();
        namespace.wait_ready("demo", size);
        sleep(SECONDS(2));
        let outcome = load.finish();
        assert_eq!(outcome.lost, 0, "{name}");
        vec![
            name.to_owned(),
            ms(outcome.slowest_put()),
            ms(outcome.longest_gap()),
            ms(outcome.longest_stall),
            ms(outcome.disk),
            outcome.failed.to_string(),
        ]
    };
    let drain = || {
        let node = leading_node(namespace);
        namespace
            .kubectl
            .must(&["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data", "--force"], "");
        namespace.kubectl.must(&["uncordon", &node], "");
    };
    let mut rows: Vec<_> = (0..3)
        .map(|_| change("drain the leader's node (target: 250 ms)", 3, &drain))
        .collect();
    rows.push(change("3 → 5", 5, &|| namespace.scale(5)));
    rows.push(change("5 → 3", 3, &|| namespace.scale(3)));
    report.table(
        &[
            "change on several nodes",
            "slowest put",
            "longest gap",
            "load stalled",
            "disk stalled",
            "failed after a retry",
        ],
        &rows,
    );
}

/// Returns the longest write gap after a node loses power, for a client that knows the addresses of all `pods`.
fn power_loss(namespace: &TestNamespace, pods: &[String], node: &str) -> Duration {
    let urls: Vec<_> = pods
        .iter()
        .map(|pod| format!("http://{}:2379", namespace.address(pod)))
        .collect();
    let load = Load::at(Arc::new(move || urls.clone()), RATE);
    sleep(SECONDS(2));
    nodes(&["off", node]);
    sleep(SECONDS(6));
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0);
    nodes(&["on", node]);
    // Kubernetes keeps reporting the old Pod until the kubelet is back.
    sleep(SECONDS(15));
    outcome.longest_gap()
}

fn bare() -> Vec<Duration> {
    let namespace = TestNamespace::new("quorate-bare");
    prepare(&namespace, &NODES[..3]);
    let apart = "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: \
                 [{labelSelector: {matchLabels: {app: plain}}, topologyKey: kubernetes.io/hostname}]}}";
    let placed =
        format!("      {}\n      {apart}\n      containers:", ON_ADDED_NODES.replace("}, ", "}\n      "));
    namespace
        .kubectl
        .must(&["apply", "--filename", "-"], &STATEFUL_SET.replace("      containers:", &placed));
    let pods = ["plain-0", "plain-1", "plain-2"].map(str::to_owned);
    let run = |_| {
        let ready = "--for=jsonpath={.status.readyReplicas}=3";
        namespace
            .kubectl
            .must(&["wait", ready, "--timeout=180s", "statefulset/plain"], "");
        let leads = |pod: &&String| {
            let url = format!("http://{}:2379", namespace.address(pod));
            let status = namespace.wait_for(async { connect(&url).await?.status().await.ok() });
            status.is_some_and(|status| {
                status.header().is_some_and(|header| header.member_id() == status.leader())
            })
        };
        let leader = pods.iter().find(leads).expect("a leader");
        let node = namespace
            .kubectl
            .must(&["get", "pod", leader, "--output=jsonpath={.spec.nodeName}"], "");
        power_loss(&namespace, &pods, &node)
    };
    (0..RUNS).map(run).collect()
}
