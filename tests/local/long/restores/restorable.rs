//! Further cases of [`crate::backup::restorable`].
//!
//! The store is healthy between two faults, because Quorate takes a new backup after two failed checks in a row.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{HANG_TIMEOUT, etcd::binary, output::assert_exit_code, tag, up::Up};

use crate::{
    backup::{
        continuous::{log, policy, recorded},
        put,
        restorable::restorable_until,
        serve, with,
    },
    bad_input::wait_for,
};

#[tag(gate)]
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

#[tag(gate)]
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
