//! Further cases of [`crate::backup::restorable`].

use std::{fs, time::Duration};

use jiff::Timestamp;
use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT, contents,
    etcd::wait_until,
    output::{assert_contains_all, assert_exit_code},
    tag,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    backup::{
        continuous::{log, policy, recorded, wait_recorded},
        manifests, put,
        restorable::restorable_until,
        restore, restored, serve, with, with_client,
    },
    bad_input::wait_for,
};

#[tag(gate, object_store)]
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

#[tag(gate, object_store)]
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

#[tag(gate, object_store)]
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
    let output = up.command(&["recover", "--yes", "--etcd", up.binary.path.to_str().unwrap()]);
    assert_contains_all(
        &assert_exit_code(&output, 0),
        &[&format!("up to revision {last}"), "5 revisions AHEAD", "you will LOSE"],
    );
}
