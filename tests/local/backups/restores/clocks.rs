//! A clock that jumps leads neither to other data, nor to a missed backup, nor to an early deletion.

use std::{fs, path::Path, thread::sleep};

use jiff::Timestamp;
use quorate_plan::version::Minor;
use quorate_test::{
    MILLIS,
    clock::Clock,
    contents,
    etcd::{binary, wait_until},
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};

use crate::{
    backups::{
        continuous::{marks, policy, wait_recorded},
        listed, manifests, put, restore, restored, serve,
        timelines::write,
        with, with_client,
    },
    bad_input::wait_for,
};

const DAY: i64 = 86_400;

fn skewed(store: &Path, schedule: &str) -> (Up, Clock) {
    let (mut up, clock) = (Up::prepare(&binary(Minor::V3_6), 3), Clock::find());
    up.environment = clock.environment();
    with(&up, &policy(store).replace("0 0 29 2 *", &format!("'{schedule}', keep: 1h")));
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    (up, clock)
}

/// Returns a time that the change log shows to be after the last write and before the next one.
fn settled_time(store: &Path, revision: i64) -> String {
    wait_recorded(store, revision);
    let time = Timestamp::now();
    wait_until("a later mark is stored", || {
        marks(store).iter().any(|mark| mark.revision == revision && mark.time > time)
    });
    time.to_string()
}

#[tag(soak)]
#[test]
fn a_clock_that_was_a_day_ahead_changes_neither_a_restore_nor_the_schedule() {
    let store = tempfile::tempdir().unwrap();
    let ((up, clock), url) = (skewed(store.path(), "* * * * *"), store.path().to_str().unwrap());
    let (first, _) = manifests(store.path()).remove(0);
    let verified = || listed(&up, url, "state").iter().filter(|state| *state == "verified").count();
    let is_newest_verified = || listed(&up, url, "state").pop().is_some_and(|state| state == "verified");

    clock.set(DAY);
    let misdated = put(&up, "during the jump");
    sleep(MILLIS(100));
    let during = Timestamp::now().to_string();
    wait_recorded(store.path(), misdated);
    wait_until("the jump makes a backup due", || {
        let is_ahead =
            |time: &serde_json::Value| time.as_str().unwrap() > format!("{:.3}", Timestamp::now()).as_str();
        listed(&up, url, "time").iter().any(is_ahead) && is_newest_verified()
    });
    clock.set(0);

    let (last, count) = (write(&up, "order-", 20), verified());
    let (orders, time) = (with_client(&up, contents::all), settled_time(store.path(), last));
    wait_recorded(store.path(), put(&up, "mistake"));
    assert_eq!(restored(&up, url, &time).0, orders);
    let plan = up.succeed(&["restore", "--prefix", "order-", "--at", &time, "--delete-newer", "--dry-run"]);
    assert_contains_all(&plan, &["0 to delete"]);
    assert_contains_all(
        &assert_exit_code(&restore(&up, url, &["--yes", "--at", &during]), 3),
        &["are out of order", &format!("revisions {misdated} to "), "--nearest"],
    );

    wait_until("the schedule continues", || verified() > count);
    up.wait("the status has the newest backup", quorate_test::HANG_TIMEOUT, |status| {
        status.is("BackedUp") && status.backup.as_ref().is_some_and(|backup| backup.revision >= last)
    });
    assert!(fs::exists(first.manifest()).unwrap(), "the first backup is not an hour old");
}

#[tag(soak)]
#[test]
fn a_clock_that_was_a_day_behind_returns_no_later_data_and_expires_nothing() {
    let store = tempfile::tempdir().unwrap();
    let ((up, clock), url) = (skewed(store.path(), "0 0 29 2 *"), store.path().to_str().unwrap());
    let good = put(&up, "good");
    let (before, time) = (with_client(&up, contents::all), settled_time(store.path(), good));

    clock.set(-DAY);
    wait_recorded(store.path(), put(&up, "mistake"));
    up.succeed(&["backup"]);
    clock.set(0);
    for key in ["later", "still later"] {
        put(&up, key);
        assert_contains_all(&up.succeed(&["backup", "--keep", "1h"]), &["retention 0 older"]);
    }

    let mut new = Up::prepare(&up.binary, 3);
    assert_contains_all(
        &assert_exit_code(&restore(&new, url, &["--at", &time]), 3),
        &["are out of order", &format!("to restore revision {good} of")],
    );
    assert_exit_code(&restore(&new, url, &["--at", &time, "--nearest"]), 0);
    serve(&mut new);
    assert_eq!(with_client(&new, contents::all), before);
}
