//! Measures one number of clusters, starting with an empty API server.

use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use jiff::SignedDuration;
use k8s_openapi::{
    api::core::v1::Namespace, apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use kube::{Api, Client, api::PostParams};
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_util::yaml;
use serde_json::json;
use tokio::{sync::mpsc, task::JoinSet};

use crate::{
    NAMESPACE, backups,
    edits::Edits,
    kubelet,
    operator::{self, Operator, Reading},
    server::{Server, ServerBinaries},
    watches::Watches,
};

/// The number of resources that are applied concurrently.
const CONCURRENT_APPLIES: usize = 16;
/// The delay between readiness and the idle measurement. By then, each cluster is reconciled at its lowest
/// rate.
const SETTLE: Duration = Duration::from_secs(180);
/// The duration of the idle measurement.
pub const IDLE: Duration = Duration::from_secs(60);

/// The results for one number of clusters.
pub struct Measured {
    pub clusters: usize,
    /// The time from applying the first resource until all clusters are Available (`ready`: until all are
    /// Ready).
    pub available: Duration,
    pub ready: Duration,
    /// The operator's activity while it creates the clusters.
    pub creation: Reading,
    /// The CPU time of the API server and its etcd meanwhile, in seconds.
    pub server_cpu: f64,
    pub created_kib: u64,
    /// The longest time until all clusters had the backup that was due for all at once.
    pub backups: Duration,
    /// The operator's activity during the idle minute.
    pub idle: Reading,
    pub resident_kib: u64,
    pub peak_kib: u64,
    pub open_files: usize,
    /// The times from an edit to its effect, for each kind of edit.
    pub edits: [(&'static str, Vec<Duration>); 5],
    pub edited_kib: u64,
}

/// Runs all measurements with `count` clusters.
pub async fn measure(binaries: &ServerBinaries, count: usize) -> Measured {
    let server = Server::start(binaries).await;
    let client = server.client().await;
    prepare(&client).await;
    // Dropped after the operator, because members outlive their operator. The watches end with the API
    // server.
    let mut simulated = JoinSet::new();
    let (events, seen) = mpsc::unbounded_channel();
    let watches = Watches::start(&mut simulated, &client, events);
    simulated.spawn(kubelet::run(client.clone(), seen));
    let operator = Operator::start(&server).await;
    let names: Vec<_> = (1..=count).map(|number| format!("cluster-{number}")).collect();

    let (before, server_before) = (operator.reading().await, server.cpu());
    let start = Instant::now();
    let applied = stream::iter(&names)
        .map(|name| apply(&client, name))
        .buffer_unordered(CONCURRENT_APPLIES);
    applied.collect::<Vec<_>>().await;
    let until = async |condition| match watches.until("EtcdCluster", condition, count).await {
        Some(at) => at.saturating_duration_since(start),
        None => panic!(
            "{} of {count} are {condition}; {}",
            watches.count("EtcdCluster", condition),
            operator.log()
        ),
    };
    let available = until("Available").await;
    let ready = until("Ready").await;
    let creation = operator.reading().await.since(before);
    let (created_kib, server_cpu) = (operator.peak_kib(), server.cpu() - server_before);
    eprintln!("ready after {ready:.1?}, {created_kib} KiB, {creation:?}, API server: {server_cpu:.1} s");

    let mut backups = Duration::ZERO;
    for day in 1..=backups::DAYS {
        backups = backups.max(backups::take_all(&client, &watches, &names).await);
        eprintln!("backups of day {day}: at most {backups:.1?}, {} KiB", operator.peak_kib());
    }
    until("BackedUp").await;
    until("AuthReady").await;

    tokio::time::sleep(SETTLE).await;
    let before = operator.reading().await;
    tokio::time::sleep(IDLE).await;
    let idle = operator.reading().await.since(before);
    let (resident_kib, peak_kib) = (operator.resident_kib(), operator.peak_kib());
    let open_files = operator.open_files();
    eprintln!("idle: {resident_kib} KiB, {open_files} open files, {idle:?}");

    let edits = Edits { client: &client, watches: &watches, clusters: &names };
    let edits = [
        ("baseline without the operator: a write until its watch event", edits.none().await),
        ("Pod deleted: Pod recreated", edits.pod_deleted().await),
        ("`spec.paused` set or unset: status written", edits.paused().await),
        ("`spec.size` 3 → 5: EtcdMember created", edits.grown().await),
        ("`spec.size` set to 7 in up to ten clusters at once: Ready", edits.scaled_concurrently(7).await),
    ];
    let edited_kib = operator.peak_kib();
    eprintln!("edited: {edited_kib} KiB");
    drop(operator);
    Measured {
        clusters: count,
        available,
        ready,
        creation,
        server_cpu,
        created_kib,
        backups,
        idle,
        resident_kib,
        peak_kib,
        open_files,
        edits,
        edited_kib,
    }
}

/// Creates the CRDs and the namespace.
async fn prepare(client: &Client) {
    let crd_api = Api::<CustomResourceDefinition>::all(client.clone());
    for plural in ["etcdbackups", "etcdclusters", "etcdmembers", "etcdusers"] {
        // The binary's own CRDs, because their schemas and rules are part of the cost of each write.
        let output = operator::command().args(["crds", plural]).output().unwrap();
        let crd = yaml::from_str(&String::from_utf8(output.stdout).unwrap()).unwrap();
        crd_api.create(&PostParams::default(), &crd).await.unwrap();
    }
    let namespace: Namespace = serde_json::from_value(json!({ "metadata": { "name": NAMESPACE } })).unwrap();
    Api::all(client.clone())
        .create(&PostParams::default(), &namespace)
        .await
        .unwrap();
    // The API server takes a moment to start serving a new CRD.
    let params = Default::default();
    let (clusters, members) =
        (Api::<EtcdCluster>::all(client.clone()), Api::<EtcdMember>::all(client.clone()));
    while clusters.list(&params).await.is_err() || members.list(&params).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn apply(client: &Client, name: &str) {
    let cluster: EtcdCluster = serde_json::from_value(json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "EtcdCluster",
        "metadata": { "name": name, "namespace": NAMESPACE },
        "spec": {
            "size": 3,
            "auth": { "mode": "Enabled" },
            "backup": backups::policy(SignedDuration::from_hours(12)),
        },
    }))
    .unwrap();
    Api::namespaced(client.clone(), NAMESPACE)
        .create(&PostParams::default(), &cluster)
        .await
        .unwrap();
}
