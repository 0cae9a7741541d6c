//! Formats the results for each number of clusters as tables.

use std::time::Duration;

use quorate_test::bench::report::{Report, ms, process::mib, quantile, s};

use crate::scale::{IDLE, Measured};

/// Writes all tables to the report.
pub fn write_tables(report: &mut Report, all: &[Measured]) {
    let head: Vec<_> = all.iter().map(|result| format!("{} cluster(s)", result.clusters)).collect();
    let head =
        |first: &'static str| [first].into_iter().chain(head.iter().map(String::as_str)).collect::<Vec<_>>();
    report.table(&head("the operator"), &operator(all));
    report.paragraph(&format!(
        "Idle means {} s without any changes. VmHWM is the peak resident memory, and VmRSS is the current \
         resident memory.",
        IDLE.as_secs()
    ));
    report.table(&head("from an edit to its effect, p50 / p99 (n)"), &edits(all));
    report.paragraph(
        "Except in the last row, edits are made one at a time. Each is timed from before it is sent until the benchmark's watch \
         sees the operator's write, which includes the API server's latency for both writes. The first row \
         is the latency of a single write.",
    );
}

fn operator(all: &[Measured]) -> Vec<Vec<String>> {
    let row = |name: &str, of: &dyn Fn(&Measured) -> String| {
        [name.to_owned()].into_iter().chain(all.iter().map(of)).collect::<Vec<_>>()
    };
    let each = |count: u64, result: &Measured| format!("{:.1}", count as f64 / result.clusters as f64);
    vec![
        row("all applied at once, until all are Available", &|result| s(result.available)),
        row("until all are Ready", &|result| s(result.ready)),
        row("creation: writes per cluster", &|result| each(result.creation.writes, result)),
        row("creation: reads per cluster", &|result| each(result.creation.reads, result)),
        row("creation: reconciles per cluster", &|result| each(result.creation.passes, result)),
        row("creation: CPU", &|result| format!("{:.2} s", result.creation.cpu)),
        row("creation: CPU of the API server and its etcd", &|result| format!("{:.2} s", result.server_cpu)),
        row("creation: VmHWM", &|result| mib(result.created_kib)),
        row("all backups due at once, until all are complete", &|result| s(result.backups)),
        row("idle: writes, for the store checks", &|result| result.idle.writes.to_string()),
        row("idle: reads", &|result| result.idle.reads.to_string()),
        row("idle: reconciles", &|result| result.idle.passes.to_string()),
        row("idle: etcd requests", &|result| result.idle.etcd_calls.to_string()),
        row("idle: CPU", &|result| {
            format!(
                "{:.2} s, {:.1} % of a core",
                result.idle.cpu,
                100.0 * result.idle.cpu / IDLE.as_secs_f64()
            )
        }),
        row("idle: VmRSS", &|result| mib(result.resident_kib)),
        row("idle: VmHWM", &|result| mib(result.peak_kib)),
        row("idle: open files and connections", &|result| result.open_files.to_string()),
        row("VmHWM after all edits", &|result| mib(result.edited_kib)),
    ]
}

fn edits(all: &[Measured]) -> Vec<Vec<String>> {
    let Some(first) = all.first() else {
        return Vec::new();
    };
    let cell = |times: &[Duration]| {
        format!("{} / {} ({})", ms(quantile(times, 0.5)), ms(quantile(times, 0.99)), times.len())
    };
    let row = |(at, (name, _)): (usize, &(&'static str, Vec<Duration>))| {
        [(*name).to_owned()]
            .into_iter()
            .chain(all.iter().map(|result| cell(&result.edits[at].1)))
            .collect()
    };
    first.edits.iter().enumerate().map(row).collect()
}
