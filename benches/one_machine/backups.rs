//! What a backup and a restore cost, beside the same by hand with etcd's own programs; and what recording costs.
//!
//! The store is a folder in memory, which stands for another machine's disk. `QUORATE_BENCH_STORE` names another place for it. For S3,
//! versitygw serves that folder, and the bare upload is one PUT of curl.
//! Restores are of half the data, but for that of a guard, whose memory is measured.

use std::{
    fs::{self, File},
    ops::Range,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use etcd_client::{Client, MemberAddOptions};
use quorate::{backup::Source, plan::ClusterState};

use super::{
    budget::Budget,
    common::{
        SECONDS,
        cloud::{Cloud, LOOPBACK},
        etcd::{Binary, Etcd, http_status, wait_until},
        guard::{Guard, admission},
        in_process::runtime,
        load::{Load, Outcome, endpoints},
        up::Up,
    },
    machine,
    report::{
        Report, ms,
        process::{cpu, living_peak_kib, mib, peak_kib},
        quantile, s, several,
    },
    runs,
    tally::{REST, under_load},
};

/// How much a cluster holds, in keys of one MiB. `QUORATE_BENCH_MIB` says otherwise.
const MIB: usize = 2048;
const QUOTA: u64 = 8 << 30;
/// How long changes are recorded.
const RECORDED: Duration = Duration::from_secs(30);

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else { return };
    let given = std::env::var("QUORATE_BENCH_MIB").ok();
    let size = given.map_or(MIB, |text| text.parse().expect("QUORATE_BENCH_MIB is a number"));
    let place = std::env::var("QUORATE_BENCH_STORE").unwrap_or("/dev/shm".into());
    report.say("### Backups");
    report.say(&format!(
        "etcd {}, three members with {size} MiB, the store a folder in {place}. Before: {}.",
        binary.version,
        machine::busy()
    ));
    let folder = tempfile::tempdir().unwrap();
    let away = tempfile::tempdir_in(place).unwrap();
    let cloud = Cloud::versitygw(LOOPBACK, away.path());
    let mut up = prepare(binary);
    up.environment = cloud.settings();
    up.run();
    up.wait_ready(3);
    let (store, half) = (away.path().join("backups/store"), folder.path().join("half"));
    let saved = folder.path().join("by-hand.db");
    let (in_folder, in_s3) = (text(&store), "s3://backups/store".to_owned());
    let clear = || {
        quorate::files::make_empty(&store).unwrap();
        quorate::files::remove(&saved).unwrap();
        // The machine stalls while it takes back gigabytes, which is no part of a backup.
        rustix::fs::sync();
        sleep(REST);
    };
    clear();
    let (_, small) = back_up(&up, &in_folder, &[]);
    let small_guard = guard_memory(binary, &store);
    let copy = |file: &Path| {
        fs::copy(file, store.join("copy.db")).unwrap();
        File::open(store.join("copy.db")).unwrap().sync_all().unwrap();
    };
    let upload = |file: &Path| {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--silent", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "test:testtest"]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--upload-file", &text(file)]);
        assert!(curl.arg(format!("{}/backups/store/copy.db", cloud.url)).status().unwrap().success());
    };
    runtime().block_on(fill(&endpoints(&up.dir())[0], 0..size / 2));
    let said = up.succeed(&["backup", "--skip-verification", "--to", &text(&half)]);
    let file = Path::new(said.split_whitespace().nth(1).unwrap()).join("snapshot.db");
    runtime().block_on(fill(&endpoints(&up.dir())[0], size / 2..size));
    settle(&endpoints(&up.dir())[0]);

    let mut rows = Vec::new();
    for (name, store, put) in [("S3", &in_s3, &upload as &dyn Fn(&Path)), ("a folder", &in_folder, &copy)] {
        clear();
        let by_hand = save(&up, &saved, put);
        clear();
        let (took, _) = back_up(&up, store, &["--skip-verification"]);
        clear();
        let (verified, peak) = back_up(&up, store, &[]);
        rows.push(vec![
            name.into(),
            s(by_hand),
            beside(took, by_hand),
            beside(verified, by_hand),
            mib(peak),
            mib(small),
        ]);
    }
    report.table(
        &[
            "store",
            "`etcdctl snapshot save`, and a copy",
            "`quorate backup`",
            "… and verified",
            "VmHWM",
            "… with no data",
        ],
        &rows,
    );

    let rows = [
        gaps("by hand", &up, clear, || _ = save(&up, &saved, &copy)),
        gaps("a backup", &up, clear, || _ = back_up(&up, &in_folder, &["--skip-verification"])),
        gaps("a verified backup", &up, clear, || _ = back_up(&up, &in_folder, &[])),
    ];
    let head = [
        "into a folder, under load",
        "took",
        "gap p99",
        "longest gap",
        "failed: first try / after one retry",
        "lost",
    ];
    report.table(&head, &rows);
    drop(up);

    let row = vec![mib(guard_memory(binary, &store)), mib(small_guard)];
    report.table(&["VmHWM of a guard that restores", "… with no data"], &[row]);
    restore(report, binary, &half, &file);
    record(report, binary);
}

/// The gaps during some work, beside those of as long a time without it: the longer one looks, the longer is the longest gap. Both
/// are the medians of all runs.
fn gaps(name: &str, up: &Up, clear: impl Fn(), work: impl Fn()) -> Vec<String> {
    let (mut times, mut with, mut without) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..runs() {
        clear();
        let (took, outcome, _) = under_load(up, |_| work());
        sleep(REST);
        let (_, quiet, _) = under_load(up, |_| sleep(took));
        eprintln!("{name}: {outcome}\nwithout: {quiet}");
        times.push(took);
        with.push(outcome);
        without.push(quiet);
    }
    let at = |part| {
        let [own, quiet] = [&with, &without]
            .map(|all| quantile(&all.iter().map(|one| quantile(&one.gaps(), part)).collect::<Vec<_>>(), 0.5));
        format!("{}, without {} ({:.1}×)", ms(own), ms(quiet), own.div_duration_f64(quiet))
    };
    let sum = |of: fn(&Outcome) -> usize| with.iter().map(of).sum::<usize>();
    let failed = format!("{} / {}", sum(|one| one.first_failed), sum(|one| one.failed));
    vec![name.into(), several(&times), at(0.99), at(1.0), failed, sum(|one| one.lost).to_string()]
}

fn prepare(binary: &Binary) -> Up {
    let up = Up::prepare(binary, 3);
    up.write_manifest(&format!(
        "{{size: 3, version: {}, etcd: {{quotaBackendBytes: {QUOTA}}}}}",
        binary.version
    ));
    up
}

fn beside(took: Duration, by_hand: Duration) -> String {
    format!("{} ({:.2}×)", s(took), took.as_secs_f64() / by_hand.as_secs_f64())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

pub async fn fill(url: &str, numbers: Range<usize>) {
    let mut client = Client::connect([url], None).await.unwrap();
    let mut value: Vec<_> = (0..1_u64 << 17).flat_map(u64::to_le_bytes).collect();
    for number in numbers {
        // No two are alike, in case something on the way would notice.
        value.rotate_left(1);
        let began = Instant::now();
        while let Err(error) = client.put(format!("large-{number}"), value.clone(), None).await {
            assert!(began.elapsed() < SECONDS(60), "{error}");
        }
    }
}

/// Brings a cluster that was filled to its next raft snapshot. All members delete gigabytes of their logs then, within half a
/// minute, and the disk stands still for whatever is being measured.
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

/// By hand: a file beside the cluster, and then into the store.
fn save(up: &Up, file: &Path, put: &dyn Fn(&Path)) -> Duration {
    let began = Instant::now();
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command.args(["snapshot", "save", &text(file), "--endpoints", &endpoints(&up.dir())[0]]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    put(file);
    began.elapsed()
}

/// How long a backup takes, and the most memory that the command has.
fn back_up(up: &Up, store: &str, flags: &[&str]) -> (Duration, u64) {
    let began = Instant::now();
    let mut command = up.prepared(&["backup", "--to", store]);
    command.envs(up.environment.iter().cloned());
    let mut child = command.args(flags).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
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

/// The most memory of a guard whose member begins with a backup.
fn guard_memory(binary: &Binary, store: &Path) -> u64 {
    let folder = tempfile::tempdir().unwrap();
    let mut guard = Guard::prepare(binary, "a", folder.path());
    guard.assignment.restores =
        Some(Source { own: "demo".into(), url: text(store), cluster: None, at: None, seen: None });
    guard.start();
    guard.tell(&admission(ClusterState::New, std::slice::from_ref(&guard)));
    wait_until("the member serves", || guard.ready());
    peak_kib(guard.pid())
}

/// `etcdutl snapshot restore` for one member, and two more that join it as learners.
fn restore_by_hand(binary: &Binary, file: &Path) -> Duration {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut others @ ..] = ["a", "b", "c"].map(|name| Etcd::prepare(binary, name, folder.path()));
    let flags = ["--unsafe-no-fsync=false", &format!("--quota-backend-bytes={QUOTA}")];
    let serves = |one: &Etcd| {
        wait_until("it serves", || http_status(&format!("{}/readyz", one.metrics_url)) == Some(200));
    };
    let began = Instant::now();
    let mut command = Command::new(binary.path.with_file_name("etcdutl"));
    command.args([
        "snapshot",
        "restore",
        &text(file),
        "--name=a",
        "--data-dir",
        &text(&first.folder.join("data")),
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
    for one in &mut others {
        let mut id = None;
        wait_until("it is added", || {
            let added =
                client.member_add([one.peer_url.clone()], Some(MemberAddOptions::new().with_is_learner()));
            id = runtime.block_on(added).ok().map(|added| added.member().unwrap().id());
            id.is_some()
        });
        peers.push(one.peer());
        one.start("existing", &peers, &flags);
        wait_until("it votes", || runtime.block_on(client.member_promote(id.unwrap())).is_ok());
        serves(one);
    }
    began.elapsed()
}

fn restore(report: &mut Report, binary: &Binary, store: &Path, file: &Path) {
    let by_hand = restore_by_hand(binary, file);
    let mut new = prepare(binary);
    let began = Instant::now();
    bring_back(&new, &text(store));
    new.run();
    new.wait("the first member serves", SECONDS(300), |status| status.ready_members >= 1);
    let serves = began.elapsed();
    new.wait("all serve", SECONDS(600), |status| status.ready_members == 3 && status.is("Ready"));
    let head = [
        "`etcdutl snapshot restore` and joins",
        "`quorate restore`, until a member serves",
        "… until three voters do",
    ];
    report.table(&head, &[vec![s(by_hand), s(serves), beside(began.elapsed(), by_hand)]]);
}

/// What `spec.backup.continuous` costs under 1,000 puts a second.
fn record(report: &mut Report, binary: &Binary) {
    let up = Up::start(binary, 3);
    up.wait_ready(3);
    let folder = tempfile::tempdir().unwrap();
    let store = text(folder.path());
    let run = |name: &str| {
        let used = || {
            let members = up.processes().into_iter().map(|pid| cpu(pid.cast_unsigned()));
            [cpu(up.pid()), members.sum()]
        };
        let (load, before) = (Load::start(&up.dir(), 1000), used());
        sleep(RECORDED);
        let after = used();
        let share = |at: usize| format!("{:.1} %", 100.0 * (after[at] - before[at]) / RECORDED.as_secs_f64());
        let outcome = load.finish();
        let (puts, gap) = (outcome.acknowledged().to_string(), ms(outcome.longest_gap()));
        vec![name.to_owned(), puts, gap, share(0), share(1), mib(peak_kib(up.pid()))]
    };
    let without = run("not recorded");
    let policy = format!("{{store: {{url: 'file://{store}'}}, schedule: 0 0 29 2 *, continuous: true}}");
    up.write_manifest(&format!("{{size: 3, backup: {policy}}}"));
    up.wait("changes are recorded", SECONDS(60), |status| status.is("Recording"));
    let head = [
        "1,000 puts a second",
        "puts",
        "longest gap",
        "CPU of `up`, of one core",
        "CPU of the members",
        "VmHWM of `up`",
    ];
    report.table(&head, &[without, run("recorded")]);
    // The last changes wait for ten seconds.
    sleep(SECONDS(11));
    let began = Instant::now();
    let said = bring_back(&Up::prepare(binary, 3), &store);
    assert!(said.contains("what was recorded after it"), "{said}");
    report.say(&format!("A restore with all that was recorded took {}.", s(began.elapsed())));
}
