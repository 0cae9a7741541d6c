//! Rolling updates of a real cluster under load: flag changes, upgrades, downgrades, a binary that crashes, a
//! member that hangs, and a spec that changes during the update.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    etcd::{Binary, binary},
    load::{Load, Outcome, RATE},
    readiness::Watch,
    tag,
    up::Up,
};
use rustix::process::Signal;

/// The timeout for a rolling update, which takes four times as long on a busy machine.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(240);
/// The disk counts as stalled if writing one page takes longer than this.
const DISK_STALL: Duration = Duration::from_millis(500);

/// Starts a cluster with the first binary, makes the others available to `up`, and waits until it is ready.
pub fn start(binaries: &[Binary], size: u8) -> Up {
    let mut up = Up::prepare(&binaries[0], size);
    up.others = binaries[1..].to_vec();
    up.run();
    up.wait_ready(i64::from(size));
    up
}

pub fn spec(size: u8, version: &str, etcd: &str) -> String {
    format!("{{size: {size}, version: {version}, etcd: {{{etcd}}}}}")
}

/// Returns a predicate for whether this generation of the spec is fully applied.
pub fn applied(generation: i64, size: i64) -> impl Fn(&ClusterStatus) -> bool {
    move |status| {
        status.observed_generation == Some(generation) && status.updated_members == size && status.is("Ready")
    }
}

pub fn generation(up: &Up) -> i64 {
    up.status().observed_generation.unwrap()
}

/// Edits the spec under load and waits until it is applied. Prints the disruption and checks its limits.
fn change(up: &Up, description: &str, size: u8, edit: &str) -> Outcome {
    let before = up.status();
    let next_generation = generation(up) + 1;
    let load = Load::start(&up.dir(), RATE);
    std::thread::sleep(Duration::from_secs(1));
    let watch = Watch::begin(up);
    up.write_manifest(edit);
    let elapsed = up.wait(description, CHANGE_TIMEOUT, applied(next_generation, i64::from(size)));
    let lowest = watch.lowest();
    std::thread::sleep(Duration::from_secs(1));
    let outcome = load.finish();
    let terms = up.status().term.unwrap() - before.term.unwrap();
    println!("{description}: {elapsed:.1?}, {outcome}, term +{terms}, {lowest}");
    outcome.assert_uninterrupted(description);
    assert!(
        outcome.rejected * 100 < outcome.puts,
        "{description}: {} failed after a retry",
        outcome.rejected
    );
    assert!(terms <= 2, "{description}: the term increased by {terms}");
    let all_but_one = i64::from(size) - 1;
    // No member is ready while the disk is stalled.
    let reported = lowest.by_status == all_but_one || outcome.disk > DISK_STALL;
    assert!(
        reported && lowest.by_readyz >= all_but_one,
        "{description}: one member restarts at a time, {lowest}"
    );
    assert_eq!(ids(&before), ids(&up.status()), "{description}: no member was replaced");
    outcome
}

fn ids(status: &ClusterStatus) -> Vec<Option<String>> {
    status.members.iter().map(|member| member.id.clone()).collect()
}

/// Returns the command line of a member's process.
fn flags(up: &Up, name: &str) -> Vec<String> {
    let line = fs::read_to_string(format!("/proc/{}/cmdline", up.member_pid(name).unwrap())).unwrap();
    line.split('\0').map(str::to_owned).collect()
}

fn has_flag(up: &Up, flag: &str) -> usize {
    up.names()
        .iter()
        .filter(|name| flags(up, name).iter().any(|arg| arg == flag))
        .count()
}

#[test]
fn options_roll_through_all_members() {
    let up = start(&[binary(Minor::V3_6)], 3);

    a_flag_rolls_through_all_members_under_load(&up);
    pausing_halts_an_update(&up);
    new_timings_cause_no_election(&up);
}

fn a_flag_rolls_through_all_members_under_load(up: &Up) {
    let version = up.binary.version.to_string();
    change(up, "snapshotCount", 3, &spec(3, &version, "snapshotCount: 5000"));
    assert_eq!(has_flag(up, "--snapshot-count=5000"), 3);
}

/// Timings that are incompatible with the old ones need two rounds. Only leadership transfers may cause an election.
fn new_timings_cause_no_election(up: &Up) {
    let version = up.binary.version.to_string();
    let before = up.status().term.unwrap();
    let next_generation = generation(up) + 1;
    let timing = "snapshotCount: 7000, heartbeatInterval: 400, electionTimeout: 4000";
    up.write_manifest(&spec(3, &version, timing));
    let elapsed = up.wait("the election timeout", CHANGE_TIMEOUT, applied(next_generation, 3));
    let terms = up.status().term.unwrap() - before;
    println!("electionTimeout 1000 → 4000, heartbeatInterval 100 → 400: {elapsed:.1?}, term +{terms}");
    assert!(terms <= 3, "{terms}");
    assert_eq!(has_flag(up, "--election-timeout=4000"), 3);
}

#[tag(soak)]
#[test]
fn an_unsupported_version_change_restarts_no_member() {
    let dir = tempfile::tempdir().unwrap();
    // This binary reports a patch release that is too old for an upgrade to 3.6.
    let script = format!("exec {} \"$@\"", binary(Minor::V3_5).path.display());
    let old = fake_etcd(&dir, "3.5.19", &script);
    let binaries = [old, binary(Minor::V3_6), binary(Minor::V3_7)];
    let mut up = start(&binaries, 3);
    let pids = |up: &Up| up.names().iter().map(|name| up.member_pid(name)).collect::<Vec<_>>();
    let previous = pids(&up);
    let refused = |up: &Up, version: &str, expected: &str| {
        up.write_manifest(&spec(3, version, ""));
        up.wait(expected, CHANGE_TIMEOUT, |status| {
            status
                .condition("SpecApplied")
                .is_some_and(|condition| condition.status == "False" && condition.message.contains(expected))
        });
    };
    refused(&up, &binaries[2].version.to_string(), "go through 3.6 first");
    refused(&up, &binaries[1].version.to_string(), "requires 3.5.32 or later");
    refused(&up, "3.5.99", "no etcd binary found for version 3.5.99");
    assert_eq!(pids(&up), previous);
    up.write_manifest(&spec(3, &binaries[0].version.to_string(), ""));
    up.wait_ready(3);
    // An invalid edit that was made while `up` was not running is not applied either.
    up.kill();
    up.write_manifest(&spec(3, &binaries[2].version.to_string(), ""));
    up.run();
    refused(&up, &binaries[2].version.to_string(), "go through 3.6 first");
    assert_eq!(pids(&up), previous);
}

/// Creates a fake etcd binary that reports `version` and runs `script` when started.
pub fn fake_etcd(dir: &tempfile::TempDir, version: &str, script: &str) -> Binary {
    let path: PathBuf = dir.path().join(format!("etcd-{version}"));
    let text = format!(
        "#!/bin/sh\nif [ \"$1\" = --version ]; then echo 'etcd Version: {version}'; exit 0; fi\n{script}\n"
    );
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    Binary { path, version: version.parse().unwrap() }
}

fn pausing_halts_an_update(up: &Up) {
    let version = up.binary.version.to_string();
    let edited = generation(up) + 1;
    up.write_manifest(&spec(3, &version, "snapshotCount: 7000"));
    up.wait("the first member to be updated", CHANGE_TIMEOUT, |status| {
        status.observed_generation == Some(edited) && status.updated_members == 1
    });
    let paused = format!("{{size: 3, version: {version}, paused: true, etcd: {{snapshotCount: 7000}}}}");
    up.write_manifest(&paused);
    up.wait("the pause", CHANGE_TIMEOUT, |status| status.is("Paused"));
    let changed = has_flag(up, "--snapshot-count=7000");
    assert!(changed < 3, "at least one member is not updated yet");
    std::thread::sleep(Duration::from_secs(8));
    assert_eq!(has_flag(up, "--snapshot-count=7000"), changed, "no member is updated while paused");
    up.write_manifest(&spec(3, &version, "snapshotCount: 7000"));
    up.wait("the remaining members to be updated", CHANGE_TIMEOUT, applied(edited + 2, 3));
}

#[tag(gate)]
#[test]
fn a_rolling_restart_and_the_replacement_of_the_leader_interrupt_no_client() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.environment.push(("QUORATE_TEST_TIMERS".into(), "production".into()));
    up.run();
    up.wait_ready(3);
    let load = Load::start(&up.dir(), RATE);
    let pids = |up: &Up| up.names().iter().map(|name| up.member_pid(name).unwrap()).collect::<Vec<_>>();
    let (previous, term) = (pids(&up), up.status().term.unwrap());
    let watch = Watch::begin(&up);
    up.succeed(&["restart", "--all", "--wait", "--timeout", "240"]);
    let lowest = watch.lowest();
    let now = pids(&up);
    assert!(previous.iter().all(|pid| !now.contains(pid)), "{previous:?} {now:?}");
    assert!(lowest.by_status == 2 && lowest.by_readyz >= 2, "{lowest}");
    assert!(up.status().term.unwrap() - term <= 2);

    up.succeed(&["replace", &up.leader(), "--wait", "--timeout", "240"]);
    let outcome = load.finish();
    outcome.assert_uninterrupted("restart and replacement");
    outcome.assert_drained(4);
}

#[tag(gate, slow)]
#[test]
fn from_3_5_to_3_7_and_back_under_load() {
    let binaries = [Minor::V3_5, Minor::V3_6, Minor::V3_7].map(binary);
    let versions = binaries.each_ref().map(|binary| binary.version.to_string());
    let up = start(&binaries, 3);
    let mut written = 0;
    for (from, to) in [(0, 1), (1, 2), (2, 1), (1, 0)] {
        let description = format!("{} → {}", versions[from], versions[to]);
        if to == 2 {
            // A short raft log takes a different code path, which tests/local/crashes/every_step.rs covers.
            let member =
                MemberClient::new(Endpoint::at(&up.status().members[0].client_url), Http::new(), None);
            let runtime = quorate_test::in_process::runtime();
            (0..4).for_each(|_| runtime.block_on(member.advance_log()).unwrap());
        }
        let log_offset = up.log().len();
        let outcome = change(&up, &description, 3, &spec(3, &versions[to], ""));
        let status = up.status();
        assert_eq!(status.version.as_ref(), Some(&versions[to]));
        assert!(status.is("SpecApplied"), "{:?}", status.conditions);
        let minor = binaries[to].version.minor();
        let snapshot = up.dir().join(format!("snapshots/before-{minor}.db"));
        let retained = SnapshotStatus::read(&binaries[from], &snapshot);
        assert!(
            retained.revision > written && retained.total_key > written,
            "the snapshot contains all {written} puts from before the change: {retained:?}"
        );
        written += outcome.acknowledged();
        // A downgrade uses etcd's downgrade API, which converts the data before the first member stops.
        let log = up.log().split_off(log_offset);
        let steps = |kind: &str| log.matches(&format!("step=\"{kind}\"")).count();
        let (enabled, cancelled) = (steps("EnableDowngrade"), steps("CancelDowngrade"));
        match (from, to) {
            (0, 1) => assert_eq!((enabled, cancelled), (0, 0), "{description}"),
            (1, 2) => assert!(enabled == 0 && steps("AdvanceLog") > 0, "{description}"),
            // The step is idempotent and may be repeated.
            _ => assert!(enabled > 0 && cancelled == 0, "{description}: {enabled} {cancelled}"),
        }
    }
}

/// The output of `etcdutl snapshot status`.
#[derive(Debug, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotStatus {
    revision: usize,
    total_key: usize,
}

impl SnapshotStatus {
    fn read(binary: &Binary, snapshot: &Path) -> Self {
        let output = Command::new(binary.path.with_file_name("etcdutl"))
            .args(["snapshot", "status", "--write-out=json"])
            .arg(snapshot)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    }
}

/// Creates an etcd binary that reports `version` and passes its trial, but crashes on a member's data.
fn broken(dir: &tempfile::TempDir, version: &str) -> Binary {
    let trial =
        format!("case $* in *--name=trial*) exec {} \"$@\" ;; esac", binary(Minor::V3_6).path.display());
    fake_etcd(dir, version, &format!("{trial}\necho 'panic: not today' >&2\nexit 1"))
}

#[tag(gate)]
#[test]
fn a_binary_that_crashes_affects_one_member_which_returns_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let up = start(&[binary(Minor::V3_6), broken(&dir, "3.6.99"), broken(&dir, "3.7.99")], 3);

    for bad in &up.others {
        stops_at_one_member(&up, bad);
    }
}

fn stops_at_one_member(up: &Up, bad: &Binary) {
    let load = Load::start(&up.dir(), RATE);
    let watch = Watch::begin(up);
    up.write_manifest(&spec(3, &bad.version.to_string(), ""));
    let elapsed = up.wait("the upgrade to stop", CHANGE_TIMEOUT, |status| {
        let stopped = status.condition("Progressing");
        stopped.is_some_and(|condition| {
            condition.reason == "RolloutStopped" && condition.message.contains("panic: not today")
        })
    });

    up.wait("the member to return to the previous version", CHANGE_TIMEOUT, |status| {
        let applied = status.condition("SpecApplied").unwrap();
        status.ready_members == 3
            && status.updated_members == 0
            && applied.message.contains("panic: not today")
    });

    up.write_manifest(&spec(3, &up.binary.version.to_string(), ""));
    let recovered = up.wait("the cluster to recover", CHANGE_TIMEOUT, |status| {
        status.is("Ready") && status.is("SpecApplied")
    });
    let lowest = watch.lowest();
    let outcome = load.finish();
    println!(
        "{}: stopped after {elapsed:.1?}, recovered {recovered:.1?} after the rollback; {outcome}",
        bad.version
    );
    assert_eq!(outcome.lost, 0);
    assert!(lowest.by_status >= 2 && lowest.by_readyz >= 2, "{lowest}");
}

#[tag(soak)]
#[test]
fn a_member_that_hangs_is_updated_first_and_quorum_is_kept() {
    let etcd = binary(Minor::V3_6);
    let version = etcd.version.to_string();
    let up = start(&[etcd], 5);
    let hung = up.follower();
    up.signal_member(&hung, Signal::STOP);
    up.wait("the member to become unready", CHANGE_TIMEOUT, |status| status.ready_members == 4);
    let pid = up.member_pid(&hung);
    let watch = Watch::begin(&up);
    let next_generation = generation(&up) + 1;
    up.write_manifest(&spec(5, &version, "snapshotCount: 5000"));
    let first =
        up.wait("the first member to be updated", CHANGE_TIMEOUT, |status| status.updated_members == 1);
    assert_ne!(up.member_pid(&hung), pid, "the frozen member was updated first");
    let elapsed = up.wait("the rolling update", CHANGE_TIMEOUT, applied(next_generation, 5));
    let lowest = watch.lowest();
    println!(
        "one of five members frozen: first updated after {first:.1?}, all after {elapsed:.1?}; {lowest}"
    );
    assert!(lowest.by_status >= 3 && lowest.by_readyz >= 3, "{lowest}");
}

#[tag(soak)]
#[test]
fn a_spec_that_changes_during_an_update_converges_to_the_last_edit() {
    let binaries = [binary(Minor::V3_5), binary(Minor::V3_6)];
    let [old, new] = binaries.each_ref().map(|binary| binary.version.to_string());
    let up = start(&binaries, 3);
    let load = Load::start(&up.dir(), RATE);
    let watch = Watch::begin(&up);
    let edits = [
        spec(3, &new, ""),
        spec(3, &old, "snapshotCount: 5000"),
        spec(3, &new, "snapshotCount: 5000"),
        spec(3, &old, ""),
        spec(3, &new, "snapshotCount: 7000"),
    ];
    for (number, edit) in edits.iter().enumerate() {
        up.write_manifest(edit);
        let generation = 2 + i64::try_from(number).unwrap();
        // Make the next edit while only some of the members are updated.
        up.wait("a partial rolling update", CHANGE_TIMEOUT, |status| {
            status.observed_generation == Some(generation) && matches!(status.updated_members, 1 | 2)
        });
    }
    up.wait("the last edit to be applied", CHANGE_TIMEOUT, applied(6, 3));
    let lowest = watch.lowest();
    let outcome = load.finish();
    println!("five edits during a rolling update: {outcome}, {lowest}");
    assert_eq!((outcome.lost, has_flag(&up, "--snapshot-count=7000")), (0, 3));
    assert_eq!(up.status().version, Some(new));
    assert!(lowest.by_status >= 2 && lowest.by_readyz >= 2, "{lowest}");
}
