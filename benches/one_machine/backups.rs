//! What a backup and a restore cost, beside the same by hand with etcd's own programs; and what recording costs.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use etcd_client::Client;

use super::{
    budget::Budget,
    common::{
        SECONDS,
        etcd::Binary,
        in_process::runtime,
        load::{Load, endpoints},
        up::Up,
    },
    machine,
    report::{
        Report, ms,
        process::{cpu, living_peak_kib, mib, peak_kib},
        s,
    },
    tally::{REST, Rows, under_load},
};

/// How much a cluster holds, in keys of one MiB. `QUORATE_BENCH_MIB` says otherwise.
const MIB: usize = 2048;
/// How long changes are recorded.
const RECORDED: Duration = Duration::from_secs(30);

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else { return };
    let given = std::env::var("QUORATE_BENCH_MIB").ok();
    let size = given.map_or(MIB, |text| text.parse().expect("QUORATE_BENCH_MIB is a number"));
    report.say("### Backups");
    report.say(&format!(
        "etcd {}, three members with {size} MiB, the store a folder on the same disk. Before: {}.",
        binary.version,
        machine::busy()
    ));
    let mut up = Up::prepare(binary, 3);
    up.write_manifest(&spec(binary));
    up.run();
    up.wait_ready(3);
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let (_, small) = back_up(&up, &store);
    runtime().block_on(fill(&endpoints(&up.dir())[0], size));
    sleep(REST);

    let mut rows = Vec::new();
    for _ in 0..3 {
        let by_hand = save(&up, folder.path());
        let (took, peak) = back_up(&up, &store);
        let ratio = took.as_secs_f64() / by_hand.as_secs_f64();
        rows.push(vec![s(by_hand), format!("{} ({ratio:.2}×)", s(took)), mib(peak), mib(peak - small)]);
    }
    let head = [
        "`etcdctl snapshot save`, and a copy",
        "`quorate backup`, not verified",
        "VmHWM",
        "more than with no data",
    ];
    report.table(&head, &rows);

    let mut rows = Rows::default();
    rows.without_change(&up);
    sleep(REST);
    rows.add("a backup", under_load(&up, |up| _ = back_up(up, &store)));
    sleep(REST);
    rows.add("a backup, proven", under_load(&up, |up| _ = up.succeed(&["backup", "--to", &text(&store)])));
    rows.tell(report, &format!("etcd {}", binary.version));
    drop(up);

    restore(report, binary, &store, &folder.path().join("by-hand.db"));
    record(report, binary);
}

fn spec(binary: &Binary) -> String {
    format!("{{size: 3, version: {}, etcd: {{quotaBackendBytes: 8589934592}}}}", binary.version)
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

async fn fill(url: &str, size: usize) {
    let mut client = Client::connect([url], None).await.unwrap();
    for number in 0..size {
        // No two are alike, in case something on the way would notice.
        let value: Vec<_> =
            (0..1 << 17).flat_map(|at: u64| (at * 31 + number as u64).to_le_bytes()).collect();
        client.put(format!("large-{number}"), value, None).await.unwrap();
    }
}

/// By hand: a file beside the cluster, and then into the store.
fn save(up: &Up, folder: &Path) -> Duration {
    let file = folder.join("by-hand.db");
    let _ = fs::remove_file(&file);
    let began = Instant::now();
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command.args(["snapshot", "save", &text(&file), "--endpoints", &endpoints(&up.dir())[0]]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let copy = folder.join("copy.db");
    fs::copy(&file, &copy).unwrap();
    File::open(&copy).unwrap().sync_all().unwrap();
    let took = began.elapsed();
    fs::remove_file(copy).unwrap();
    took
}

/// How long a backup takes, and the most memory that the command has.
fn back_up(up: &Up, store: &Path) -> (Duration, u64) {
    let _ = fs::remove_dir_all(store);
    let began = Instant::now();
    let mut command = up.prepared(&["backup", "--skip-verification", "--to", &text(store)]);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut peak = 0;
    loop {
        peak = peak.max(living_peak_kib(child.id()).unwrap_or_default());
        if let Some(status) = child.try_wait().unwrap() {
            assert!(status.success());
            return (began.elapsed(), peak);
        }
        sleep(Duration::from_millis(20));
    }
}

/// `quorate restore` into a new folder.
fn bring_back(new: &Up, store: &str) -> String {
    let (etcd, port) = (text(&new.binary.path), new.port().to_string());
    new.succeed(&["restore", "--from", store, "--etcd", &etcd, "--port", &port])
}

fn restore(report: &mut Report, binary: &Binary, store: &Path, file: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let began = Instant::now();
    for name in ["a", "b", "c"] {
        let mut command = Command::new(binary.path.with_file_name("etcdutl"));
        command.args(["snapshot", "restore", &text(file), "--data-dir", &text(&folder.path().join(name))]);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let by_hand = began.elapsed();
    drop(folder);
    let mut new = Up::prepare(binary, 3);
    new.write_manifest(&spec(binary));
    let began = Instant::now();
    bring_back(&new, &text(store));
    let restored = began.elapsed();
    new.run();
    new.wait("the first member serves", SECONDS(300), |status| status.ready_members >= 1);
    let serves = began.elapsed();
    new.wait("all serve", SECONDS(600), |status| status.ready_members == 3 && status.is("Ready"));
    let row = vec![s(by_hand), s(restored), s(serves), s(began.elapsed())];
    let head = [
        "`etcdutl snapshot restore` for three, one after the other",
        "`quorate restore`",
        "… until the first member serves",
        "… until three are ready",
    ];
    report.table(&head, &[row]);
}

/// A recorder, and what it costs a cluster that is written to.
fn record(report: &mut Report, binary: &Binary) {
    let up = Up::start(binary, 3);
    up.wait_ready(3);
    let mut rows = Vec::new();
    for rate in [200, 1000] {
        let folder = tempfile::tempdir().unwrap();
        let store = text(folder.path());
        let run = |recorder: Option<&Child>| {
            let load = Load::start(&up.dir(), rate);
            let before = recorder.map_or(0.0, |one| cpu(one.id()));
            sleep(RECORDED);
            let used = recorder.map_or(0.0, |one| cpu(one.id())) - before;
            let outcome = load.finish();
            (outcome.longest_gap(), outcome.acknowledged(), used)
        };
        let (quiet, ..) = run(None);
        let mut command = up.prepared(&["backup", "--continuous", "--to", &store]);
        let mut recorder = command.stderr(Stdio::null()).spawn().unwrap();
        sleep(REST);
        let (gap, puts, used) = run(Some(&recorder));
        // The last changes wait for ten seconds.
        sleep(Duration::from_secs(11));
        let peak = peak_kib(recorder.id());
        recorder.kill().unwrap();
        recorder.wait().unwrap();
        let began = Instant::now();
        let said = bring_back(&Up::prepare(binary, 3), &store);
        assert!(said.contains("what was recorded after it"), "{said}");
        rows.push(vec![
            rate.to_string(),
            format!("{} / {}", ms(quiet), ms(gap)),
            format!("{:.1} %", 100.0 * used / RECORDED.as_secs_f64()),
            mib(peak),
            format!("{} for {puts} changes", s(began.elapsed())),
        ]);
    }
    let head = [
        "puts a second",
        "longest gap without / with a recorder",
        "CPU of the recorder, of one core",
        "VmHWM",
        "a restore with all that was recorded",
    ];
    report.table(&head, &rows);
}
