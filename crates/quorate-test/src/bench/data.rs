//! Measures the data commands on any platform, with 500,000 keys of 100 bytes on three members without TLS.
//!
//! After a backup, a tenth of the keys changes twice, which the change log records. A command that changes nothing is
//! repeated up to three times within half a minute, and its median counts.

use std::{
    process::{Command, Stdio},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use etcd_client::{Client, Txn, TxnOp};
use quorate_plan::{status::ClusterStatus, version::Minor};

use super::report::quantile;
use crate::{
    MILLIS, SECONDS,
    etcd::{binary, wait_until},
    in_process::runtime,
    kubernetes::namespace::IN_PLAIN_TEXT,
    scenario::Platform,
    up::quorate_path,
};

const KEYS: u32 = 500_000;
/// The largest transaction that etcd accepts by default.
const BATCH: usize = 128;
const RUNS: usize = 3;

/// A cluster with the keys, a backup and a change log.
pub struct Filled<'p> {
    pub platform: &'p dyn Platform,
    /// The revisions before and after the changes.
    first: String,
    last: String,
}

/// How long a restore took until the restored cluster was available, and until all three members were ready.
#[derive(Clone, Copy)]
pub struct RestoreTimes {
    pub available: Duration,
    pub ready: Duration,
}

impl<'p> Filled<'p> {
    /// Creates the cluster. `store` is the value of `spec.backup.store`.
    pub fn create(platform: &'p mut dyn Platform, store: &str) -> Self {
        let first = fill(platform, KEYS);

        let backup = format!("backup: {{store: {store}, schedule: 0 0 29 2 *, continuous: true}}");
        platform.change_spec(&[IN_PLAIN_TEXT, &backup], None);
        wait_for(platform, |status| status.is("Recording") && status.is("BackedUp"));
        let last = change(platform, KEYS);

        let filled = Self { platform, first, last };
        wait_until("the changes are stored", || {
            let preview = filled.quorate(&["restore", "--at", &filled.last, "--dry-run"]).output();
            preview.unwrap().status.success()
        });
        filled
    }

    /// Creates a cluster with another number of keys, for the scans alone.
    pub fn without_store(platform: &'p mut dyn Platform, keys: u32) -> Self {
        let first = fill(platform, keys);
        let last = change(platform, keys);
        Self { platform, first, last }
    }

    /// Times `etcdctl get --prefix`, directly at a member.
    pub fn etcdctl(&self) -> Duration {
        let mut command = Command::new(binary(Minor::V3_6).path.with_file_name("etcdctl"));
        let url = member_url(self.platform);
        median(command.args(["--command-timeout=5m", "--endpoints", &url, "get", "--prefix", "/app/"]))
    }

    /// Times `quorate usage` and `quorate diff`.
    pub fn scans(&self) -> [Duration; 2] {
        [["usage", "--sample", "0"], ["diff", "--from", &self.first]].map(|arguments| self.time(&arguments))
    }

    /// Times a command that leaves the keys as they are.
    pub fn time(&self, arguments: &[&str]) -> Duration {
        median(&mut self.quorate(arguments))
    }

    /// Restores the last revision in place, and prints the timeline.
    pub fn restore(&self) -> RestoreTimes {
        let replaced = self.platform.published_status().unwrap().cluster_id;
        let mut command = self.quorate(&["restore", "--at", &self.last, "--yes"]);

        let start = Instant::now();
        let command = thread::spawn(move || run(&mut command));
        let mut available = None;
        let mut shown = None;
        let ready = loop {
            let status = self.platform.published_status().unwrap_or_default();
            let step = status.operation.as_ref().map(|operation| operation.reason.clone());
            if step != shown {
                eprintln!("{:5.1?} {}", start.elapsed(), step.as_deref().unwrap_or("no operation"));
                shown = step;
            }

            if status.cluster_id != replaced && status.is("Available") {
                available.get_or_insert_with(|| start.elapsed());
                if status.ready_members == 3 {
                    break start.elapsed();
                }
            }
            assert!(start.elapsed() < SECONDS(600), "the restore hangs");
            sleep(MILLIS(250));
        };

        command.join().unwrap();
        RestoreTimes { available: available.unwrap(), ready }
    }

    fn quorate(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(quorate_path());
        command.args(arguments).args(self.platform.flags("status"));
        command
    }
}

fn wait_for(platform: &dyn Platform, is_done: impl Fn(&ClusterStatus) -> bool) {
    wait_until("the cluster has the expected status", || {
        sleep(MILLIS(500));
        platform.published_status().is_some_and(|status| is_done(&status))
    });
}

fn member_url(platform: &dyn Platform) -> String {
    platform.endpoint(&platform.published_status().unwrap().members[0]).url
}

/// Creates the cluster and its keys, and returns the last revision.
fn fill(platform: &mut dyn Platform, keys: u32) -> String {
    platform.create(&[IN_PLAIN_TEXT]);
    wait_for(platform, |status| status.is("Ready"));
    write(platform, &Vec::from_iter(0..keys), b'a')
}

/// Changes every tenth key twice, and returns the last revision.
fn change(platform: &dyn Platform, keys: u32) -> String {
    let numbers = Vec::from_iter((0..keys).step_by(10));
    write(platform, &numbers, b'b');
    write(platform, &numbers, b'c')
}

fn write(platform: &dyn Platform, numbers: &[u32], byte: u8) -> String {
    let url = member_url(platform);

    runtime().block_on(async {
        let mut client = Client::connect([url], None).await.unwrap();
        let mut revision = 0;
        for batch in numbers.chunks(BATCH) {
            let puts = batch
                .iter()
                .map(|number| TxnOp::put(format!("/app/{number:07}"), [byte; 100], None));
            let response = client.txn(Txn::new().and_then(Vec::from_iter(puts))).await.unwrap();
            revision = response.header().unwrap().revision();
        }
        revision.to_string()
    })
}

fn median(command: &mut Command) -> Duration {
    let mut times = Vec::new();
    while times.len() < RUNS && times.iter().sum::<Duration>() < SECONDS(30) {
        times.push(run(command));
    }
    eprintln!("{:?}: {times:.2?}", command.get_args().collect::<Vec<_>>());
    quantile(&times, 0.5)
}

fn run(command: &mut Command) -> Duration {
    let start = Instant::now();
    let output = command.stdout(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    start.elapsed()
}
