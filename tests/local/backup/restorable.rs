//! The status shows what can be restored, and a restore never substitutes other data silently.

use std::fs;

use jiff::Timestamp;
use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    HANG_TIMEOUT, contents,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code, succeeds},
    up::Up,
};

use super::{
    continuous::{log, marks, policy, recorded},
    manifests, put, restore, restored, with, with_client,
};
use crate::bad_input::wait_for;

pub fn restorable_until(status: &ClusterStatus) -> Option<i64> {
    Some(status.backup.as_ref()?.restorable.as_ref()?.until_revision)
}

#[test]
fn the_change_log_is_flushed_before_the_members_stop() {
    let store = tempfile::tempdir().unwrap();
    let up = recorded(Minor::V3_6, store.path());
    let recorded = || log(store.path()).iter().map(|segment| segment.last).max();
    let reason = |value| {
        wait_for(&up, "Recording", value, &[])
            .condition("Recording")
            .unwrap()
            .reason
            .clone()
    };

    let revision = put(&up, "before the pause");
    with(&up, &format!("{}, paused: true", policy(store.path())));
    assert_eq!((&*reason("False"), recorded()), ("SpecPaused", Some(revision)));
    with(&up, &policy(store.path()));
    reason("True");

    let revision = put(&up, "before the sleep");
    with(&up, &format!("{}, asleep: true", policy(store.path())));
    wait_for(&up, "Recording", "False", &["the cluster is asleep"]);
    assert_eq!((&*reason("False"), recorded()), ("Asleep", Some(revision)));
    up.wait("the status has the range", HANG_TIMEOUT, |status| restorable_until(status) == Some(revision));
    assert_contains_all(&up.succeed(&["status"]), &["RESTORABLE FROM", &format!("1-{revision}")]);
    with(&up, &policy(store.path()));
    reason("True");

    let revision = put(&up, "before the shutdown");
    let (time, logged) = (Timestamp::now(), up.log().len());
    up.succeed(&["down"]);
    assert_eq!(recorded(), Some(revision));
    assert!(
        marks(store.path())
            .iter()
            .any(|mark| mark.revision == revision && mark.time > time)
    );
    assert!(!up.log()[logged..].contains("WARN"), "{}", up.log());
}

#[test]
fn a_damaged_backup_is_skipped_only_if_the_change_log_covers_it() {
    let store = tempfile::tempdir().unwrap();
    let (mut up, url) = (recorded(Minor::V3_6, store.path()), store.path().display().to_string());
    put(&up, "first");
    up.succeed(&["backup"]);
    put(&up, "second");
    let before = with_client(&up, contents::all);
    assert_eq!(up.interrupt(), Some(0));
    let (newest, _) = manifests(store.path()).pop().unwrap();
    let bytes = fs::read(newest.snapshot()).unwrap();

    fs::write(newest.snapshot(), &bytes[..100]).unwrap();
    assert_contains_all(&up.succeed(&["backup", "list"]), &["DAMAGED"]);
    assert_contains_all(
        &assert_exit_code(&restore(&up, &url, &[]), 3),
        &["will be REPLACED", "because it is damaged"],
    );
    // This damage shows only once the snapshot has been downloaded.
    let mut flipped = bytes;
    flipped[5000] ^= 1;
    fs::write(newest.snapshot(), flipped).unwrap();
    let (found, output) = restored(&up, &url, "latest");
    assert_eq!(found, before);
    assert_contains_all(&output, &["because it is damaged", "plus the change log"]);

    fs::remove_dir_all(format!("{}/log", newest.timeline_dir())).unwrap();
    let new = Up::prepare(&up.binary, 3);
    assert_contains_all(
        &assert_exit_code(&restore(&new, &url, &[]), 1),
        &["snapshot.db is damaged", "--nearest"],
    );
    assert_contains_all(&succeeds(&restore(&new, &url, &["--nearest"])), &["nearest earlier point"]);
}

#[test]
fn a_point_between_backups_and_a_later_etcd_version_are_refused() {
    let up = Up::start(&binary(Minor::V3_7), 3);
    up.wait_ready(3);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().to_str().unwrap();
    let back_up = || up.succeed(&["backup", "--to", url, "--skip-verification"]);
    let prompt = |flags: &[&str]| assert_exit_code(&restore(&up, url, flags), 3);
    put(&up, "first");
    back_up();
    let idle = Timestamp::now().to_string();
    back_up();
    let (between, busy) = (put(&up, "second").to_string(), Timestamp::now().to_string());
    put(&up, "third");
    back_up();
    assert_contains_all(
        &prompt(&["--at", &idle]),
        &["will be REPLACED", "the store has a newer backup, of revision 4"],
    );
    for at in [&between, &busy] {
        assert_contains_all(
            &prompt(&["--at", at]),
            &["is in a gap", "to restore revision 2 of", "--nearest"],
        );
        assert_contains_all(
            &prompt(&["--at", at, "--nearest"]),
            &["will be REPLACED", "nearest earlier point"],
        );
    }
    // A Unix time is no revision, and the present is later than the last backup.
    for at in ["1798270395", "-1ms"] {
        assert_contains_all(
            &prompt(&["--at", at]),
            &["cannot be reached: nothing was recorded after revision 4"],
        );
    }
    assert_contains_all(&up.succeed(&["backup", "list", "--from", url]), &["restorable", "gap", "no parent"]);

    let older = Up::prepare(&binary(Minor::V3_5), 3);
    assert_contains_all(
        &assert_exit_code(&restore(&older, url, &[]), 3),
        &[&format!("set spec.version to {}", up.binary.version)],
    );
}
