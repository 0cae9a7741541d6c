//! What `quorate up` costs and does on this machine, with real etcd of each version: starting, changes under load, faults under
//! load, memory and CPU. `make bench` runs it; nothing fails for being slow, and nothing is left out.
//!
//! ```text
//! cargo bench --bench one_machine                        # everything: about eight minutes a version
//! cargo bench --bench one_machine -- planned footprint   # some sections
//! QUORATE_BENCH_RUNS=5                                   # runs of each change and fault; 1 if absent
//! QUORATE_BENCH_JOIN_MIB=8192                            # the data of the section `join`, eight times on the disk; 1024 if absent
//! QUORATE_BENCH_REPORT=report.md                         # a file that gets the output too
//! QUORATE_TEST_ETCD=/path/etcd:/other/etcd               # the etcd programs; `make bench` names one a version
//! QUORATE_BENCH_PROGRAM=/path/quorate                    # the program to measure, such as that of the image
//! QUORATE_BENCH_BESIDE=/path/quorate                     # another build, for the section `beside`: scripts/beside
//! ```
//!
//! How to read the figures:
//!
//! * The load is 200 puts a second, sent at a steady rate whether or not earlier ones were answered: one second a try, then one
//!   retry at the next endpoint. At the end every acknowledged key is read back linearizably; a missing key counts as lost.
//! * A gap is the time between two successive acknowledgements, 5 ms without any trouble. The longest gap of fifteen quiet
//!   seconds shows what the disk and other programs do to it. The longest gap of a longer time is larger by chance alone.
//! * A change took until the status says `Ready` again. That includes the rests that `plan::Policy` keeps on purpose.
//! * A member that joins takes 0.3 s, or a second or two when the leader sends it a snapshot: etcd then keeps its port for
//!   clients closed for 7 s, and opens it at once when it is started again.
//! * All members and the load share one machine, so a new member takes CPU and disk from the others.
//! * cargo builds benchmarks without LTO. For the memory of the published binary, set `QUORATE_BENCH_PROGRAM`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is how a measurement says that there is nothing to measure"
)]

mod backups;
mod beside;
mod budget;
#[path = "../../tests/common/mod.rs"]
mod common;
mod footprint;
mod join;
mod machine;
mod maintenance;
mod planned;
#[path = "../report/mod.rs"]
mod report;
mod start;
mod tally;
mod unplanned;

use common::etcd::{Binary, binaries};
use report::Report;

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if !arguments.iter().any(|one| one == "--bench") {
        // `cargo test --all-targets` starts bench programs too, and nobody means to wait for this one then.
        println!("this measures for minutes: run it with `cargo bench`");
        return;
    }
    let sections: Vec<_> = arguments.into_iter().filter(|one| !one.starts_with('-')).collect();
    let mut versions = binaries().to_vec();
    versions.sort_by_key(|one| one.version);
    let mut report = Report::open();
    let mut budget = budget::Budget::default();
    machine::describe(&mut report, &versions);
    for (name, section) in SECTIONS {
        if sections.is_empty() || sections.iter().any(|one| one == name) {
            eprintln!("section {name} …");
            section(&mut report, &versions, &mut budget);
        }
    }
    budget.compare(&mut report);
    report.say(&format!("At the end: {}.", machine::busy()));
}

type Section = fn(&mut Report, &[Binary], &mut budget::Budget);

const SECTIONS: [(&str, Section); 10] = [
    ("beside", beside::measure),
    ("start", start::measure),
    ("planned", planned::measure),
    ("upgrades", planned::upgrade),
    ("unplanned", unplanned::measure),
    ("footprint", footprint::measure),
    ("backups", backups::measure),
    ("defragment", maintenance::defragment),
    ("join", join::measure),
    ("users", maintenance::users),
];

/// How often each change and each fault is measured.
fn runs() -> usize {
    let given = std::env::var("QUORATE_BENCH_RUNS").ok();
    given.map_or(1, |text| text.parse().expect("QUORATE_BENCH_RUNS is a number"))
}
