//! Measures the restore of one prefix, compared with writing the same keys in batched transactions.

use std::{
    process::Stdio,
    thread::sleep,
    time::{Duration, Instant},
};

use etcd_client::{Client, CompactionOptions, DeleteOptions, GetOptions, Txn, TxnOp};
use quorate_test::{
    MILLIS,
    bench::report::{
        Report, busy,
        process::{mib, try_peak_kib},
        s,
    },
    etcd::Binary,
    in_process::runtime,
    up::Up,
};

use crate::{budget::Budget, runs};

const KEYS: usize = 100_000;
/// The default of etcd's `--max-txn-ops`.
const BATCH: usize = 128;
/// The value sizes. The second shows whether the command's memory grows with the data.
const VALUE_BYTES: [usize; 2] = [256, 2048];
const PREFIX: &str = "/app/";
/// The aim for a restore from etcd's history, as a multiple of the time for the transactions.
const TARGET_RATIO: f64 = 2.0;

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    report.paragraph("### Restoring a prefix");
    report.paragraph(&format!(
        "etcd {}, three members, {KEYS} deleted keys. The baseline writes them from memory, in one transaction of \
         {BATCH} after another. A restore also reads and compares them, and should take at most {TARGET_RATIO} times as long. \
         Before: {}.",
        binary.version,
        busy::busy()
    ));
    let rows: Vec<_> = VALUE_BYTES
        .iter()
        .flat_map(|size| (0..runs()).map(|_| run(binary, *size)))
        .collect();
    let head =
        ["value", "transactions", "restore from the history", "from a backup", "peak memory of `quorate`"];
    report.table(&head, &rows);
}

fn run(binary: &Binary, size: usize) -> Vec<String> {
    let (up, store) = (Up::start(binary, 3), tempfile::tempdir().unwrap());
    up.wait_ready(3);
    let (store, url) = (store.path().to_str().unwrap(), up.member(&up.leader()).unwrap().client_url);
    let runtime = runtime();
    let mut client = runtime.block_on(Client::connect([url], None)).unwrap();
    let start = Instant::now();
    let revision = runtime.block_on(write(&mut client, size)).to_string();
    let baseline = start.elapsed();
    up.succeed(&["backup", "--skip-verification", "--to", store]);

    runtime.block_on(delete(&mut client));
    let (history, history_kib) = restore(&up, &["--at", &revision]);
    let deleted = runtime.block_on(delete(&mut client));
    runtime
        .block_on(client.compact(deleted, Some(CompactionOptions::new().with_physical())))
        .unwrap();
    let (backup, backup_kib) = restore(&up, &["--at", &revision, "--from", store]);
    runtime.block_on(delete(&mut client));
    let with_ratio = |time: Duration| format!("{} ({:.2}×)", s(time), time.div_duration_f64(baseline));
    vec![
        format!("{size} B"),
        s(baseline),
        with_ratio(history),
        with_ratio(backup),
        mib(history_kib.max(backup_kib)),
    ]
}

/// Writes the keys and returns the last revision.
async fn write(client: &mut Client, size: usize) -> i64 {
    let mut revision = 0;
    for first in (0..KEYS).step_by(BATCH) {
        let put = |number| TxnOp::put(format!("{PREFIX}{number:06}"), vec![b'x'; size], None);
        let puts: Vec<_> = (first..KEYS.min(first + BATCH)).map(put).collect();
        revision = client
            .txn(Txn::new().and_then(puts))
            .await
            .unwrap()
            .header()
            .unwrap()
            .revision();
    }
    revision
}

/// Checks that all keys exist, deletes them, and returns the revision once the member has applied that.
async fn delete(client: &mut Client) -> i64 {
    let deleted = client
        .delete(PREFIX, Some(DeleteOptions::new().with_prefix()))
        .await
        .unwrap()
        .deleted();
    assert_eq!(deleted, KEYS as i64);
    client
        .get(PREFIX, Some(GetOptions::new().with_count_only()))
        .await
        .unwrap()
        .header()
        .unwrap()
        .revision()
}

/// Returns the duration of a restore and the peak memory of its process in KiB.
fn restore(up: &Up, flags: &[&str]) -> (Duration, u64) {
    let mut command = up.prepared(&["restore", "--prefix", PREFIX, "--yes"]);
    let (start, mut peak) = (Instant::now(), 0);
    let mut child = command
        .args(flags)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    while child.try_wait().unwrap().is_none() {
        peak = try_peak_kib(child.id()).unwrap_or(peak);
        sleep(MILLIS(10));
    }
    let (elapsed, output) = (start.elapsed(), child.wait_with_output().unwrap());
    assert!(output.status.success(), "{output:?}");
    (elapsed, peak)
}
