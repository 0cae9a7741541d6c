//! Measures a cluster on hosts: bootstrap, planned changes under 200 puts per second, a power loss compared
//! with bare etcd, and the agents' footprint compared with `quorate up`. It requires
//! root, `scripts/testbed/manage-hosts` and `scripts/testbed/manage-systemd-hosts`.
//!
//! The hosts share this machine's CPUs and keep their disks in memory. `QUORATE_BENCH_PROGRAM` selects the
//! binary to measure. The argument `reboot` selects only the reboots under systemd, and `recover` only the recoveries.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a benchmark panics if it cannot take a measurement"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod reboot;
mod recover;

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    bench::report::{
        Report, format_durations, ms,
        process::{cpu, mib, peak_kib},
        quantile, s,
    },
    etcd::binary,
    hosts::{Hosts, succeeded},
    up::Up,
};

const RATE: u32 = 200;
/// The number of times that the leader loses power. An election takes a random time of one to two seconds.
const RUNS: usize = 5;
const IDLE: Duration = Duration::from_secs(60);

fn main() {
    // `cargo test --all-targets` also runs benchmarks, but without `--bench`.
    if std::env::args().any(|arg| arg == "--bench") {
        let mut report = Report::open();
        let section = std::env::args().find(|arg| arg == "reboot" || arg == "recover");
        match section.as_deref() {
            Some("reboot") => reboot::measure(&mut report),
            Some(_) => recover::measure(&mut report),
            None => {
                measure(&mut report);
                recover::measure(&mut report);
                reboot::measure(&mut report);
            }
        }
    }
}

fn measure(report: &mut Report) -> Option<()> {
    let hosts = Hosts::prepare(5);
    report.paragraph("### Hosts");
    let start = Instant::now();
    succeeded(hosts.try_up("size: 3", 3, 60));
    report.paragraph(&format!(
        "`quorate up` on three hosts that already have the binaries: {}.",
        s(start.elapsed())
    ));
    footprint(report, &hosts);
    let with_agents: Vec<_> = (0..RUNS)
        .map(|_| {
            let leader = hosts.leader();
            let gap = power_loss(&hosts, leader);
            hosts.switch("on", &[leader]);
            hosts.wait_healthy();
            gap
        })
        .collect();
    planned(report, &hosts);
    drop(hosts);

    let (mut bare, mut adopted) = (Vec::new(), Vec::new());
    for run in 0..=RUNS {
        let hosts = Hosts::prepare(3);
        hosts.start_unmanaged(&[1, 2, 3]);
        if run < RUNS {
            let leader = (1..=3)
                .max_by_key(|host| hosts.sh(*host, "grep 'became leader' /var/log/etcd.log | tail -n 1"))?;
            bare.push(power_loss(&hosts, leader));
        } else {
            adopted = change(&hosts, "adopt three manually started members", || {
                _ = hosts.up("size: 3, bootstrap: {adopt: true}", 3)
            });
        }
    }
    report.table(&HEAD, &[adopted]);
    let ratio = quantile(&with_agents, 0.5).div_duration_f64(quantile(&bare, 0.5));
    let row = vec![
        "the leader loses power".into(),
        format_durations(&with_agents),
        format_durations(&bare),
        format!("{ratio:.2}"),
    ];
    report.table(&["gap", "with agents", "bare etcd", "ratio of medians"], &[row]);
    Some(())
}

fn power_loss(hosts: &Hosts, host: usize) -> Duration {
    hosts.begin_load(RATE);
    sleep(SECONDS(2));
    hosts.switch("off", &[host]);
    sleep(SECONDS(6));
    hosts.finish_load("power").longest_gap()
}

const HEAD: [&str; 6] =
    ["change", "duration", "slowest put", "longest gap", "failed first attempts", "failed after a retry"];

fn change(hosts: &Hosts, name: &str, work: impl FnOnce()) -> Vec<String> {
    let start = Instant::now();
    hosts.begin_load(RATE);
    work();
    let (elapsed, outcome) = (start.elapsed(), hosts.finish_load(name));
    vec![
        name.into(),
        s(elapsed),
        ms(outcome.slowest_put()),
        ms(outcome.longest_gap()),
        outcome.first_failed.to_string(),
        outcome.failed.to_string(),
    ]
}

fn planned(report: &mut Report, hosts: &Hosts) {
    let upgrade = format!("size: 3, version: {}", binary(Minor::V3_7).version);
    let rows = [
        change(hosts, "add two hosts", || (4..=5).for_each(|host| hosts.add(host))),
        change(hosts, "3 → 5", || hosts.run_and_wait(&["scale", "5"])),
        change(hosts, "5 → 3", || hosts.run_and_wait(&["scale", "3"])),
        change(hosts, "rolling restart", || hosts.run_and_wait(&["restart", "--all"])),
        change(hosts, "drain and undrain the leader's host (target: 250 ms)", || {
            let host = format!("host{}", hosts.leader());
            succeeded(hosts.command(&["host", "drain", &host]));
            hosts.run_and_wait(&["host", "undrain", &host]);
        }),
        change(hosts, "3.6 → 3.7", || _ = hosts.up(&upgrade, 5)),
        change(hosts, "remove the leader's host", || {
            hosts.run_and_wait(&["host", "remove", &format!("host{}", hosts.leader())])
        }),
    ];
    report.table(&HEAD, &rows);
}

fn footprint(report: &mut Report, hosts: &Hosts) {
    let mut up = Up::prepare(&hosts.binary, 3);
    up.write_spec(&format!("{{size: 3, version: {}}}", hosts.binary.version));
    up.run();
    up.wait_ready(3);
    let leading = hosts.leading_agent();
    let name = |host| {
        if host == leading {
            "the leading agent"
        } else {
            "another agent"
        }
    };
    let all: Vec<_> = (1..=3)
        .map(|host| (name(host), agent(hosts, host)))
        .chain([("`quorate up`", up.pid())])
        .collect();
    // Move the admin directory aside, so that nothing polls the agents for their status.
    let aside = hosts.dir().with_extension("aside");
    fs::rename(hosts.dir(), &aside).unwrap();
    let before: Vec<_> = all.iter().map(|(_, pid)| cpu(*pid)).collect();
    sleep(IDLE);
    let row = |((name, pid), before): (&(&str, u32), f64)| {
        vec![
            name.to_string(),
            format!("{:.2} %", 100.0 * (cpu(*pid) - before) / IDLE.as_secs_f64()),
            mib(peak_kib(*pid)),
        ]
    };
    report.table(
        &["idle, with TLS", "CPU, of one core", "VmHWM"],
        &all.iter().zip(before).map(row).collect::<Vec<_>>(),
    );
    fs::rename(aside, hosts.dir()).unwrap();
}

/// Returns the PID of a host's agent, in this machine's PID namespace.
fn agent(hosts: &Hosts, host: usize) -> u32 {
    let namespace = hosts.sh(host, "readlink /proc/self/ns/pid");
    let mut pids = fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let is_agent = |pid: &u32| {
        fs::read_link(format!("/proc/{pid}/ns/pid"))
            .is_ok_and(|own_namespace| own_namespace.as_os_str() == &*namespace)
            && fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"quorate\n")
    };
    pids.find(is_agent).unwrap()
}
