//! Plays an administrator against real etcd in local mode, through the command line, and compares each result with a
//! model of what the administrator meant.
//!
//! A model holds every state that the cluster had, and knows which states were backed up or recorded. After each action, the test checks that:
//!
//! * The cluster becomes `Ready`, and every member has the model's data.
//! * A restore returned the model's data, or was refused because the model finds the state unreachable or the store ambiguous. In an
//!   ambiguous store, `--timeline` must then work. A time may always be refused, because the recorder can be delayed, but the revision must then work.
//! * A long-running client and a new client of each user can read and write with the published credentials, within 45 seconds.
//!   Only a disk rollback restarts the long-running clients.
//! * While `BackedUp` is True, a restore into a new directory succeeds without `--timeline`, and returns data that is at least as new as the
//!   last stored state. The status asks for a choice only if the model has an undeclared history.
//! * While `BackedUp` is True, that restore has the current users if there is a change log, and the current CA if it has any.
//! * A second cluster of the same name that restores production's data adds nothing to production's store.
//! * An optional restore from a failing store returns the data or fails, and never starts an empty cluster.
//! * After a damaged object or a downgrade, Quorate takes a new backup by itself. A full store takes a backup once older ones have
//!   expired, and a clock jump lets none expire.
//!
//! The test needs libfaketime for clock jumps, and permission to mount a tmpfs for the full store.
//! `QUORATE_TEST_FILTER='test(administrator::)' scripts/test all machine` plays the fixed sequences, three fixed seeds
//! and a new one. `cargo test --workspace --features long --test local selected_seeds -- --nocapture` takes these
//! variables:
//!
//! | Variable | Meaning | Default |
//! | --- | --- | --- |
//! | `QUORATE_ADMIN_SEED` | The first seed | random |
//! | `QUORATE_ADMIN_SEEDS` | The number of seeds | 1 |
//! | `QUORATE_ADMIN_MINUTES` | Starts further seeds until this time has passed | 0 |
//! | `QUORATE_ADMIN_LENGTH` | The number of actions for a seed, not counting the setup and the writes | 12 |
//! | `QUORATE_ADMIN_ACTIONS` | A sequence in JSON to play instead of a seed | |
//! | `QUORATE_ADMIN_SHRINK_MINUTES` | How long to look for a shorter sequence after a failure | 8 |
//! | `QUORATE_ADMIN_PROGRAM` | Another binary, such as one from `scripts/build/earlier-release` | Cargo's build |
//!
//! Several runs can share a machine. `TMPDIR=/dev/shm GOMAXPROCS=1 QUORATE_TEST_TIMERS=short` makes them faster.
//!
//! After a failure, the test leaves out actions while the same check fails, and prints the shortest sequence. A seed
//! determines the actions but not the timing, so races need several runs. Keep each fixed case as a test in
//! `tests/local/backups/`.

mod actions;
mod bad_days;
mod checks;
mod clients;
mod failure;
mod model;
mod play;
mod restores;
mod rng;
mod shrink;
mod site;

use std::{
    env,
    time::{Duration, Instant},
};

use quorate_test::tag;
use serde_json::json;

use self::{
    actions::{Action, Edit, Tls},
    shrink,
};

/// Returns the value of `QUORATE_ADMIN_{name}`, which is in JSON.
fn setting<T: serde::de::DeserializeOwned>(name: &str) -> Option<T> {
    let text = env::var(format!("QUORATE_ADMIN_{name}")).ok()?;
    Some(serde_json::from_str(&text).unwrap_or_else(|error| panic!("QUORATE_ADMIN_{name}: {error}")))
}

/// Plays a sequence, and returns whether it passed. Prints a failure, and the shortest sequence that fails alike.
fn passes(name: &str, actions: &[Action]) -> bool {
    println!("{name}: {}", json!(actions));
    let start = Instant::now();
    let Err((played, failure)) = play::run(actions) else {
        println!("{name} passed after {} s", start.elapsed().as_secs());
        return true;
    };
    println!("{name} failed after {} s: {failure}", start.elapsed().as_secs());
    let deadline = Instant::now() + Duration::from_mins(setting("SHRINK_MINUTES").unwrap_or(8));
    let shortest = shrink::shrink(actions[..played].to_vec(), |candidate| {
        if Instant::now() >= deadline {
            return None;
        }
        println!("{name}: trying {}", json!(candidate));
        play::run(candidate)
            .err()
            .filter(|(_, other)| other.kind == failure.kind)
            .map(|(played, _)| played)
    });
    println!("{name}: shortest sequence for {:?}: QUORATE_ADMIN_ACTIONS='{}'", failure.kind, json!(shortest));
    false
}

fn seed_passes(seed: u64) -> bool {
    passes(&format!("seed {seed}"), &actions::draw(seed, setting("LENGTH").unwrap_or(12)))
}

/// Plays what the environment selects, or else a new seed.
#[tag(gate, root)]
#[test]
fn selected_seeds() {
    if let Some(actions) = setting::<Vec<Action>>("ACTIONS") {
        return assert!(passes("the given sequence", &actions));
    }
    let deadline = Instant::now() + Duration::from_mins(setting("MINUTES").unwrap_or(0));
    let first = setting("SEED").unwrap_or_else(|| fastrand::u64(..1_000_000));
    let count = setting("SEEDS").unwrap_or(1);
    let seeds = (first..).take_while(|seed| seed - first < count || Instant::now() < deadline);
    let failed: Vec<_> = seeds.filter(|seed| !seed_passes(*seed)).collect();
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}

#[tag(soak, root)]
#[test]
fn seed_2() {
    assert!(seed_passes(2));
}

#[tag(soak, root)]
#[test]
fn seed_9() {
    assert!(seed_passes(9));
}

#[tag(soak, root)]
#[test]
fn seed_11() {
    assert!(seed_passes(11));
}

/// Plays actions after a first backup.
fn play_after_backup(edits: &[Edit], actions: &[Action]) {
    let mut all = Vec::from_iter(edits.iter().copied().map(Action::Set));
    all.extend([Action::Write(5), Action::Backup]);
    all.extend(actions);
    assert!(passes("the sequence", &all));
}

#[tag(soak, root)]
#[test]
fn a_staging_cluster_of_the_same_name() {
    play_after_backup(&[], &[Action::RefreshStaging]);
}

#[tag(soak, root)]
#[test]
fn a_store_whose_requests_fail() {
    play_after_backup(&[], &[Action::BootstrapFromFailingStore]);
}

#[tag(soak, root)]
#[test]
fn a_corrupt_member() {
    // After an upgrade, a new member gets a snapshot instead of the raft log.
    play_after_backup(&[Edit::ChangeLog(true), Edit::Upgrade], &[Action::Corrupt]);
}

#[tag(soak, root)]
#[test]
fn changes_of_users_and_cas() {
    let edits = [Edit::ChangeLog(true), Edit::Auth(true), Edit::Tls(Tls::Mutual), Edit::Encryption(Some(0))];
    play_after_backup(
        &edits,
        &[Action::Set(Edit::SecondUser(true)), Action::Backup, Action::RotateCertificates],
    );
}
