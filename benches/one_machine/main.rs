//! Measures `quorate up` in local mode with each etcd version: startup, changes and faults under load, memory
//! and CPU. `make bench` runs it. Slow results are reported in full and do not fail the run.
//!
//! ```text
//! cargo bench --bench one_machine                        # all sections: about eight minutes per version
//! cargo bench --bench one_machine -- planned footprint   # selected sections
//! QUORATE_BENCH_RUNS=5                                   # runs of each change and fault (default: 1)
//! QUORATE_BENCH_JOIN_MIB=8192                            # data for `join` (default: 1024), 8× on disk
//! QUORATE_BENCH_MB=500                                   # one database size for `large` (default: 200 and 2000)
//! QUORATE_BENCH_REPORT=report.md                         # also append the output to this file
//! QUORATE_TEST_ETCD=/path/etcd:/other/etcd               # etcd binaries; `make bench` passes one per version
//! QUORATE_BENCH_PROGRAM=/path/quorate                    # the binary to measure, such as the image's
//! QUORATE_BENCH_BESIDE=/path/quorate                     # the other build for `beside`, `data` and `replay`; see scripts/check/performance
//! ```
//!
//! How to read the results:
//!
//! * The load is 200 puts per second, sent at a constant rate regardless of responses. Each attempt times out
//!   after one second and is retried once at the next endpoint. At the end, every acknowledged key is read
//!   back linearizably, and a missing key counts as lost.
//! * A gap is the time between two consecutive acknowledgements, ideally 5 ms. The longest gap of a 15 s
//!   baseline shows the effect of the disk and other processes. A longer run has a larger longest gap by
//!   chance alone.
//! * One stalled member causes no gap, because the others acknowledge puts. The slowest put shows it. That figure
//!   leaves out the proposals that etcd drops during a leadership transfer, which are counted instead.
//! * A change lasts until the status is `Ready` again, including the deliberate pauses of `plan::Policy`.
//! * Adding a member takes 0.3 s, or one to two seconds if the leader sends it a snapshot. After a snapshot,
//!   etcd keeps its client port closed for 7 s, but opens it immediately when it is restarted.
//! * All members and the load share one machine, so a new member competes with the others for CPU and disk.
//! * cargo builds benchmarks without LTO. For the memory of the published binary, set
//!   `QUORATE_BENCH_PROGRAM`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a benchmark panics if it cannot take a measurement"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod backups;
mod budget;
mod compare_builds;
mod data_commands;
mod footprint;
mod history;
mod join;
mod large;
mod machine;
mod maintenance;
mod measurements;
mod planned;
mod prefix;
mod replay;
mod start;
mod unplanned;

use quorate_test::{
    bench::report::{Report, busy},
    etcd::{Binary, binaries},
};

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if !arguments.iter().any(|argument| argument == "--bench") {
        // `cargo test --all-targets` also runs benchmarks, but without `--bench`.
        println!("this benchmark takes several minutes; run it with `cargo bench`");
        return;
    }
    let sections: Vec<_> = arguments.into_iter().filter(|argument| !argument.starts_with('-')).collect();
    let mut versions = binaries().to_vec();
    versions.sort_by_key(|version| version.version);
    let mut report = Report::open();
    let mut budget = budget::Budget::default();
    machine::describe(&mut report, &versions);
    for (name, section) in SECTIONS {
        if sections.is_empty() || sections.iter().any(|item| item == name) {
            eprintln!("section {name} …");
            section(&mut report, &versions, &mut budget);
        }
    }
    budget.compare(&mut report);
    report.paragraph(&format!("At the end: {}.", busy::busy()));
}

type Section = fn(&mut Report, &[Binary], &mut budget::Budget);

const SECTIONS: [(&str, Section); 16] = [
    ("beside", compare_builds::measure),
    ("start", start::measure),
    ("planned", planned::measure),
    ("moves", planned::moves),
    ("upgrades", planned::upgrade),
    ("large", large::measure),
    ("unplanned", unplanned::measure),
    ("footprint", footprint::measure),
    ("backups", backups::measure),
    ("data", data_commands::measure),
    ("prefix", prefix::measure),
    ("replay", replay::measure),
    ("history", history::measure),
    ("defragment", maintenance::defragment),
    ("join", join::measure),
    ("users", maintenance::users),
];

/// Returns the number of runs for each change and fault.
fn runs() -> usize {
    let configured = std::env::var("QUORATE_BENCH_RUNS").ok();
    configured.map_or(1, |text| text.parse().expect("QUORATE_BENCH_RUNS must be a number"))
}
