//! Measures the operator while many members are unreachable. Such a member accepts connections, and never responds.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{Api, ResourceExt, api::DeleteParams};
use quorate_kubernetes::leader_election;
use quorate_test::bench::report::{Report, process::mib, quantile, s};
use serde_json::Value;
use tokio::time::sleep;

use crate::{NAMESPACE, fleet::Fleet, kubelet, server::ServerBinaries};

const UNREACHABLE_CLUSTERS: usize = 100;
const CLUSTERS_IN_ZONE: usize = 300;
/// How many repairs are measured under each condition. Each is in another cluster, because repeated repairs back off.
const REPAIRS: usize = 5;
/// The time that the operator gets to reach a steady state before a measurement.
const SETTLE: Duration = Duration::from_secs(20);
/// The time allowed for one repair. An operator that waits for each unreachable cluster in turn needs five minutes.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(600);
const CONCURRENT_WRITES: usize = 16;

/// Measures a repair beside healthy clusters, and again after all of their members have become unreachable.
pub async fn repair(binaries: &ServerBinaries, report: &mut Report) {
    let fleet = Fleet::start(binaries).await;
    let (mut repaired, others) = create(&fleet, UNREACHABLE_CLUSTERS).await;
    let alone = median_repair(&fleet, &mut repaired).await;

    cut_off(&fleet, others.iter().flat_map(|cluster| members(&fleet, cluster)).collect()).await;
    fleet.until("Degraded", others.len()).await;
    sleep(SETTLE).await;
    let beside = median_repair(&fleet, &mut repaired).await;

    let rows = [
        row("the other clusters are healthy", s(alone)),
        row("all their members are unreachable", s(beside)),
        row("ratio", format!("{:.2}", beside.div_duration_f64(alone))),
        row("the operator's VmHWM", mib(fleet.operator.peak_kib())),
    ];
    let title = format!("a lost volume is repaired beside {} clusters", others.len());
    report.table(&[&title, &format!("median of {REPAIRS}")], &rows);
}

/// Measures the loss of one member in each cluster at once, and repairs in other clusters during that outage.
pub async fn zone(binaries: &ServerBinaries, report: &mut Report) {
    let fleet = Fleet::start(binaries).await;
    let (mut repaired, others) = create(&fleet, CLUSTERS_IN_ZONE).await;
    let alone = median_repair(&fleet, &mut repaired).await;
    let memory_before = fleet.operator.peak_kib();

    // A third of the clusters lose their leader.
    let lost = others
        .iter()
        .enumerate()
        .map(|(index, cluster)| members(&fleet, cluster).swap_remove(index % 3));
    let before = fleet.operator.reading().await;
    let start = Instant::now();
    let outage = async {
        cut_off(&fleet, lost.collect()).await;
        let degraded = fleet.until("Degraded", others.len()).await - start;
        eprintln!("degraded after {degraded:.1?}, {} KiB", fleet.operator.peak_kib());

        sleep(SETTLE).await;
        (degraded, median_repair(&fleet, &mut repaired).await)
    };

    let mut lease_age = Duration::ZERO;
    let (degraded, beside) = tokio::select! {
        times = outage => times,
        () = follow_lease(&fleet, &mut lease_age) => panic!("the operator lost its Lease: {}", fleet.operator.log()),
    };
    let used = fleet.operator.reading().await.since(before);
    let per_second = |amount: f64| amount / start.elapsed().as_secs_f64();
    let available = fleet.watches.count("EtcdCluster", "Available");

    let rows = [
        row("until all report Degraded", s(degraded)),
        row("Available at the end", format!("{available} of {}", others.len() + 2 * REPAIRS)),
        row("the operator's VmHWM, before", mib(memory_before)),
        row("the operator's VmHWM, after", mib(fleet.operator.peak_kib())),
        row("the operator's CPU", format!("{:.0} % of a core", 100.0 * per_second(used.cpu))),
        row("API requests per second", format!("{:.0}", per_second((used.reads + used.writes) as f64))),
        row("the longest time without a renewal of the Lease", s(lease_age)),
        row("a repair in another cluster, before", s(alone)),
        row("a repair in another cluster, meanwhile", s(beside)),
    ];
    report.table(&[&format!("{} clusters lose one member each", others.len()), "measured"], &rows);
}

fn row(name: &str, value: String) -> Vec<String> {
    vec![name.to_owned(), value]
}

/// Creates the clusters to repair and `others` more, and returns their names once all have settled.
async fn create(fleet: &Fleet, others: usize) -> (Vec<String>, Vec<String>) {
    let mut names = fleet.apply(others + 2 * REPAIRS).await;
    fleet.until("Ready", names.len()).await;
    fleet.until("AuthReady", names.len()).await;
    sleep(SETTLE).await;

    (names.split_off(others), names)
}

/// Returns the entries of `status.members`.
fn member_entries(status: &Value) -> impl Iterator<Item = &Value> {
    status["members"].as_array().into_iter().flatten()
}

fn name_of(member: &Value) -> String {
    member["name"].as_str().unwrap().to_owned()
}

fn members(fleet: &Fleet, cluster: &str) -> Vec<String> {
    let cluster = fleet.watches.get("EtcdCluster", cluster).unwrap();
    member_entries(&cluster.data["status"]).map(name_of).collect()
}

async fn cut_off(fleet: &Fleet, members: BTreeSet<String>) {
    fleet.pods.cut_off(&members);
    stream::iter(&members)
        .for_each_concurrent(CONCURRENT_WRITES, |member| kubelet::mark_unready(&fleet.client, member))
        .await;
}

/// Takes [`REPAIRS`] of `clusters`, and returns the median time of a repair in each.
async fn median_repair(fleet: &Fleet, clusters: &mut Vec<String>) -> Duration {
    let mut times = Vec::new();
    for cluster in clusters.drain(..REPAIRS) {
        times.push(repair_follower(fleet, &cluster).await);
    }

    eprintln!("repairs: {times:.1?}");
    quantile(&times, 0.5)
}

/// Deletes the PVC and the Pod of a follower, and returns the time until the cluster is Ready with its successor.
async fn repair_follower(fleet: &Fleet, name: &str) -> Duration {
    let cluster = fleet.watches.get("EtcdCluster", name).unwrap();
    let follower = member_entries(&cluster.data["status"]).find(|member| member["role"] == "voter");
    let follower = name_of(follower.unwrap());

    let delete = async {
        let at_once = DeleteParams::default().grace_period(0);
        let pvcs = Api::<PersistentVolumeClaim>::namespaced(fleet.client.clone(), NAMESPACE);
        pvcs.delete(&follower, &at_once).await?;
        let pods = Api::<Pod>::namespaced(fleet.client.clone(), NAMESPACE);
        pods.delete(&follower, &at_once).await.map(drop)
    };
    let repaired = fleet.watches.after_within(REPAIR_TIMEOUT, delete, |seen| {
        let is_ready = seen.kind() == "EtcdCluster" && seen.object.name_any() == name && seen.is("Ready");
        is_ready && member_entries(&seen.object.data["status"]).all(|member| member["name"] != follower)
    });

    repaired
        .await
        .unwrap_or_else(|| panic!("{name} was not repaired: {}", fleet.operator.log()))
}

/// Records the highest age of the operator's Lease, and returns when the operator has to give the Lease up.
async fn follow_lease(fleet: &Fleet, highest_age: &mut Duration) {
    while *highest_age < leader_election::DEADLINE {
        let lease = fleet.watches.get("Lease", "quorate").unwrap();
        let renewed: Timestamp = lease.data["spec"]["renewTime"].as_str().unwrap().parse().unwrap();
        *highest_age = quorate_plan::elapsed(renewed, Timestamp::now()).max(*highest_age);
        sleep(Duration::from_millis(100)).await;
    }
}
