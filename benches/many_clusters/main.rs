//! Measures the operator's resource usage and reaction time when it manages many clusters on Kubernetes.
//!
//! The benchmark starts a real operator, kube-apiserver and backing etcd. It simulates the kubelet, the
//! volume provisioner, the guards, the etcd members and the backup Pods, so that only the operator's own work is
//! measured. Each cluster has three members, TLS, authentication and a daily backup.
//!
//! ```text
//! cargo bench --bench many_clusters             # both outages, and 1, 300 and 1,000 healthy clusters
//! cargo bench --bench many_clusters -- 1 50     # only these numbers of healthy clusters
//! cargo bench --bench many_clusters -- repair   # only a repair beside 100 unreachable clusters
//! cargo bench --bench many_clusters -- zone     # only the loss of one member in each of 300 clusters
//! QUORATE_BENCH_REPORT=report.md                # also append the output to this file
//! QUORATE_BENCH_PROGRAM=…/quorate               # measure a different binary, such as the one in an image
//! ```

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a benchmark panics if it cannot take a measurement"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod auth;
mod backups;
mod edits;
mod etcd;
mod figures;
mod fleet;
mod kubelet;
mod messages;
mod operator;
mod outages;
mod pods;
mod scale;
mod serve;
mod server;
mod tls;
mod watches;

use quorate_test::bench::report::{Report, busy::busy};
use rustix::process::{Resource, getrlimit, setrlimit};

use self::server::ServerBinaries;

/// The namespace of all objects.
const NAMESPACE: &str = "many";
/// The sections that run by default. A number selects that many healthy clusters.
const SECTIONS: [&str; 5] = ["repair", "zone", "1", "300", "1000"];

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if !arguments.iter().any(|argument| argument == "--bench") {
        println!("this benchmark takes several minutes; run it with `cargo bench`");
        return;
    }
    let mut report = Report::open();
    report.paragraph("### Many clusters on Kubernetes");
    let binaries = match ServerBinaries::find() {
        Ok(binaries) => binaries,
        Err(error) => return report.paragraph(&format!("not measured: {error}")),
    };
    let mut sections = Vec::from_iter(arguments.iter().map(String::as_str).filter(|word| *word != "--bench"));
    if sections.is_empty() {
        sections.extend(SECTIONS);
    }

    allow_many_connections();
    report.paragraph(&format!(
        "One operator, kube-apiserver and its etcd (without fsync) run on the same machine. The kubelet, the \
         guards, the backup Pods and the three members of each cluster are simulated. Before: {}.",
        busy()
    ));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();

    let mut measured = Vec::new();
    for section in sections {
        eprintln!("section {section} …");
        let run = || match (section, section.parse()) {
            ("repair", _) => runtime.block_on(outages::repair(&binaries, &mut report)),
            ("zone", _) => runtime.block_on(outages::zone(&binaries, &mut report)),
            (_, Ok(count)) => measured.push(runtime.block_on(scale::measure(&binaries, count))),
            (_, Err(_)) => panic!("the sections are `repair`, `zone` and numbers of clusters"),
        };

        // Use a thread, so that a panic in one section does not abort the others.
        if std::thread::scope(|scope| scope.spawn(run).join()).is_err() {
            report.paragraph(&format!("Section {section}: not measured, see stderr."));
        }
    }

    if !measured.is_empty() {
        figures::write_tables(&mut report, &measured);
    }
    report.paragraph(&format!("At the end: {}.", busy()));
}

/// Raises the open file limit. Each member needs four listening sockets, and three connections at each end.
fn allow_many_connections() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, rustix::process::Rlimit { current: limit.maximum, ..limit });
}
