//! The status shows what can be restored, and a restore never substitutes other data silently.

use std::{fs, path::Path, time::Duration};

use jiff::Timestamp;
use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    HANG_TIMEOUT, contents,
    etcd::{binary, wait_until},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};
use rustix::process::{Pid, Signal, kill_process};

use super::{
    continuous::{log, marks, policy, recorded, wait_recorded},
    manifests, put, restore, restored, serve, with, with_client,
};
use crate::bad_input::wait_for;

fn restorable_until(status: &ClusterStatus) -> Option<i64> {
    Some(status.backup.as_ref()?.restorable.as_ref()?.until_revision)
}

#[tag(gate)]
#[test]
fn the_change_log_is_complete_and_stands_in_for_a_damaged_backup() {
    let store = tempfile::tempdir().unwrap();
    let mut up = recorded(Minor::V3_6, store.path());
    the_change_log_is_flushed_before_a_pause_and_a_sleep(&up, store.path());
    up.wait_ready(3);

    up.succeed(&["backup"]);
    let revision = put(&up, "before the shutdown");
    let before = with_client(&up, contents::all);
    the_change_log_is_flushed_before_a_shutdown(&mut up, store.path(), revision);

    a_damaged_backup_is_skipped_only_if_the_change_log_covers_it(&up, store.path(), &before);
}

fn last_recorded(store: &Path) -> Option<i64> {
    log(store).iter().map(|segment| segment.last).max()
}

/// Leaves the cluster running and recording.
fn the_change_log_is_flushed_before_a_pause_and_a_sleep(up: &Up, store: &Path) {
    let reason = |value| {
        wait_for(up, "Recording", value, &[])
            .condition("Recording")
            .unwrap()
            .reason
            .clone()
    };

    let revision = put(up, "before the pause");
    with(up, &format!("{}, paused: true", policy(store)));
    assert_eq!((&*reason("False"), last_recorded(store)), ("SpecPaused", Some(revision)));
    with(up, &policy(store));
    reason("True");

    let revision = put(up, "before the sleep");
    with(up, &format!("{}, asleep: true", policy(store)));
    wait_for(up, "Recording", "False", &["the cluster is asleep"]);
    assert_eq!((&*reason("False"), last_recorded(store)), ("Asleep", Some(revision)));
    up.wait("the status has the range", HANG_TIMEOUT, |status| restorable_until(status) == Some(revision));
    assert_contains_all(&up.succeed(&["status"]), &["RESTORABLE FROM", &format!("1-{revision}")]);
    with(up, &policy(store));
    reason("True");
}

/// `revision` has just been written.
fn the_change_log_is_flushed_before_a_shutdown(up: &mut Up, store: &Path, revision: i64) {
    let time = Timestamp::now();
    let logged = up.log().len();
    up.succeed(&["down"]);

    assert_eq!(last_recorded(store), Some(revision));
    assert!(marks(store).iter().any(|mark| mark.revision == revision && mark.time > time));
    assert!(!up.log()[logged..].contains("WARN"), "{}", up.log());
    up.join();
}

/// The cluster is stopped, and only the change log has its last write. Deletes the change log.
fn a_damaged_backup_is_skipped_only_if_the_change_log_covers_it(
    up: &Up,
    store: &Path,
    before: &[contents::Key],
) {
    let url = store.to_str().unwrap();
    let (newest, _) = manifests(store).pop().unwrap();
    let bytes = fs::read(newest.snapshot()).unwrap();

    fs::write(newest.snapshot(), &bytes[..100]).unwrap();
    assert_contains_all(&up.succeed(&["backup", "list"]), &["DAMAGED"]);
    assert_contains_all(
        &assert_exit_code(&restore(up, url, &[]), 3),
        &["will be REPLACED", "because it is damaged"],
    );
    // This damage shows only once the snapshot has been downloaded.
    let mut flipped = bytes;
    flipped[5000] ^= 1;
    fs::write(newest.snapshot(), flipped).unwrap();
    let (found, output) = restored(up, url, "latest");
    assert_eq!(found, before);
    assert_contains_all(&output, &["because it is damaged", "plus the change log"]);

    fs::remove_dir_all(format!("{}/log", newest.timeline_dir())).unwrap();
    let new = Up::prepare(&up.binary, 3);
    assert_contains_all(
        &assert_exit_code(&restore(&new, url, &[]), 1),
        &["snapshot.db is damaged", "--nearest"],
    );
    assert_contains_all(&succeeds(&restore(&new, url, &["--nearest"])), &["nearest earlier point"]);
}

#[tag(soak)]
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

/// The store is healthy between two faults, because Quorate takes a new backup after two failed checks in a row.
#[tag(soak)]
#[test]
fn a_damaged_segment_shows_in_the_status() {
    let store = tempfile::tempdir().unwrap();
    let up = recorded(Minor::V3_6, store.path());
    let revision = put(&up, "key");
    // The recorder would write an empty segment again.
    with(&up, &policy(store.path()).replace(", continuous: true", ""));
    up.wait("the recorder has stopped", HANG_TIMEOUT, |status| status.condition("Recording").is_none());
    let segment = log(store.path()).remove(0).key();
    let intact = fs::read(&segment).unwrap();
    let repair = || {
        fs::write(&segment, &intact).unwrap();
        up.succeed(&["backup", "verify", "--latest"]);
        wait_for(&up, "BackedUp", "True", &[]);
    };
    fs::write(&segment, "").unwrap();
    let status = wait_for(&up, "BackedUp", "False", &["the change log lacks"]);
    assert_eq!(restorable_until(&status), Some(revision - 1));
    repair();

    fs::write(&segment, &intact[1..]).unwrap();
    assert_exit_code(&up.command(&["backup", "verify", "--latest"]), 1);
    assert_eq!(restorable_until(&wait_for(&up, "BackedUp", "False", &["found damage"])), None);
    repair();
}

/// The store is healthy between two faults, because Quorate takes a new backup after two failed checks in a row.
#[tag(soak)]
#[test]
fn a_backup_in_another_store_does_not_count() {
    let dir = tempfile::tempdir().unwrap();
    let [store, elsewhere, empty] = ["store", "elsewhere", "empty"].map(|name| dir.path().join(name));
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let use_store = |up: &Up, store| with(up, &policy(store).replace(", continuous: true", ""));
    use_store(&up, &store);
    serve(&mut up);
    up.succeed(&["backup"]);
    wait_for(&up, "BackedUp", "True", &[]);
    use_store(&up, &empty);
    wait_for(&up, "BackedUp", "False", &["has no verified backup"]);
    use_store(&up, &store);
    wait_for(&up, "BackedUp", "True", &[]);

    fs::remove_dir_all(&store).unwrap();
    up.succeed(&["backup", "--store", elsewhere.to_str().unwrap()]);
    wait_for(&up, "BackedUp", "False", &["is missing from the backup store"]);
}

#[tag(soak)]
#[test]
fn a_store_that_loses_data_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let (up, url) = (recorded(Minor::V3_6, &store), store.display().to_string());
    wait_recorded(&store, put(&up, "first"));

    // The recorder fills a hole from etcd's history, and replaces a lost base backup.
    let hole = log(&store).remove(0);
    wait_recorded(&store, put(&up, "second"));
    fs::remove_file(format!("/{}", hole.key())).unwrap();
    wait_until("the hole is filled", || log(&store).iter().any(|segment| segment.first == hole.first));
    fs::rename(&store, dir.path().join("unmounted")).unwrap();
    put(&up, "third");
    wait_until("a new base backup is verified", || {
        store.exists()
            && manifests(&store)
                .first()
                .is_some_and(|(_, manifest)| manifest.verified.is_some())
    });
    assert_eq!(restored(&up, &url, "latest").0, with_client(&up, contents::all));

    // Without a recorder, the status reports the loss until the next backup.
    with(&up, &policy(&store).replace(", continuous: true", ""));
    up.wait("the recorder has stopped", HANG_TIMEOUT, |status| status.condition("Recording").is_none());
    fs::remove_dir_all(&store).unwrap();
    let status = wait_for(&up, "BackedUp", "False", &["is missing from the backup store"]);
    assert_eq!(restorable_until(&status), None);
    up.succeed(&["backup"]);
    wait_for(&up, "BackedUp", "True", &[]);
}

#[tag(soak)]
#[test]
fn a_time_at_which_the_recorder_was_suspended_is_refused() {
    let store = tempfile::tempdir().unwrap();
    let (up, url) = (recorded(Minor::V3_6, store.path()), store.path().display().to_string());
    let signal = |signal| kill_process(Pid::from_raw(up.pid().cast_signed()).unwrap(), signal).unwrap();
    signal(Signal::STOP);
    let revisions = [put(&up, "first"), put(&up, "second")];
    let time = Timestamp::now().to_string();
    std::thread::sleep(Duration::from_secs(4));
    signal(Signal::CONT);
    wait_recorded(store.path(), revisions[1]);
    let output = assert_exit_code(&restore(&up, &url, &["--yes", "--at", &time]), 3);
    assert_contains_all(
        &output,
        &["was down or delayed", &format!("revisions {} to {}", revisions[0], revisions[1])],
    );
}

#[tag(soak)]
#[test]
fn recover_advises_a_restore_when_the_change_log_is_ahead_of_the_survivor() {
    let store = tempfile::tempdir().unwrap();
    let mut up = recorded(Minor::V3_6, store.path());
    let (survivor, names) = (up.status().members.pop().unwrap().name, up.names());
    assert_eq!(up.interrupt(), Some(0));
    let (data, old) = (up.member_dir(&survivor).join("data"), store.path().join("old"));
    assert!(
        std::process::Command::new("cp")
            .arg("-a")
            .args([&data, &old])
            .status()
            .unwrap()
            .success()
    );
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    let last = (0..5).map(|number| put(&up, &format!("key-{number}"))).max().unwrap();
    assert_eq!(up.interrupt(), Some(0));
    names.iter().for_each(|name| up.delete_data(name));
    let _ = fs::remove_dir_all(&data);
    fs::rename(&old, &data).unwrap();
    let recover = ["recover", "--yes", "--etcd", up.binary.path.to_str().unwrap()];
    let advice = format!("--member {survivor}");
    assert_contains_all(&assert_exit_code(&up.command(&recover), 3), &["5 revisions AHEAD", &advice]);

    let output = up.command(&[&recover[..], &["--member", &survivor]].concat());
    assert_contains_all(
        &assert_exit_code(&output, 0),
        &[&format!("up to revision {last}"), "5 revisions AHEAD", "you will LOSE"],
    );
}
