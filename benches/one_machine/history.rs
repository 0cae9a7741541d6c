//! Measures the memory that a long history costs a backup, a recorder that catches up, and the member that serves them.
//!
//! Twenty keys get values of 100 kB to 1 MB, without compaction. `QUORATE_BENCH_HISTORY_MB=280,2800` selects the sizes,
//! and a run needs nine times as much disk space. A member's growth is that of its anonymous memory, which excludes the
//! mapped database. The backup is not verified, so no temporary etcd runs.

use std::{
    env, fs,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Instant,
};

use quorate_backup::log::SegmentName;
use quorate_test::{
    MILLIS, SECONDS,
    bench::report::{
        Report, busy,
        process::{mib, try_peak_kib},
        s,
    },
    contents,
    etcd::Binary,
    in_process::runtime,
    up::Up,
};

use crate::budget::Budget;

/// With the default length of the raft log, each member would keep the whole history in memory.
const ETCD: &str =
    "{quotaBackendBytes: 8589934592, snapshotCount: 50, extraArgs: {snapshot-catchup-entries: '100'}}";

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    report.paragraph("### Memory with a long history");
    report.paragraph(&format!("etcd {}. Before: {}.", binary.version, busy::busy()));

    let sizes = env::var("QUORATE_BENCH_HISTORY_MB").unwrap_or("280,2800".into());
    let rows: Vec<_> = sizes
        .split(',')
        .flat_map(|size| rows(binary, size.parse().expect("sizes in MB")))
        .collect();
    report.table(&["history", "reader", "duration", "VmHWM", "largest growth of a member"], &rows);
}

fn rows(binary: &Binary, megabytes: usize) -> [Vec<String>; 2] {
    let continuous = tempfile::tempdir().unwrap();
    let manual = tempfile::tempdir().unwrap();
    let mut up = Up::prepare(binary, 3);
    let spec = format!("size: 3, version: {}, etcd: {ETCD}", binary.version);
    let store = format!("store: {{url: 'file://{}'}}", continuous.path().display());
    let recorded = format!("{{{spec}, backup: {{{store}, schedule: 0 0 29 2 *, continuous: true}}}}");
    up.write_manifest(&recorded);
    up.run();
    up.wait("changes are recorded", SECONDS(120), |status| status.is("Ready") && status.is("Recording"));

    let mut backup = Command::new(&up.quorate);
    backup.args(["backup", "--skip-verification", "--store"]).arg(manual.path());
    backup.arg("--dir").arg(up.dir()).stdout(Stdio::null());
    assert!(backup.status().unwrap().success());

    // The members keep running.
    let members: Vec<_> = up.names().iter().map(|name| up.member_pid(name).unwrap()).collect();
    let log = continuous
        .path()
        .join(format!("_/demo/{}/log", up.status().cluster_id.unwrap()));
    up.kill();
    let revision = runtime().block_on(write(&up, megabytes * 1_000_000));

    let mut child = backup.spawn().unwrap();
    let later = sample(child.id(), &members, || child.try_wait().unwrap().is_some());
    assert!(child.wait().unwrap().success());
    drop(manual);

    up.run();
    let recorder = sample(up.pid(), &members, || is_recorded(&log, revision));

    [("a later backup", later), ("`quorate up`, whose recorder catches up", recorder)].map(
        |(reader, figures)| {
            [format!("{megabytes} MB"), reader.to_owned()]
                .into_iter()
                .chain(figures)
                .collect()
        },
    )
}

/// Returns the last revision.
async fn write(up: &Up, bytes: usize) -> i64 {
    let mut client = contents::client(&up.dir()).await;
    let mut rng = fastrand::Rng::with_seed(1);
    let mut noise = vec![0; 1_000_000];
    rng.fill(&mut noise);

    let mut written = 0;
    loop {
        let value = &noise[..rng.usize(100_000..=noise.len())];
        let response = client.put(format!("/large/{}", rng.usize(..20)), value, None).await.unwrap();
        written += value.len();
        if written >= bytes {
            return response.header().unwrap().revision();
        }
    }
}

fn is_recorded(log: &Path, revision: i64) -> bool {
    let paths = fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path());
    paths
        .filter_map(|path| SegmentName::from_key(path.to_str()?))
        .any(|segment| segment.last >= revision)
}

/// Returns the time until `is_done`, the peak memory of the process `reader`, and the largest growth of a member.
fn sample(reader: u32, members: &[i32], mut is_done: impl FnMut() -> bool) -> [String; 3] {
    let start = Instant::now();
    let before: Vec<_> = members.iter().copied().map(anonymous_kib).collect();
    let mut peak = 0;
    let mut growth = 0;
    while !is_done() {
        assert!(start.elapsed() < SECONDS(1200), "the reader hangs");
        thread::sleep(MILLIS(100));
        peak = try_peak_kib(reader).unwrap_or(peak);
        for (member, before) in members.iter().zip(&before) {
            growth = anonymous_kib(*member).saturating_sub(*before).max(growth);
        }
    }

    [s(start.elapsed()), mib(peak), mib(growth)]
}

fn anonymous_kib(pid: i32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}
