//! Measures cluster startup and recovery from a deleted Pod, compared with a plain etcd StatefulSet.

use std::{
    collections::BTreeSet,
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::{WatchStreamExt, watcher};
use quorate_test::kubernetes::{
    disruption::{Disruption, disrupt},
    machines::network,
};
use quorate_test::{
    HANG_TIMEOUT, SECONDS,
    bench::report::{Report, ms, quantile},
    kubernetes::{
        namespace::{IN_PLAIN_TEXT, TestNamespace, until_all_gone},
        pressure::metric,
    },
    load::Load,
};

/// The number of runs for each median.
const RUNS: usize = 5;
/// The pause before each deletion, and once more after the creation. While another voter is younger than this, a new Pod
/// stays unready until the two have connected.
const SETTLED: Duration = Duration::from_secs(60);

pub const STATEFUL_SET: &str = r#"
apiVersion: v1
kind: Service
metadata: {name: plain}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: plain}, ports: [{port: 2380}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: plain}
spec:
  replicas: 3
  serviceName: plain
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: plain}}
  template:
    metadata: {labels: {app: plain}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: etcd
        image: quay.io/coreos/etcd:v3.6.18
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        env: [{name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        command:
        - /usr/local/bin/etcd
        - --name=$(NAME)
        - --data-dir=/data/etcd
        - --listen-peer-urls=http://0.0.0.0:2380
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://$(NAME).plain:2379
        - --initial-advertise-peer-urls=http://$(NAME).plain:2380
        - --initial-cluster=plain-0=http://plain-0.plain:2380,plain-1=http://plain-1.plain:2380,plain-2=http://plain-2.plain:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        readinessProbe: {httpGet: {path: /readyz, port: 2381}, periodSeconds: 1}
        resources: {requests: {cpu: 200m, memory: 128Mi}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"#;

/// Returns a namespace once those of earlier runs have stopped using the CPUs.
pub fn quiet_namespace() -> TestNamespace {
    until_all_gone();
    TestNamespace::with_default_requests("quorate-figures")
}

/// Returns the time from `change` until the namespace has `count` ready Pods.
fn until_ready(namespace: &TestNamespace, count: usize, change: impl FnOnce()) -> Duration {
    let start = Instant::now();
    change();
    namespace.wait_for(async {
        let mut pods = watcher(namespace.api::<Pod>(), watcher::Config::default())
            .applied_objects()
            .boxed();
        let mut ready = BTreeSet::new();
        while ready.len() < count {
            let pod = tokio::time::timeout(HANG_TIMEOUT, pods.try_next())
                .await
                .unwrap()
                .unwrap()
                .unwrap();
            let conditions = pod.status.and_then(|status| status.conditions).unwrap_or_default();
            if conditions
                .iter()
                .any(|condition| condition.type_ == "Ready" && condition.status == "True")
            {
                ready.insert(pod.metadata.name);
            }
        }
    });
    start.elapsed()
}

fn create_stateful_set(namespace: &TestNamespace) -> Duration {
    until_ready(namespace, 3, || _ = namespace.kubectl.must(&["apply", "--filename", "-"], STATEFUL_SET))
}

fn create_cluster(namespace: &TestNamespace, tls: &str) -> Duration {
    until_ready(namespace, 3, || namespace.apply_spec("demo", &format!("size: 3\n{tls}")))
}

/// Deletes the cluster or StatefulSet, and waits until its Pods are gone.
pub fn remove_pods(namespace: &TestNamespace) {
    namespace.kubectl.must(&["delete", "etcdclusters,statefulsets", "--all"], "");
    namespace.kubectl.must(&["delete", "pods", "--all", "--grace-period=1"], "");
}

fn row(description: &str, times: &[Duration], stateful_set: &[Duration]) -> Vec<String> {
    let ratio = quantile(times, 0.5).as_secs_f64() / quantile(stateful_set, 0.5).as_secs_f64();
    let range = |times| {
        format!("{} ({} – {})", ms(quantile(times, 0.5)), ms(quantile(times, 0.0)), ms(quantile(times, 1.0)))
    };
    vec![description.to_owned(), range(times), range(stateful_set), format!("{ratio:.2}")]
}

pub fn start(report: &mut Report) {
    let [mut other, mut tls, mut plain_text, mut scale_out] = [const { Vec::new() }; 4];
    // Deleting a namespace takes longer than a run, so all are kept until the end.
    let runs = [(); RUNS].map(|()| [(); 3].map(|()| quiet_namespace()));
    for [first, second, third] in &runs {
        other.push(create_stateful_set(first));
        remove_pods(first);
        tls.push(create_cluster(second, ""));
        remove_pods(second);
        plain_text.push(create_cluster(third, IN_PLAIN_TEXT));
        // etcd refuses a new member until its peers have been connected for five seconds.
        sleep(SECONDS(5));
        scale_out.push(until_ready(third, 5, || third.scale(5)));
        remove_pods(third);
        eprintln!(
            "StatefulSet {other:.2?}, TLS {tls:.2?}, plain text {plain_text:.2?}, 3 to 5 {scale_out:.2?}"
        );
    }
    let rows = [
        row("create, TLS", &tls, &other),
        row("create, plain text", &plain_text, &other),
        row("3 to 5", &scale_out, &other),
    ];
    report
        .table(&["until all Pods are ready", "Quorate", "creating a StatefulSet", "ratio of medians"], &rows);
}

/// Deletes the Pod of the leader or a follower while writing to the other members. Returns the time until its
/// replacement is ready, the longest write gap and the slowest put.
fn delete_pod(namespace: &TestNamespace, leader: bool) -> [Duration; 3] {
    let mut pods = namespace.pods();
    let chosen = pods
        .iter()
        .position(|name| (metric(namespace, name, "etcd_server_is_leader") == 1.0) == leader);
    let name = pods.remove(chosen.unwrap());
    let urls: Vec<_> = pods
        .iter()
        .map(|other| format!("http://{}:2379", namespace.address(other)))
        .collect();
    let (load, before) = (Load::at(Arc::new(move || urls.clone()), 200), namespace.pod_uid(&name));
    sleep(SECONDS(2));
    let elapsed = until_ready(namespace, 3, || {
        namespace.delete_pod(&name);
        while namespace.pod_uid(&name).is_none_or(|uid| Some(uid) == before) {
            sleep(Duration::from_millis(200));
        }
    });
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0);
    [elapsed, outcome.longest_gap(), outcome.slowest_put()]
}

pub fn deleted_pods(report: &mut Report) {
    let (managed, plain) = (quiet_namespace(), quiet_namespace());
    create_cluster(&managed, IN_PLAIN_TEXT);
    create_stateful_set(&plain);
    sleep(SETTLED);
    let mut rows = Vec::new();
    for (role, leader) in [("a follower", false), ("the leader", true)] {
        let runs: Vec<_> = (0..RUNS)
            .map(|_| {
                sleep(SETTLED);
                [&managed, &plain].map(|namespace| delete_pod(namespace, leader))
            })
            .collect();
        eprintln!("{role}: {runs:.3?}");

        for (index, figure) in ["until it is ready", "write gap", "slowest put"].into_iter().enumerate() {
            let (own, other): (Vec<_>, Vec<_>) =
                runs.iter().map(|[own, other]| (own[index], other[index])).unzip();
            rows.push(row(&format!("{role}: {figure}"), &own, &other));
        }
    }
    report.table(&["a deleted Pod", "Quorate", "StatefulSet", "ratio of medians"], &rows);
}

/// Measures the longest gap between acknowledged writes while every Pod is evicted or restarted, with a short and a long
/// DNS cache.
pub fn drain(report: &mut Report) {
    let gap = |how, cache: &str| {
        network(&["dns", cache]);
        let namespace = TestNamespace::with_cluster("quorate-drain", 3);
        let load = namespace.load(200);
        disrupt(&namespace, how).into_iter().for_each(|pinned| pinned.abandon());
        load.finish().longest_gap()
    };
    let rows = [Disruption::Evictions, Disruption::RollingRestart].map(|how| {
        let (short, long): (Vec<_>, Vec<_>) = (0..3).map(|_| (gap(how, "5"), gap(how, "30"))).unzip();
        row(&format!("{how:?}"), &long, &short)
    });
    report.table(&["write gap", "DNS cache of 30 s", "of 5 s", "ratio of medians"], &rows);
}
