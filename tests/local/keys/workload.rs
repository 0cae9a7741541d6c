//! Checks `diff` and the partial restore against the recorded states of a seeded random workload.

use std::collections::BTreeSet;

use etcd_client::{DeleteOptions, Txn, TxnOp};
use jiff::Timestamp;
use quorate_keys::text::escaped;
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::wait_until,
    output::{assert_contains_all, assert_exit_code, undo},
    tag,
    up::Up,
};
use serde_json::{Value, json};

use super::{State, compact, put, recording, restore, revision, start, state, with_client};

/// Some of these are prefixes of others, and the last one has no keys.
const PREFIXES: [&str; 5] = ["/a/", "/a/b/", "/ab", "/c/", "/none/"];

/// Draws the keys and values of a workload.
struct Random(fastrand::Rng);

impl Random {
    fn new() -> Self {
        Self(fastrand::Rng::with_seed(quorate_test::seed()))
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0.usize(..bound)
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    fn key(&mut self) -> Vec<u8> {
        let bytes = b"abcdef/ \n\x00\x1b\\\xff";
        let (prefix, length) = (self.pick(&PREFIXES[..4]), self.below(4));
        prefix.bytes().chain((0..length).map(|_| self.pick(bytes))).collect()
    }

    /// Few distinct values, so that keys often get their old value back.
    fn value(&mut self) -> Vec<u8> {
        vec![self.pick(b"xy\x07\xfe"); self.pick(&[0, 1, 1, 2000])]
    }
}

/// Runs the workload, and returns each revision with the state that the operations should have produced.
fn run(up: &Up, random: &mut Random) -> Vec<(i64, State)> {
    let (mut model, mut recorded) = (State::new(), Vec::new());
    with_client(up, async |client| {
        for _ in 0..120 {
            let operations: Vec<_> = match random.below(10) {
                0 => {
                    let prefix = random.key();
                    model.retain(|key, _| !key.starts_with(&prefix));
                    vec![TxnOp::delete(prefix, Some(DeleteOptions::new().with_prefix()))]
                }
                _ => {
                    let keys: BTreeSet<_> = (0..=random.below(60)).map(|_| random.key()).collect();
                    let operation = |key: Vec<u8>| match random.below(4) {
                        0 => {
                            model.remove(&key);
                            TxnOp::delete(key, None)
                        }
                        _ => {
                            let value = random.value();
                            model.insert(key.clone(), value.clone());
                            TxnOp::put(key, value, None)
                        }
                    };
                    keys.into_iter().map(operation).collect()
                }
            };
            let response = client.txn(Txn::new().and_then(operations)).await.unwrap();
            recorded.push((response.header().unwrap().revision(), model.clone()));
        }
    });
    recorded
}

/// Asserts that `quorate diff` with these flags reports exactly the differences between two states. Returns its output.
fn check_diff(up: &Up, flags: &[&str], prefix: &str, (before, after): (&State, &State)) -> Value {
    let output = up.succeed(&[&["diff", "--prefix", prefix, "--values", "-o", "json"], flags].concat());
    let found: Value = serde_json::from_str(&output).unwrap();
    let keys: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    let differing = keys
        .into_iter()
        .filter(|key| key.starts_with(prefix.as_bytes()) && before.get(*key) != after.get(*key));
    let expected = differing.map(|key| {
        let [old, new] = [before, after].map(|state| state.get(key).map(|value| escaped(value)));
        let change = if old.is_none() {
            "created"
        } else {
            new.as_ref().map_or("deleted", |_| "changed")
        };
        json!([change, escaped(key), old, new])
    });
    let shown = |value: &Value| {
        json!([value["change"], value["key"], value["before"]["value"], value["after"]["value"]])
    };
    let changes: Vec<_> = found["changes"].as_array().unwrap().iter().map(shown).collect();
    assert!(changes == expected.collect::<Vec<_>>(), "{flags:?} {prefix}: {output}");
    found
}

/// Restores a prefix, checks all keys, and undoes the restore. Returns the output of the restore.
fn check_restore(up: &Up, prefix: &str, (revision, past): &(i64, State), delete_newer: bool) -> String {
    let before = state(up);
    let is_inside = |key: &[u8]| key.starts_with(prefix.as_bytes());
    let mut expected = before.clone();
    expected.retain(|key, _| !(delete_newer && is_inside(key)));
    expected.extend(past.clone().into_iter().filter(|(key, _)| is_inside(key)));
    let output = restore(up, prefix, *revision, if delete_newer { &["--delete-newer"] } else { &[] });
    assert!(state(up) == expected, "{output}");
    if expected != before {
        assert_exit_code(&undo(&output), 0);
        assert!(state(up) == before, "after the undo of {output}");
    }
    output
}

/// Makes random comparisons and restores. Returns the outputs of the restores.
fn check(up: &Up, recorded: &[(i64, State)], random: &mut Random, rounds: usize) -> String {
    let mut outputs = String::new();
    for round in 0..rounds {
        let (from, to) = (random.pick(recorded), random.pick(recorded));
        let prefixes: [&str; 2] = [(); 2].map(|()| PREFIXES[random.below(PREFIXES.len())]);
        let flags = ["--from", &from.0.to_string(), "--to", &to.0.to_string()];
        check_diff(up, &flags, if round == 0 { "" } else { prefixes[0] }, (&from.1, &to.1));
        check_diff(up, &flags[..2], prefixes[1], (&from.1, &state(up)));
        outputs += &check_restore(up, PREFIXES[round % PREFIXES.len()], &to, round % 2 == 0);
    }
    outputs
}

/// The cluster must have no keys.
pub fn the_history_matches_the_recorded_states(up: &Up) {
    let mut random = Random::new();
    let recorded = run(up, &mut random);
    assert_contains_all(
        &check(up, &recorded, &mut random, 10),
        &["in etcd's history", "create  ", "update  ", "delete  "],
    );
}

#[tag(soak, seeded)]
#[test]
fn backups_match_the_recorded_states_also_after_a_full_restore() {
    let store = tempfile::tempdir().unwrap();
    let mut random = Random::new();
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
