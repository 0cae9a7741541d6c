//! Measures the operator that is installed in the Kubernetes cluster of `KUBECONFIG`: memory, idle CPU,
//! startup, write gaps, a busy node, requests, memory limits and many users.
//! The cluster's node must be this machine. Install the image from `make
//! image`, because the image from `make e2e` is not optimized. The section `drain` needs the test cluster
//! (`docs/development/test-cluster.md`), and the section `nodes` also needs its added nodes, with the image loaded.
//!
//! ```text
//! cargo bench --bench kubernetes                  # every section
//! cargo bench --bench kubernetes -- footprint     # selected sections
//! ```

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a benchmark panics if it cannot take a measurement"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod changes;
mod data;
mod large;
mod members;
mod nodes;
mod process;
mod requests;
mod resources;
mod users;

use std::thread::sleep;

use quorate_test::{
    SECONDS,
    bench::report::{Report, process::mib},
    kubernetes::namespace::{TestNamespace, until_all_gone},
};

type Section = fn(&mut Report);

const SECTIONS: [(&str, Section); 15] = [
    ("footprint", footprint),
    ("start", members::start),
    ("pods", members::deleted_pods),
    ("changes", changes::measure),
    ("data", data::measure),
    ("link", data::slow_link),
    ("large", large::measure),
    ("drain", members::drain),
    ("busy", resources::busy_node),
    ("requests", requests::measure),
    ("limit", resources::memory_limit),
    ("sizing", resources::sizing),
    ("nodes", nodes::measure),
    ("moves", nodes::moves),
    ("users", users::measure),
];

fn main() {
    let (flags, chosen): (Vec<_>, Vec<_>) = std::env::args().skip(1).partition(|arg| arg.starts_with('-'));
    // `cargo test --all-targets` also runs benchmarks, but without `--bench`.
    if !flags.iter().any(|flag| flag == "--bench") {
        return;
    }
    let mut report = Report::open();
    report.paragraph("### The operator on Kubernetes");
    for (name, section) in SECTIONS {
        if chosen.is_empty() || chosen.iter().any(|item| item == name) {
            until_all_gone();
            section(&mut report);
        }
    }
}

fn footprint(report: &mut Report) {
    process::restart();
    let _cluster = TestNamespace::with_cluster("quorate-idle", 3);
    let before = process::used();
    sleep(SECONDS(60));
    let after = process::used();
    report.paragraph(&format!(
        "With one cluster, the operator's peak memory is {} (target: 25 MiB). It uses {:.2} s of CPU time in \
         the first minute.",
        mib(after.peak),
        (after.ticks - before.ticks) as f64 / 100.0
    ));
}
