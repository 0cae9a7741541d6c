//! Measures cluster startup and recovery from a deleted Pod, compared with a plain etcd StatefulSet.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::watcher;

use crate::{
    common::SECONDS,
    namespace::{IN_PLAIN_TEXT, TestNamespace},
    report::{Report, format_durations, ms, quantile},
};

/// The number of times that each kind of cluster is created.
const RUNS: usize = 3;
/// The number of Pod deletions for a follower, and again for the leader.
const PODS: usize = 2;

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
        image: quay.io/coreos/etcd:v3.6.16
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
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"#;

fn plain() -> Duration {
    let namespace = TestNamespace::new("quorate-plain");
    let start = Instant::now();
    namespace.kubectl.must(&["apply", "--filename", "-"], STATEFUL_SET);
    let ready = "--for=jsonpath={.status.readyReplicas}=3";
    namespace.kubectl.must(&["wait", ready, "--timeout=120s", "statefulset/plain"], "");
    start.elapsed()
}

fn managed(spec: &str) -> Duration {
    let namespace = TestNamespace::new("quorate-figures");
    let start = Instant::now();
    namespace.apply_spec("demo", spec);
    namespace.kubectl.must(&["wait", "--for=condition=Ready", "--timeout=120s", "etcd/demo"], "");
    start.elapsed()
}

fn row(description: &str, times: &[Duration], stateful_set: &[Duration]) -> Vec<String> {
    let ratio = quantile(times, 0.5).as_secs_f64() / quantile(stateful_set, 0.5).as_secs_f64();
    vec![
        description.to_owned(),
        format_durations(times),
        format_durations(stateful_set),
        format!("{ratio:.2}"),
    ]
}

pub fn start(report: &mut Report) {
    let (mut other, mut tls, mut plain_text) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..RUNS {
        other.push(plain());
        tls.push(managed("size: 3"));
        plain_text.push(managed(&format!("size: 3\n{IN_PLAIN_TEXT}")));
    }
    let rows = [row("TLS", &tls, &other), row("plain text", &plain_text, &other)];
    report.table(&["from apply to 3 ready members", "Quorate", "StatefulSet", "ratio of medians"], &rows);
}

/// Deletes a Pod of the StatefulSet, and returns the time until its replacement is ready.
fn time_stateful_set_recovery(namespace: &TestNamespace) -> Duration {
    let before = namespace.pod_uid("plain-0");
    let start = Instant::now();
    namespace.delete_pod("plain-0");
    while namespace.pod_uid("plain-0").is_none_or(|uid| Some(&uid) == before.as_ref())
        || !namespace.pod_ready("plain-0")
    {
        assert!(start.elapsed() < SECONDS(60), "the StatefulSet's Pod was not recreated or is not ready");
        std::thread::sleep(Duration::from_millis(50));
    }
    start.elapsed()
}

/// Waits until a deleted Pod is recreated, and returns the time during which it did not exist.
fn time_absent(namespace: &TestNamespace, name: &str) -> Duration {
    let config = watcher::Config::default().fields(&format!("metadata.name={name}"));
    namespace.wait_for(async {
        let mut events = watcher(namespace.api::<Pod>(), config).boxed();
        let mut gone = None;
        loop {
            match events.try_next().await.expect("the Pod watch failed") {
                Some(watcher::Event::Delete(_)) => gone = Some(Instant::now()),
                Some(watcher::Event::Apply(_)) => {
                    if let Some(gone) = gone {
                        return gone.elapsed();
                    }
                }
                _ => {}
            }
        }
    })
}

pub fn deleted_pods(report: &mut Report) {
    let namespace = TestNamespace::with_cluster("quorate-pods", 3);
    namespace.kubectl.must(&["apply", "--filename", "-"], STATEFUL_SET);
    let ready = "--for=jsonpath={.status.readyReplicas}=3";
    namespace.kubectl.must(&["wait", ready, "--timeout=120s", "statefulset/plain"], "");
    let (mut own, mut other, mut absent) = ([Vec::new(), Vec::new()], Vec::new(), Vec::new());
    let load = namespace.load(200);
    for deletion in 0..2 * PODS {
        other.push(time_stateful_set_recovery(&namespace));
        let leads = deletion % 2 == 1;
        let name = if leads { namespace.leader() } else { namespace.follower() };
        let before = namespace.pod_uid(&name);
        let start = Instant::now();
        namespace.delete_pod(&name);
        absent.push(time_absent(&namespace, &name));
        namespace.wait("demo", "the new Pod is ready", SECONDS(60), |status| {
            let uid = namespace.pod_uid(&name);
            uid.is_some() && uid != before && status.is("Ready") && namespace.pod_ready(&name)
        });
        own[usize::from(leads)].push(start.elapsed());
    }
    let outcome = load.finish();
    let rows = [row("a follower", &own[0], &other), row("the leader", &own[1], &other)];
    report.table(
        &["from deleting a Pod until it is ready", "Quorate", "StatefulSet", "ratio of medians"],
        &rows,
    );
    report.paragraph(&format!("Median time without a Pod: {}. Load: {outcome}.", ms(quantile(&absent, 0.5))));
}

/// Measures the longest gap between acknowledged writes while every Pod is evicted, as by `kubectl drain`.
pub fn drain(report: &mut Report) {
    let namespace = TestNamespace::with_cluster("quorate-drain", 3);
    let load = namespace.load(200);
    for name in namespace.pods() {
        crate::common::etcd::wait_until("the eviction is granted", || namespace.evict(&name).ok);
    }
    namespace.wait_ready("demo", 3);
    report.paragraph(&format!("Evicting every Pod: {}.", load.finish()));
}
