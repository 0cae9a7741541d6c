//! Measures the registrator's speed and memory, compared with gliderlabs/registrator. It uses the setup that
//! the original was measured with: a fake Docker engine on a Unix socket and a real etcd without fsync.
//!
//! `QUORATE_REGISTRATOR` selects a different binary to measure.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a benchmark panics if it cannot take a measurement"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

use std::time::{Duration, Instant};

use quorate_plan::version::Minor;
use quorate_test::{
    bench::report::{Report, ms, quantile, s},
    etcd::{Cluster, binary},
    registrator::{
        engine::{Engine, Run, id_of},
        eventually,
        process::RegistratorProcess,
        registry::{Registry, Watcher},
    },
};

const PREFIX: &str = "/registrator/";

struct Bench {
    // Declared first, so that the process is dropped before the directory that holds its log.
    registrator: Option<RegistratorProcess>,
    engine: Engine,
    registry: Registry,
    etcd: Cluster,
}

impl Bench {
    async fn new() -> Self {
        let etcd = Cluster::start(&binary(Minor::V3_6), 1, &[]);
        let registry = Registry::connect(&etcd.members[0].client_url).await;
        Self { registrator: None, engine: Engine::start(etcd.temp_dir.path()), registry, etcd }
    }

    /// Starts the registrator with this many running containers. Returns the time until all are registered.
    async fn start(&mut self, containers: usize) -> Duration {
        for number in 0..containers {
            self.engine.put(&Run::new(&format!("base{number}"), 8000));
        }
        let named = std::env::var("QUORATE_REGISTRATOR").ok();
        let binary = named.as_deref().unwrap_or(env!("CARGO_BIN_EXE_quorate-registrator"));
        let uri =
            format!("etcd://{}/registrator", self.etcd.members[0].client_url.trim_start_matches("http://"));
        let start = Instant::now();
        self.registrator = Some(RegistratorProcess::start(
            binary,
            self.etcd.temp_dir.path(),
            &self.engine.host(),
            &[&uri],
            &[],
        ));
        let present = async || {
            let options = etcd_client::GetOptions::new().with_prefix().with_count_only();
            let found = self.registry.client.kv_client().get(PREFIX, Some(options)).await.unwrap();
            found.count() == containers as i64
        };
        eventually("all keys are registered", present).await;
        let elapsed = start.elapsed();
        // Wait for the event subscription and the second sync that follows it, which are part of startup.
        tokio::time::sleep(Duration::from_secs(1)).await;
        elapsed
    }

    fn memory(&self) -> String {
        format!("{:.1} MiB", self.registrator.as_ref().unwrap().memory("VmHWM") as f64 / 1024.0)
    }
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let mut report = Report::open();
    report.paragraph("### The registrator");
    report.paragraph(
        "Fake Docker engine on a Unix socket, etcd 3.6.18 without fsync, all on one machine. \"Original\" is \
         gliderlabs/registrator 7.4.0 with etcd 3.5 and its v2 API, measured in the same way on the same machine.",
    );
    sizes(&mut report).await;
    latency(&mut report).await;
    bursts(&mut report).await;
}

async fn sizes(report: &mut Report) {
    let mut rows = Vec::new();
    for (containers, time, memory) in [
        (10, "0.06 s", "11.1 MB"),
        (100, "0.16 to 0.26 s", "15.4 MB"),
        (1000, "1.8 to 2.0 s", "30.5 to 31.7 MB"),
    ] {
        let mut bench = Bench::new().await;
        let elapsed = bench.start(containers).await;
        let row = [
            containers.to_string(),
            format!("{:.2} s", elapsed.as_secs_f64()),
            time.into(),
            bench.memory(),
            memory.into(),
        ];
        rows.push(row.to_vec());
    }
    report.table(&["containers", "first sync", "original", "memory (VmHWM)", "original"], &rows);
}

async fn latency(report: &mut Report) {
    let mut rows = Vec::new();
    for (rate, count, start, die) in [
        (5, 150, "2.8 / 11.6 ms, lost 0", "1.9 / 26 ms, stale 0"),
        (20, 500, "2.7 / 57 ms, lost 2", "1.9 / 18 ms, stale 1"),
    ] {
        let mut bench = Bench::new().await;
        bench.start(100).await;
        let watcher = bench.registry.watch(PREFIX).await;
        let pause = Duration::from_secs(1) / rate;
        let name = |number: usize| format!("c{number}");
        let starts =
            timed(&watcher, count, pause, |number| bench.engine.run(&Run::new(&name(number), 9000))).await;
        let dies = timed(&watcher, count, pause, |number| bench.engine.die(&id_of(&name(number)), 0)).await;
        for (description, (times, lost), original) in
            [("start → put", starts, start), ("die → delete", dies, die)]
        {
            let figures = [0.5, 0.99].map(|part| ms(quantile(&times, part)));
            let most = ms(quantile(&times, 1.0));
            rows.push(vec![
                format!("{description}, {rate}/s"),
                figures[0].clone(),
                figures[1].clone(),
                most,
                lost.to_string(),
                original.into(),
            ]);
        }
    }
    report.table(&["event to key", "p50", "p99", "max", "lost", "original: p50 / p99"], &rows);
}

/// Calls `act` at a constant rate. Returns the latency of each resulting key change, and the number of
/// changes that never arrived.
async fn timed(
    watcher: &Watcher,
    count: usize,
    pause: Duration,
    act: impl Fn(usize),
) -> (Vec<Duration>, usize) {
    let before = watcher.changes().len();
    let mut acted = Vec::new();
    let mut next = tokio::time::Instant::now();
    for number in 0..count {
        next += pause;
        tokio::time::sleep_until(next).await;
        acted.push(Instant::now());
        act(number);
    }
    let limit = Instant::now() + Duration::from_secs(5);
    while watcher.changes().len() < before + count && Instant::now() < limit {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let seen = watcher.changes();
    let times: Vec<Duration> = seen[before..]
        .iter()
        .filter_map(|change| {
            let number: usize = change.key.split(':').nth(1)?.strip_prefix('c')?.parse().ok()?;
            Some(change.at.saturating_duration_since(*acted.get(number)?))
        })
        .collect();
    let lost = count - times.len();
    (times, lost)
}

/// Measures 20 container starts and 20 stops per second for 30 s.
async fn bursts(report: &mut Report) {
    let mut rows = Vec::new();
    for (staying, original) in [(100, "missing 22, stale 79"), (1000, "missing 203, stale 179")] {
        let mut bench = Bench::new().await;
        bench.start(staying).await;
        let mut next = tokio::time::Instant::now();
        let rounds: usize = 30 * 20;
        for number in 0..rounds {
            next += Duration::from_millis(50);
            tokio::time::sleep_until(next).await;
            // Each container runs for one second. Events that are sent together arrive in one read.
            bench.engine.run(&Run::new(&format!("c{number}"), 9000));
            if let Some(old) = number.checked_sub(20) {
                bench.engine.die(&id_of(&format!("c{old}")), 0);
            }
        }
        let start = Instant::now();
        let expected: Vec<String> = (rounds - 20..rounds)
            .map(|number| format!("/registrator/web/host1:c{number}:80"))
            .collect();
        let mut figures;
        loop {
            let keys = bench.registry.keys(PREFIX).await;
            let of_burst: Vec<&String> = keys.iter().filter(|key| key.contains(":c")).collect();
            let missing = expected.iter().filter(|key| !keys.contains(key)).count() + staying
                - (keys.len() - of_burst.len());
            let stale = of_burst.iter().filter(|key| !expected.contains(key)).count();
            figures = (missing, stale);
            if figures == (0, 0) || start.elapsed() > Duration::from_secs(1) {
                break;
            }
        }
        let (missing, stale) = figures;
        rows.push(vec![
            format!("{staying} long-running containers"),
            missing.to_string(),
            stale.to_string(),
            s(start.elapsed()),
            bench.memory(),
            original.into(),
        ]);
    }
    report.paragraph("20 starts and 20 stops per second for 30 s, followed by up to one second to converge:");
    report.table(&["burst", "missing", "stale", "in sync after", "memory (VmHWM)", "original"], &rows);
}
