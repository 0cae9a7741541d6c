//! Further cases of [`crate::rolling`].

use std::{path::Path, process::Command};

use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Binary, binary},
    load::{Load, RATE},
    readiness::Watch,
    tag,
};
use rustix::process::Signal;

use crate::rolling::{CHANGE_TIMEOUT, applied, change, fake_etcd, generation, has_flag, spec, start};

#[tag(gate)]
#[test]
fn from_3_5_to_3_7_and_back_under_load() {
    let binaries = [Minor::V3_5, Minor::V3_6, Minor::V3_7].map(binary);
    let versions = binaries.each_ref().map(|binary| binary.version.to_string());
    let up = start(&binaries, 3);
    let mut written = 0;
    for (from, to) in [(0, 1), (1, 2), (2, 1), (1, 0)] {
        let description = format!("{} → {}", versions[from], versions[to]);
        if to == 2 {
            // A short raft log takes a different code path, which tests/local/long/crashes/crash.rs covers.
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
    let bad = [broken(&dir, "3.6.99"), broken(&dir, "3.7.99")];
    std::thread::scope(|scope| {
        for bad in &bad {
            scope.spawn(|| stops_at_one_member(&binary(Minor::V3_6), bad));
        }
    });
}

fn stops_at_one_member(good: &Binary, bad: &Binary) {
    let up = start(&[good.clone(), bad.clone()], 3);
    let load = Load::start(&up.dir(), RATE);
    let watch = Watch::begin(&up);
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

    up.write_manifest(&spec(3, &good.version.to_string(), ""));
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

#[tag(gate)]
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

#[tag(gate)]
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
