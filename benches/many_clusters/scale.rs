//! Measures one number of clusters, starting with an empty API server.

use std::time::{Duration, Instant};

use crate::{backups, edits::Edits, fleet::Fleet, operator::Reading, server::ServerBinaries};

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
    let fleet = Fleet::start(binaries).await;
    let Fleet { operator, server, client, watches, .. } = &fleet;

    let before = operator.reading().await;
    let server_before = server.cpu();
    let start = Instant::now();
    let names = fleet.apply(count).await;
    let until = async |condition| fleet.until(condition, count).await.saturating_duration_since(start);
    let available = until("Available").await;
    let ready = until("Ready").await;
    let creation = operator.reading().await.since(before);
    let (created_kib, server_cpu) = (operator.peak_kib(), server.cpu() - server_before);
    eprintln!("ready after {ready:.1?}, {created_kib} KiB, {creation:?}, API server: {server_cpu:.1} s");

    let mut backups = Duration::ZERO;
    for day in 1..=backups::DAYS {
        backups = backups.max(backups::take_all(client, watches, &names).await);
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

    let edits = Edits { client, watches, clusters: &names };
    let edits = [
        ("baseline without the operator: a write until its watch event", edits.none().await),
        ("Pod deleted: Pod recreated", edits.pod_deleted().await),
        ("`spec.paused` set or unset: status written", edits.paused().await),
        ("`spec.size` 3 → 5: EtcdMember created", edits.grown().await),
        ("`spec.size` set to 7 in up to ten clusters at once: Ready", edits.scaled_concurrently(7).await),
    ];
    let edited_kib = operator.peak_kib();
    eprintln!("edited: {edited_kib} KiB");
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
