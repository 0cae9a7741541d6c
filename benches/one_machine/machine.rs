//! Describes the machine that the benchmark runs on, and its background load.

use std::{fs, io::Write, time::Instant};

use jiff::Timestamp;
use quorate_test::{
    bench::report::{Report, busy::busy, ms, quantile},
    etcd::Binary,
    up::quorate_path,
};

/// Writes a table of the machine's properties to the report.
pub fn describe(report: &mut Report, versions: &[Binary]) {
    let versions: Vec<_> = versions.iter().map(|version| version.version.to_string()).collect();
    let rows = [
        ("measured", Timestamp::now().strftime("%F %R UTC").to_string()),
        ("Quorate", quorate_path().display().to_string()),
        ("etcd", versions.join(", ")),
        ("CPU", format!("{} × {}", cores(), field("/proc/cpuinfo", "model name"))),
        ("memory", memory()),
        ("kernel", format!("Linux {}", read("/proc/sys/kernel/osrelease"))),
        ("file system of the data directories", file_system()),
        ("4 KiB append and sync", synced()),
        ("before the start", busy()),
    ];
    report.paragraph("### Machine");
    report
        .table(&["property", "value"], &rows.map(|(description, value)| vec![description.to_owned(), value]));
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(0, std::num::NonZero::get)
}

fn memory() -> String {
    let text = field("/proc/meminfo", "MemTotal");
    let kib: u64 = text.trim_end_matches(" kB").parse().unwrap_or_default();
    format!("{:.0} GiB", kib as f64 / f64::from(1 << 20))
}

/// Returns the file system of the temporary directory, found by the longest matching mount point.
fn file_system() -> String {
    let dir = fs::canonicalize(std::env::temp_dir()).unwrap();
    let mounts = read("/proc/self/mounts");
    let mounts = mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    let above = mounts.filter(|mount| mount.len() > 3 && dir.starts_with(mount[1]));
    let found = above.max_by_key(|mount| mount[1].len());
    found.map_or_else(|| "?".into(), |mount| format!("{} on {}", mount[2], mount[0]))
}

/// Measures the disk sync latency. etcd syncs its WAL before it acknowledges a write.
fn synced() -> String {
    let mut file = tempfile::tempfile().unwrap();
    let times: Vec<_> = (0..200)
        .map(|_| {
            let start = Instant::now();
            file.write_all(&[0x5a; 4096]).unwrap();
            file.sync_data().unwrap();
            start.elapsed()
        })
        .collect();
    format!("p50 {}, p99 {}", ms(quantile(&times, 0.5)), ms(quantile(&times, 0.99)))
}

/// Returns the value of the first `key: value` line with the given key in a `/proc` file.
fn field(path: &str, key: &str) -> String {
    let text = read(path);
    let mut lines = text.lines().filter_map(|line| line.split_once(':'));
    lines
        .find(|(name, _)| name.trim() == key)
        .map(|(_, value)| value.trim().to_owned())
        .unwrap_or_default()
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}
