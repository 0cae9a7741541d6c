//! `BackedUp` is True only while a restore after a total loss would return the cluster's data.

use std::path::Path;

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS, contents,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use super::{
    continuous::{policy, recorded, wait_recorded},
    put, restore, restored, serve,
    timelines::id,
    with, with_client,
};
use crate::bad_input::wait_for;

/// Starts an empty cluster with a history beside that of a lost one.
fn recreated(store: &Path) -> Up {
    let mut up = recorded(Minor::V3_6, store);
    put(&up, "trial");
    up.succeed(&["down", "--wipe", "--yes"]);
    up.join();
    serve(&mut up);
    wait_for(&up, "BackedUp", "False", &["a restore needs a choice", "quorate backup choose", &id(&up)]);
    up
}

/// Loses the cluster, and expects its data from a restore that names no timeline.
fn assert_restored_after_a_loss(up: &Up, store: &Path) {
    let before = with_client(up, contents::all);
    up.succeed(&["down", "--wipe", "--yes"]);
    assert_eq!(restored(up, store.to_str().unwrap(), "latest").0, before);
}

#[tag(gate, slow)]
#[test]
fn a_downgrade_is_followed_by_a_backup() {
    let (store, older) = (tempfile::tempdir().unwrap(), binary(Minor::V3_5));
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.others.push(older.clone());
    with(&up, &policy(store.path()));
    serve(&mut up);
    wait_for(&up, "BackedUp", "True", &[]);
    put(&up, "key");

    up.binary = older;
    with(&up, &policy(store.path()));
    wait_for(&up, "BackedUp", "False", &["was taken with etcd 3.6", "cannot read"]);
    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "verify", "--latest"]), 3),
        &["cannot read its data"],
    );
    up.wait("a new backup is taken", SECONDS(400), |status| status.is("BackedUp"));
    for command in [&["restore", "--yes", "--at"][..], &["diff", "--from"]] {
        let earlier = up.command(&[command, &["1", "--prefix", "key", "--timeline", &id(&up)]].concat());
        assert_contains_all(&assert_exit_code(&earlier, 3), &["cannot read its data"]);
    }
    assert_restored_after_a_loss(&up, store.path());
}

#[tag(soak)]
#[test]
fn a_choice_needs_no_restore_and_holds_against_a_copy_that_keeps_writing() {
    let store = tempfile::tempdir().unwrap();
    let (up, url) = (recreated(store.path()), store.path().to_str().unwrap());
    let (own, mut copy) = (id(&up), Up::prepare(&up.binary, 3));
    with(&copy, &policy(store.path()));
    succeeds(&restore(&copy, url, &["--timeline", &own]));
    serve(&mut copy);
    wait_for(&copy, "Recording", "True", &[]);

    assert_exit_code(&up.command(&["backup", "choose", "--timeline", "abc"]), 4);
    assert_contains_all(
        &copy.succeed(&["backup", "choose"]),
        &[&format!("timeline {own} (no parent) now counts")],
    );
    assert_contains_all(&up.succeed(&["backup", "choose"]), &[&id(&copy), &format!("uses timeline {own}")]);
    wait_recorded(&store.path().join("_/demo").join(id(&copy)), put(&copy, "copy"));
    succeeds(&restore(&copy, url, &["--yes", "--timeline", &id(&copy)]));
    copy.succeed(&["backup"]);
    wait_for(&up, "BackedUp", "True", &[&own]);
    assert_eq!(id(&up), own);
    put(&up, "order");
    assert_restored_after_a_loss(&up, store.path());
}

#[tag(soak)]
#[test]
fn a_restore_of_the_own_timeline_with_supersede_is_a_choice() {
    let store = tempfile::tempdir().unwrap();
    let up = recreated(store.path());
    wait_recorded(&store.path().join("_/demo").join(id(&up)), put(&up, "order"));
    succeeds(&restore(
        &up,
        store.path().to_str().unwrap(),
        &["--yes", "--timeline", &id(&up), "--supersede"],
    ));
    wait_for(&up, "BackedUp", "True", &[&id(&up)]);
    assert_restored_after_a_loss(&up, store.path());
}

#[tag(soak)]
#[test]
fn a_second_try_in_a_drill_is_a_drill() {
    let store = tempfile::tempdir().unwrap();
    let (up, url) = (recorded(Minor::V3_6, store.path()), store.path().to_str().unwrap());
    let mut drill = Up::prepare(&up.binary, 3);
    with(&drill, &policy(store.path()));
    succeeds(&restore(&drill, url, &["--drill"]));
    serve(&mut drill);
    drill.succeed(&["backup"]);
    succeeds(&restore(&drill, url, &["--yes", "--timeline", &id(&up)]));
    drill.succeed(&["backup"]);
    wait_for(&drill, "BackedUp", "True", &[&id(&drill)]);
    assert_contains_all(&assert_exit_code(&drill.command(&["backup", "choose"]), 3), &["is a drill"]);
    put(&up, "order");
    assert_restored_after_a_loss(&up, store.path());
}
