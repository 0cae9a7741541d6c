//! Measures backup and restore, compared with the manual procedure using etcd's tools, and the overhead of
//! recording the change log.
//!
//! The backup store is a directory in memory, which stands in for another machine's disk.
//! `QUORATE_BENCH_STORE` selects a different location. For S3, versitygw serves that directory, and the
//! manual upload is a single PUT with curl. Restores use half of the data, except for the restore that
//! measures a guard's memory. `QUORATE_BENCH_BACKUPS=encrypted` measures only encrypted backups.

mod encrypted;

use std::{
    fs::{self, File},
    ops::Range,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use etcd_client::{Client, MemberAddOptions};
use quorate_backup::Source;
use quorate_plan::ClusterState;
use quorate_test::{
    SECONDS,
    bench::report::{
        Report, busy, format_durations, ms,
        process::{cpu, mib, peak_kib, try_peak_kib},
        quantile, s,
    },
    cloud::{Cloud, LOOPBACK},
    etcd::{Binary, Etcd, http_status, wait_until},
    guard::{Guard, admission},
    in_process::runtime,
    load::{Load, Outcome, endpoints},
    up::Up,
};

use crate::{
    budget::Budget,
    measurements::{PAUSE, under_load},
    runs,
};

/// The cluster's data size, written as 1 MiB values. `QUORATE_BENCH_MIB` overrides it.
const MIB: usize = 2048;
const QUOTA: u64 = 8 << 30;
/// The duration of each change log measurement.
const RECORDED: Duration = Duration::from_secs(30);

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    if std::env::var("QUORATE_BENCH_BACKUPS").as_deref() != Ok("encrypted") {
        plain(report, binary);
    }
    encrypted::measure(report, binary);
}

fn plain(report: &mut Report, binary: &Binary) {
    let configured = std::env::var("QUORATE_BENCH_MIB").ok();
    let size = configured.map_or(MIB, |text| text.parse().expect("QUORATE_BENCH_MIB must be a number"));
    let location = std::env::var("QUORATE_BENCH_STORE").unwrap_or("/dev/shm".into());
    report.paragraph("### Backups");
    report.paragraph(&format!(
        "etcd {}, three members with {size} MiB, backup store in {location}. Before: {}.",
        binary.version,
        busy::busy()
    ));
    let dir = tempfile::tempdir().unwrap();
    let away = tempfile::tempdir_in(location).unwrap();
    let cloud = Cloud::versitygw(LOOPBACK, away.path());
    let mut up = prepare(binary);
    up.environment = cloud.settings();
    up.run();
    up.wait_ready(3);
    let (store, half) = (away.path().join("backups/store"), dir.path().join("half"));
    let saved = dir.path().join("by-hand.db");
    let (in_dir, in_s3) = (text(&store), "s3://backups/store".to_owned());
    let clear = || {
        quorate_util::files::create_empty_dir(&store).unwrap();
        quorate_util::files::remove(&saved).unwrap();
        // The machine stalls while it frees gigabytes, which must not count toward the next backup.
        rustix::fs::sync();
        sleep(PAUSE);
    };
    clear();
    let (_, small) = back_up(&up, &in_dir, &[]);
    let small_guard = guard_memory(binary, &store);
    let copy = |file: &Path| {
        fs::copy(file, store.join("copy.db")).unwrap();
        File::open(store.join("copy.db")).unwrap().sync_all().unwrap();
    };
    let upload = |file: &Path| upload(&cloud, file);
    runtime().block_on(fill(&endpoints(&up.dir())[0], 0..size / 2));
    let output = up.succeed(&["backup", "--skip-verification", "--to", &text(&half)]);
    let file = Path::new(output.split_whitespace().nth(1).unwrap()).join("snapshot.db");
    runtime().block_on(fill(&endpoints(&up.dir())[0], size / 2..size));
    settle(&endpoints(&up.dir())[0]);

    let mut rows = Vec::new();
    for (name, store, put) in [("S3", &in_s3, &upload as &dyn Fn(&Path)), ("directory", &in_dir, &copy)] {
        clear();
        let manual = save(&up, &saved, put);
        clear();
        let (elapsed, _) = back_up(&up, store, &["--skip-verification"]);
        clear();
        let (verified, peak) = back_up(&up, store, &[]);
        rows.push(vec![
            name.into(),
            s(manual),
            with_ratio(elapsed, manual),
            with_ratio(verified, manual),
            mib(peak),
            mib(small),
        ]);
    }
    report.table(
        &[
            "store",
            "`etcdctl snapshot save` and copy",
            "`quorate backup`",
            "… with verification",
            "VmHWM",
            "… with no data",
        ],
        &rows,
    );

    let rows = [
        gaps("manual snapshot", &up, clear, || _ = save(&up, &saved, &copy)),
        gaps("backup", &up, clear, || _ = back_up(&up, &in_dir, &["--skip-verification"])),
        gaps("verified backup", &up, clear, || _ = back_up(&up, &in_dir, &[])),
    ];
    let head = [
        "to a directory, under load",
        "duration",
        "gap p99",
        "longest gap",
        "failed: first attempt / after one retry",
        "lost",
    ];
    report.table(&head, &rows);
    drop(up);

    let row = vec![mib(guard_memory(binary, &store)), mib(small_guard)];
    report.table(&["VmHWM of a guard during a restore", "… with no data"], &[row]);
    restore(report, binary, &half, &file);
    record(report, binary);
}

/// Returns a row that compares the write gaps during `work` with a baseline of the same duration, because the
/// longest gap grows with the observation time. Both values are medians over all runs.
fn gaps(name: &str, up: &Up, clear: impl Fn(), work: impl Fn()) -> Vec<String> {
    let (mut times, mut with, mut without) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..runs() {
        clear();
        let (elapsed, outcome, _) = under_load(up, |_| work());
        sleep(PAUSE);
        let (_, quiet, _) = under_load(up, |_| sleep(elapsed));
        eprintln!("{name}: {outcome}\nbaseline: {quiet}");
        times.push(elapsed);
        with.push(outcome);
        without.push(quiet);
    }
    let at = |part| {
        let [measured, quiet] = [&with, &without].map(|all| {
            quantile(&all.iter().map(|item| quantile(&item.gaps(), part)).collect::<Vec<_>>(), 0.5)
        });
        format!("{}, baseline {} ({:.1}×)", ms(measured), ms(quiet), measured.div_duration_f64(quiet))
    };
    let sum = |of: fn(&Outcome) -> usize| with.iter().map(of).sum::<usize>();
    let failed = format!("{} / {}", sum(|item| item.first_failed), sum(|item| item.failed));
    vec![name.into(), format_durations(&times), at(0.99), at(1.0), failed, sum(|item| item.lost).to_string()]
}

fn prepare(binary: &Binary) -> Up {
    let up = Up::prepare(binary, 3);
    up.write_manifest(&format!(
        "{{size: 3, version: {}, etcd: {{quotaBackendBytes: {QUOTA}}}}}",
        binary.version
    ));
    up
}

fn with_ratio(elapsed: Duration, manual: Duration) -> String {
    format!("{} ({:.2}×)", s(elapsed), elapsed.as_secs_f64() / manual.as_secs_f64())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

pub async fn fill(url: &str, numbers: Range<usize>) {
    let mut client = Client::connect([url], None).await.unwrap();
    let mut value: Vec<_> = (0..1_u64 << 17).flat_map(u64::to_le_bytes).collect();
    for number in numbers {
        // Make every value different, in case some layer deduplicates data.
        value.rotate_left(1);
        let start = Instant::now();
        while let Err(error) = client.put(format!("large-{number}"), value.clone(), None).await {
            assert!(start.elapsed() < SECONDS(60), "{error}");
        }
    }
}

/// Drives a freshly filled cluster to its next raft snapshot and waits. Within 30 s of the snapshot, all
/// members delete gigabytes of WAL files, which would stall the disk during a measurement.
pub fn settle(url: &str) {
    runtime().block_on(async {
        let client = Client::connect([url], None).await.unwrap();
        let writer = async |_| {
            for _ in 0..200 {
                client.kv_client().put("small", "", None).await.unwrap();
            }
        };
        futures::future::join_all((0..50).map(writer)).await;
    });
    sleep(SECONDS(40));
    rustix::fs::sync();
}

/// Uploads a file to the store in one request.
fn upload(cloud: &Cloud, file: &Path) {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--silent", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "test:testtest"]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--upload-file", &text(file)]);
    assert!(
        curl.arg(format!("{}/backups/store/copy.db", cloud.url))
            .status()
            .unwrap()
            .success()
    );
}

/// Takes a manual backup: saves a snapshot to a local file, then copies it to the store.
fn save(up: &Up, file: &Path, put: &dyn Fn(&Path)) -> Duration {
    let start = Instant::now();
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command.args(["snapshot", "save", &text(file), "--endpoints", &endpoints(&up.dir())[0]]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    put(file);
    start.elapsed()
}

/// Runs `quorate backup`, and returns its duration and peak memory in KiB.
fn back_up(up: &Up, store: &str, flags: &[&str]) -> (Duration, u64) {
    timed(up, &[&["backup", "--to", store], flags].concat())
}

/// Runs a command, and returns its duration and peak memory in KiB.
fn timed(up: &Up, arguments: &[&str]) -> (Duration, u64) {
    let start = Instant::now();
    let mut command = up.prepared(arguments);
    command.envs(up.environment.iter().cloned());
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut peak = 0;
    loop {
        peak = peak.max(try_peak_kib(child.id()).unwrap_or_default());
        if let Some(status) = child.try_wait().unwrap() {
            assert!(status.success());
            return (start.elapsed(), peak);
        }
        sleep(Duration::from_millis(20));
    }
}

/// Runs `quorate restore` in a new directory, and returns its output.
fn run_restore(new: &Up, store: &str) -> String {
    let (etcd, port) = (text(&new.binary.path), new.port().to_string());
    new.succeed(&["restore", "--from", store, "--etcd", &etcd, "--port", &port])
}

/// Returns the peak memory, in KiB, of a guard that restores its member from a backup.
fn guard_memory(binary: &Binary, store: &Path) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let mut guard = Guard::prepare(binary, "a", dir.path());
    guard.assignment.restores = Some(Source {
        own_cluster: "demo".into(),
        url: text(store),
        cluster: None,
        at: None,
        highest_revision: None,
    });
    guard.start();
    guard.request_start(&admission(ClusterState::New, std::slice::from_ref(&guard)));
    wait_until("the member is ready", || guard.is_ready());
    peak_kib(guard.pid())
}

/// Restores one member with `etcdutl snapshot restore`, then adds two more members as learners and promotes
/// them.
fn restore_manually(binary: &Binary, file: &Path) -> Duration {
    let dir = tempfile::tempdir().unwrap();
    let [mut first, mut others @ ..] = ["a", "b", "c"].map(|name| Etcd::prepare(binary, name, dir.path()));
    let flags = ["--unsafe-no-fsync=false", &format!("--quota-backend-bytes={QUOTA}")];
    let serves = |one: &Etcd| {
        wait_until("the member is ready", || {
            http_status(&format!("{}/readyz", one.metrics_url)) == Some(200)
        });
    };
    let start = Instant::now();
    let mut command = Command::new(binary.path.with_file_name("etcdutl"));
    command.args([
        "snapshot",
        "restore",
        &text(file),
        "--name=a",
        "--data-dir",
        &text(&first.dir.join("data")),
    ]);
    command.args([
        "--initial-advertise-peer-urls",
        &first.peer_url,
        &format!("--initial-cluster=a={}", first.peer_url),
    ]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let mut peers = vec![first.peer()];
    first.start("new", &peers, &flags);
    serves(&first);
    let runtime = runtime();
    let mut client = runtime.block_on(Client::connect([&first.client_url], None)).unwrap();
    for other in &mut others {
        let mut id = None;
        wait_until("the learner is added", || {
            let added =
                client.member_add([other.peer_url.clone()], Some(MemberAddOptions::new().with_is_learner()));
            id = runtime.block_on(added).ok().map(|added| added.member().unwrap().id());
            id.is_some()
        });
        peers.push(other.peer());
        other.start("existing", &peers, &flags);
        wait_until("the learner is promoted", || {
            runtime.block_on(client.member_promote(id.unwrap())).is_ok()
        });
        serves(other);
    }
    start.elapsed()
}

fn restore(report: &mut Report, binary: &Binary, store: &Path, file: &Path) {
    let manual = restore_manually(binary, file);
    let mut new = prepare(binary);
    let start = Instant::now();
    run_restore(&new, &text(store));
    new.run();
    new.wait("the first member is ready", SECONDS(300), |status| status.ready_members >= 1);
    let serves = start.elapsed();
    new.wait("all members are ready", SECONDS(600), |status| status.ready_members == 3 && status.is("Ready"));
    let head = [
        "`etcdutl snapshot restore` and joins",
        "`quorate restore`, until one member is ready",
        "… until three voters are ready",
    ];
    report.table(&head, &[vec![s(manual), s(serves), with_ratio(start.elapsed(), manual)]]);
}

/// Measures the overhead of `spec.backup.continuous` under 1,000 puts per second.
fn record(report: &mut Report, binary: &Binary) {
    let up = Up::start(binary, 3);
    up.wait_ready(3);
    let dir = tempfile::tempdir().unwrap();
    let store = text(dir.path());
    let run = |name: &str| {
        let used = || {
            let members = up.processes().into_iter().map(|pid| cpu(pid.cast_unsigned()));
            [cpu(up.pid()), members.sum()]
        };
        let (load, before) = (Load::start(&up.dir(), 1000), used());
        sleep(RECORDED);
        let after = used();
        let share = |index: usize| {
            format!("{:.1} %", 100.0 * (after[index] - before[index]) / RECORDED.as_secs_f64())
        };
        let outcome = load.finish();
        let (puts, gap) = (outcome.acknowledged().to_string(), ms(outcome.longest_gap()));
        vec![
            name.to_owned(),
            puts,
            ms(outcome.slowest_put()),
            gap,
            share(0),
            share(1),
            mib(peak_kib(up.pid())),
        ]
    };
    let without = run("not recorded");
    let policy = format!("{{store: {{url: 'file://{store}'}}, schedule: 0 0 29 2 *, continuous: true}}");
    up.write_manifest(&format!("{{size: 3, backup: {policy}}}"));
    up.wait("changes are recorded", SECONDS(60), |status| status.is("Recording"));
    let head = [
        "1,000 puts per second",
        "puts",
        "slowest put",
        "longest gap",
        "CPU of `up`, of one core",
        "CPU of the members",
        "VmHWM of `up`",
    ];
    report.table(&head, &[without, run("recorded")]);
    // The recorder buffers the last changes for up to ten seconds.
    sleep(SECONDS(11));
    let start = Instant::now();
    let output = run_restore(&Up::prepare(binary, 3), &store);
    assert!(output.contains("plus the change log"), "{output}");
    report.paragraph(&format!("A restore that replayed the whole change log took {}.", s(start.elapsed())));
}
