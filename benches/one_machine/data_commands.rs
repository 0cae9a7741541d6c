//! Measures every data command at a usual size and at ten times that size, beside etcd's own tool and beside the build in
//! `QUORATE_BENCH_BESIDE`, if that is set.
//!
//! Each build has a cluster of its own, with three members and TLS. After a backup, a tenth of the keys changes twice, which
//! the change log records. Memory is the peak of the command's largest process, and includes mapped files. The
//! members' growth is the largest rise of a member's anonymous memory during the command.
//! `QUORATE_BENCH_DATA=sequential,backups` selects among the shapes of the data, `mixed` values and the store with many backups. The section
//! `replay` measures a long change log.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use etcd_client::{Txn, TxnOp};
use jiff::{SignedDuration, Timestamp};
use quorate_test::{
    MILLIS, SECONDS,
    bench::report::{
        Report, busy,
        process::{try_cpu, try_peak_kib},
    },
    contents,
    etcd::{Binary, wait_until},
    in_process::runtime,
    up::{Up, quorate_path},
};

use crate::budget::Budget;

struct Shape {
    name: &'static str,
    /// The usual number of keys.
    keys: u64,
    value_bytes: usize,
    key: fn(u64) -> String,
    /// Only the scans depend on how the keys are distributed.
    only_scans: bool,
}

const SHAPES: [Shape; 4] = [
    Shape {
        name: "sequential",
        keys: 50_000,
        value_bytes: 100,
        key: |number| format!("/app/{number:07}"),
        only_scans: false,
    },
    Shape {
        name: "large",
        keys: 3_000,
        value_bytes: 10_000,
        key: |number| format!("/app/{number:07}"),
        only_scans: false,
    },
    Shape {
        name: "random",
        keys: 50_000,
        value_bytes: 100,
        key: |number| format!("/app/{:016x}", fastrand::Rng::with_seed(number).u64(..)),
        only_scans: true,
    },
    Shape {
        name: "prefixed",
        keys: 50_000,
        value_bytes: 100,
        key: |number| format!("/app/{}/{}{number}", number.min(9), "a-long-prefix/".repeat(5)),
        only_scans: true,
    },
];

/// The usual number of backups in a store.
const BACKUPS: i64 = 100;

/// The largest transaction that etcd accepts by default.
const BATCH: u64 = 128;

/// What one command has cost.
struct Cost {
    name: &'static str,
    time: Duration,
    members_cpu: f64,
    members_growth_kib: u64,
    peak_kib: u64,
}

impl Cost {
    fn cells(&self) -> [String; 4] {
        [
            format!("{:.2} s", self.time.as_secs_f64()),
            format!("{:.1} s", self.members_cpu),
            format!("{} MiB", self.members_growth_kib >> 10),
            format!("{} MiB", self.peak_kib >> 10),
        ]
    }
}

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let binary = &versions[versions.len() / 2];
    let other = env::var_os("QUORATE_BENCH_BESIDE").map(PathBuf::from);
    let selected = env::var("QUORATE_BENCH_DATA").ok();
    report.paragraph("### Data commands");
    report.paragraph(&format!("etcd {}. Before: {}.", binary.version, busy::busy()));

    let is_selected = |name| selected.as_ref().is_none_or(|names| names.contains(name));
    let mut compare = |title: String, run: &dyn Fn(&Path) -> Vec<Cost>| {
        let own = run(&quorate_path());
        table(report, &title, &own, other.as_deref().map(run));
    };

    for shape in SHAPES.iter().filter(|shape| is_selected(shape.name)) {
        for keys in [shape.keys, shape.keys * 10] {
            let title = format!("{keys} keys of {} bytes, {}", shape.value_bytes, shape.name);
            compare(title, &|program| run(program, binary, shape, keys));
        }
    }

    if is_selected("mixed") {
        for (keys, bytes) in [(1000, 250_000), (200, 1_500_000)] {
            let title = format!("3000 small keys, and then {keys} of {bytes} bytes");
            compare(title, &|program| mixed_values(program, binary, keys, bytes));
        }
    }

    if is_selected("backups") {
        for count in [BACKUPS, BACKUPS * 10] {
            compare(format!("{count} backups"), &|program| many_backups(program, binary, count));
        }
    }
}

fn table(report: &mut Report, title: &str, own: &[Cost], others: Option<Vec<Cost>>) {
    let mut head = vec![title, "time", "members' CPU", "members' growth", "memory"];
    let mut rows =
        Vec::from_iter(own.iter().map(|cost| [&[cost.name.to_owned()][..], &cost.cells()].concat()));

    if let Some(others) = others {
        head.extend(["other build: time", "members' CPU", "members' growth", "memory", "ratio of the times"]);
        for ((row, own), other) in rows.iter_mut().zip(own).zip(others) {
            row.extend(other.cells());
            row.push(format!("{:.2}", own.time.div_duration_f64(other.time)));
        }
    }

    report.table(&head, &rows);
}

fn start(program: &Path, binary: &Binary) -> Up {
    let mut up = Up::prepare(binary, 3);
    up.quorate = program.to_owned();
    up.apply("paused: false", "");
    up.run();
    up.wait_ready(3);
    up
}

/// Measures the commands that read a store with `count` hourly backups, which are links to one backup.
fn many_backups(program: &Path, binary: &Binary, count: i64) -> Vec<Cost> {
    let up = start(program, binary);
    let scratch = tempfile::tempdir().unwrap();
    let store = scratch.path().to_str().unwrap();
    let output = up.succeed(&["backup", "--to", store]);
    let newest = Path::new(output.split_whitespace().nth(1).unwrap());

    for hours in 1..count {
        let time = Timestamp::now() - SignedDuration::from_hours(hours);
        let copy = newest.with_file_name(time.strftime("%FT%H-%M-%S.000Z").to_string());
        fs::create_dir(&copy).unwrap();
        for file in ["manifest.json", "snapshot.db"] {
            fs::hard_link(newest.join(file), copy.join(file)).unwrap();
        }
    }

    vec![
        time(&up, "`backup list`", quorate(&up, &["backup", "list", "--from", store])),
        time(&up, "`restore --dry-run`", quorate(&up, &["restore", "--dry-run", "--from", store])),
        time(&up, "`backup`", quorate(&up, &["backup", "--to", store])),
    ]
}

/// Measures the scans of large values that follow small ones. etcdctl is left out, because it reads all in one response.
fn mixed_values(program: &Path, binary: &Binary, keys: u64, bytes: usize) -> Vec<Cost> {
    let mut up = start(program, binary);
    write(&up, &SHAPES[0], (0..3000).collect(), b'a');
    let revision = runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        let mut revision = 0;
        for number in 0..keys {
            let response = client
                .put(format!("/app/large/{number}"), vec![b'a'; bytes], None)
                .await
                .unwrap();
            revision = response.header().unwrap().revision();
        }
        revision.to_string()
    });

    let commands: [(_, &[&str]); 2] =
        [("`usage`", &["usage", "--sample", "0"]), ("`diff`", &["diff", "--from", &revision])];
    let costs = commands.map(|(name, arguments)| {
        // Memory that a member has already taken would hide its growth.
        assert_eq!(up.interrupt(), Some(0));
        up.run();
        up.wait_ready(3);
        time(&up, name, quorate(&up, arguments))
    });
    costs.into()
}

fn run(program: &Path, binary: &Binary, shape: &Shape, keys: u64) -> Vec<Cost> {
    let mut up = start(program, binary);
    let filled = write(&up, shape, (0..keys).collect(), b'a').to_string();

    let mut costs = Vec::new();
    if shape.only_scans {
        costs.extend(scans(&up, &filled));
        return costs;
    }

    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name).display().to_string();
    let [file, plain, recorded] = ["snapshot.db", "plain", "recorded"].map(path);
    costs.extend([
        time(&up, "`etcdctl snapshot save`", etcdctl(&up, &["snapshot", "save", &file])),
        time(
            &up,
            "`backup --skip-verification`",
            quorate(&up, &["backup", "--skip-verification", "--to", &plain]),
        ),
        time(&up, "`backup`", quorate(&up, &["backup", "--to", &plain])),
    ]);

    up.apply(
        &format!("backup: {{store: {{url: '{recorded}'}}, schedule: 0 0 29 2 *, continuous: true}}"),
        "",
    );
    up.wait("changes are recorded", SECONDS(300), |status| status.is("Recording") && status.is("BackedUp"));
    let changed = Vec::from_iter((0..keys).step_by(10));
    write(&up, shape, changed.clone(), b'b');
    let last = write(&up, shape, changed, b'c').to_string();
    wait_until("the changes are stored", || {
        up.command(&["restore", "--at", &last, "--dry-run"]).status.success()
    });
    costs.extend(scans(&up, &filled));

    let names = up.names();
    assert_eq!(up.interrupt(), Some(0));
    let mut etcdutl = Command::new(binary.path.with_file_name("etcdutl"));
    etcdutl.args(["snapshot", "restore", &file, "--data-dir", &path("restored")]);
    costs.push(time(&up, "`etcdutl snapshot restore`, which starts no etcd", etcdutl));
    costs.push(restore(&up, "`restore`", &["--from", &plain]));
    costs.push(restore(&up, "`restore --at`", &["--from", &recorded, "--at", &last]));

    names[1..].iter().for_each(|name| up.delete_data(name));
    costs.push(time(&up, "`recover`", quorate(&up, &["recover", "--yes"])));
    costs
}

fn scans(up: &Up, revision: &str) -> [Cost; 3] {
    [
        time(up, "`etcdctl get --prefix`", etcdctl(up, &["get", "--prefix", "/app/"])),
        time(up, "`usage`", quorate(up, &["usage", "--sample", "0"])),
        time(up, "`diff`", quorate(up, &["diff", "--from", revision])),
    ]
}

/// Restores into a new directory.
fn restore(original: &Up, name: &'static str, flags: &[&str]) -> Cost {
    let mut up = Up::prepare(&original.binary, 3);
    up.quorate.clone_from(&original.quorate);

    let mut command = quorate(&up, &["restore", "--drill", "--port", &up.port.to_string()]);
    command.args(flags);
    time(&up, name, command)
}

/// Puts the keys with these numbers, and returns the last revision.
fn write(up: &Up, shape: &Shape, numbers: Vec<u64>, byte: u8) -> i64 {
    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        let mut revision = 0;
        for batch in numbers.chunks(BATCH as usize) {
            let puts = batch
                .iter()
                .map(|number| TxnOp::put((shape.key)(*number), vec![byte; shape.value_bytes], None));
            let response = client.txn(Txn::new().and_then(Vec::from_iter(puts))).await.unwrap();
            revision = response.header().unwrap().revision();
        }
        revision
    })
}

fn quorate(up: &Up, arguments: &[&str]) -> Command {
    let mut command = Command::new(&up.quorate);
    command
        .args(arguments)
        .env("QUORATE_DIR", up.dir())
        .env("QUORATE_ETCD", &up.binary.path);
    command
}

fn etcdctl(up: &Up, arguments: &[&str]) -> Command {
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command.current_dir(up.dir().join("tls")).args([
        "--cacert=ca.crt",
        "--cert=client.crt",
        "--key=client.key",
    ]);
    command
        .args(["--command-timeout=5m", "--endpoints", &up.status().members[0].client_url])
        .args(arguments);
    command
}

fn time(up: &Up, name: &'static str, mut command: Command) -> Cost {
    let members = up.processes();
    let members_cpu = || members.iter().filter_map(|pid| try_cpu(pid.cast_unsigned())).sum::<f64>();
    let errors = tempfile::NamedTempFile::new().unwrap();

    let cpu_before = members_cpu();
    let memory_before = Vec::from_iter(members.iter().map(|pid| anonymous_kib(*pid)));
    let mut members_growth_kib = 0;
    let start = Instant::now();
    let mut child = command.stdout(Stdio::null()).stderr(errors.reopen().unwrap()).spawn().unwrap();
    let mut peak_kib = 0;
    while child.try_wait().unwrap().is_none() {
        peak_kib = peak_kib.max(largest_peak_kib(child.id()));
        for (pid, before) in members.iter().zip(&memory_before) {
            members_growth_kib = members_growth_kib.max(anonymous_kib(*pid).saturating_sub(*before));
        }
        sleep(MILLIS(10));
    }
    let time = start.elapsed();

    assert!(child.wait().unwrap().success(), "{name}: {}", fs::read_to_string(&errors).unwrap());
    Cost { name, time, members_cpu: (members_cpu() - cpu_before).abs(), members_growth_kib, peak_kib }
}

/// Returns the resident memory of a process without its mapped files, which the kernel can reclaim.
fn anonymous_kib(pid: i32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.map_or(0, |line| line.trim_end_matches("kB").trim().parse().unwrap())
}

/// Returns the highest peak among a process and its running descendants.
fn largest_peak_kib(pid: u32) -> u64 {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let peaks = children
        .split_whitespace()
        .map(|child| largest_peak_kib(child.parse().unwrap()));
    peaks.fold(try_peak_kib(pid).unwrap_or_default(), u64::max)
}
