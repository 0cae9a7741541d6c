//! Further cases of [`crate::keys::workload`].

use jiff::Timestamp;
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::wait_until,
    output::{assert_contains_all, assert_exit_code, undo},
    tag,
};

use crate::keys::{
    compact, put, recording, restore, revision, start, state,
    workload::{Random, check, check_diff, check_restore, run},
};

#[tag(gate, object_store)]
#[test]
fn backups_match_the_recorded_states_also_after_a_full_restore() {
    let (store, mut random) = (tempfile::tempdir().unwrap(), Random(fastrand::Rng::with_seed(38)));
    let up = start(Minor::V3_6, &format!("tls: {{}}, auth: {{mode: Enabled}}, {}", recording(store.path())));
    let recorded = run(&up, &mut random);
    let (last, last_state) = recorded.last().unwrap();

    // The change log resolves a time, and the keys then come from etcd's history.
    let time = Timestamp::now().to_string();
    let by_time = || up.command(&["diff", "--from", &time]);
    // The recorder dates a change when it receives it, so the last ones may be later than `time`.
    wait_until("the time is recorded", || by_time().status.success());
    let found = String::from_utf8(by_time().stdout).unwrap();
    let at = recorded
        .iter()
        .find(|(revision, _)| found.contains(&format!("from      revision {revision} in")));
    let (_, then) = at.expect(&found);
    let found = check_diff(&up, &["--from", &time], "", (then, last_state));
    assert_eq!(found["from"]["source"], "etcd's history");

    put(&up, [("/c/later", "")]);
    compact(&up);
    wait_until("the workload is recorded", || {
        up.command(&["diff", "--from", &last.to_string()]).status.success()
    });
    check_diff(&up, &["--from", &time], "", (then, &state(&up)));
    assert_contains_all(&check(&up, &recorded, &mut random, 2), &["plus the change log"]);

    // After a full restore, old revisions belong to the previous timeline.
    let output = restore(&up, "/c/", *last, &["--delete-newer"]);
    let (first, first_state) = &recorded[0];
    let (old_id, etcd) = (up.status().cluster_id.unwrap(), up.binary.path.to_str().unwrap());
    up.succeed(&["restore", "--at", &first.to_string(), "--etcd", etcd, "--yes"]);
    up.wait_ready(3);
    assert!(revision(&up) > *last && state(&up) == *first_state);
    assert_contains_all(
        &assert_exit_code(&undo(&output), 3),
        &["its data has been replaced", &format!("--timeline {old_id}")],
    );
    assert_contains_all(&check_restore(&up, "/a/", recorded.last().unwrap(), true), &[&old_id]);
    check_diff(&up, &["--from", &last.to_string(), "--timeline", &old_id], "", (last_state, first_state));
}
