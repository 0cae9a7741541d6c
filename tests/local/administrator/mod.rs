//! Plays an administrator against real etcd in local mode, through the command line, and compares each result with a
//! model of what the administrator meant.
//!
//! A model holds every state that the cluster had, and knows which states were backed up or recorded. After each action, the test checks that:
//!
//! * The cluster becomes `Ready`, and every member has the model's data.
//! * A restore returned the model's data, or was refused because the model finds the state unreachable or the store ambiguous. In an
//!   ambiguous store, `--timeline` must then work. A time may always be refused, because the recorder can be delayed, but the revision must then work.
//! * While one member is frozen, slow or dead, every revision stays restorable, and every time too unless the recorder has lost its
//!   source. The loss of all members loses no write while the recorder lives, and changes of users add at most one backup.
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
//! [`access`] plays sequences of its own against a second model, of who may reach which keys.
//!
//! Clock jumps need libfaketime, and the full store needs permission to mount a tmpfs.
//!
//! The gate plays short sequences and one fixed seed, and `make soak` plays new seeds. If a new seed fails, the test
//! leaves out actions while the same check fails, and prints the shortest sequence. A seed determines the actions but not
//! the timing, so races need several runs. Add that sequence to this file, or its case to `tests/local/backups/`.

mod access;
mod actions;
mod bad_days;
mod checks;
mod clients;
mod failure;
mod faults;
mod model;
mod play;
mod restores;
mod rng;
mod shrink;
mod site;

use std::time::{Duration, Instant};

use quorate_test::tag;

use self::{
    actions::{Action, Edit, Impairment, Target, Tls},
    failure::Kind,
};

/// How long to look for a shorter sequence after a new seed has failed.
const SHRINK_TIME: Duration = Duration::from_mins(8);

#[tag(soak, root, go_tools, seeded)]
#[test]
fn a_new_seed() {
    let seed = quorate_test::seed();
    let actions = actions::draw_with_faults(seed);
    let Err((played, failure)) = play::run(&actions) else {
        return;
    };

    // The search may be cut off, so print the failure first.
    println!("seed {seed} failed: {failure}");
    let shortest = shortest_sequence(&actions[..played], failure.kind);
    panic!("seed {seed} failed with {:?}; the shortest such sequence is {shortest:?}", failure.kind);
}

/// Leaves out actions while the sequence still has this kind of failure.
fn shortest_sequence(actions: &[Action], kind: Kind) -> Vec<Action> {
    let deadline = Instant::now() + SHRINK_TIME;
    shrink::shrink(actions.to_vec(), |candidate| {
        if Instant::now() >= deadline {
            return None;
        }

        println!("trying {candidate:?}");
        let (played, failure) = play::run(candidate).err()?;
        (failure.kind == kind).then_some(played)
    })
}

fn assert_passes(actions: &[Action]) {
    if let Err((played, failure)) = play::run(actions) {
        panic!("{:?} failed: {failure}", &actions[..played]);
    }
}

#[tag(soak, go_tools)]
#[test]
fn seed_2() {
    assert_passes(&actions::draw(2));
}

#[tag(soak, go_tools)]
#[test]
fn seed_9() {
    assert_passes(&actions::draw(9));
}

/// Has a disk rollback, a full store, a total loss and an undo.
#[tag(gate, root, go_tools, slow)]
#[test]
fn seed_11() {
    assert_passes(&actions::draw(11));
}

/// Creates a cluster with these edits, and plays the actions after a first backup.
fn play_after_backup(edits: &[Edit], actions: &[Action]) {
    let mut all = Vec::from_iter(edits.iter().copied().map(Action::Set));
    all.extend([Action::Write(5), Action::Backup]);
    all.extend(actions);
    assert_passes(&all);
}

#[tag(gate, go_tools)]
#[test]
fn a_staging_cluster_of_the_same_name() {
    play_after_backup(&[], &[Action::RefreshStaging]);
}

#[tag(gate, go_tools, slow)]
#[test]
fn a_store_whose_requests_fail() {
    play_after_backup(&[], &[Action::BootstrapFromFailingStore]);
}

/// The start of seed 100085. As in seed 96603, etcd is newer than 3.5, so a new member gets a snapshot instead of the
/// raft log.
#[tag(gate, go_tools)]
#[test]
fn a_corrupt_member() {
    let edits = [Edit::ChangeLog(true), Edit::Tls(Tls::ServerOnly), Edit::Encryption(Some(0)), Edit::Upgrade];
    play_after_backup(&edits, &[Action::CorruptAndReplaceFollower, Action::Corrupt]);
}

/// One of the followers is the recorder's witness. On an overloaded machine, the recorder itself would be late.
#[tag(gate, go_tools, slow, heavy)]
#[test]
fn a_frozen_follower_costs_no_moment_and_no_write() {
    let actions =
        [Action::Impair(1, Impairment::Freeze), Action::Impair(2, Impairment::Freeze), Action::LoseMembers];
    play_after_backup(&[Edit::ChangeLog(true)], &actions);
}

#[tag(soak, go_tools, slow, heavy)]
#[test]
fn slow_and_dead_members_cost_no_moment() {
    let actions = [
        Action::Impair(1, Impairment::Slow),
        Action::Impair(2, Impairment::Kill),
        Action::Impair(0, Impairment::Freeze),
    ];
    play_after_backup(&[Edit::ChangeLog(true), Edit::Tls(Tls::Mutual), Edit::Upgrade], &actions);
}

#[tag(soak, go_tools, slow)]
#[test]
fn changes_of_users_do_not_fill_the_store() {
    play_after_backup(&[Edit::ChangeLog(true), Edit::Auth(true)], &[Action::ChurnUsers]);
}

#[tag(gate, go_tools, slow)]
#[test]
fn changes_of_users_and_cas() {
    let edits = [Edit::ChangeLog(true), Edit::Auth(true), Edit::Tls(Tls::Mutual), Edit::Encryption(Some(0))];
    play_after_backup(
        &edits,
        &[Action::Set(Edit::SecondUser(true)), Action::Backup, Action::RotateCertificates],
    );
}

/// From seed 7006. The drill's revision bump must not count as writes, or password clients hang after the restore.
#[tag(gate, go_tools, slow)]
#[test]
fn a_restore_after_a_drill() {
    let actions = [
        Action::Drill { at: Target::Latest, marked: false },
        Action::Write(5),
        Action::Backup,
        Action::Restore { at: Target::Latest, stopped: false },
    ];
    play_after_backup(&[Edit::Tls(Tls::ServerOnly), Edit::Upgrade], &actions);
}
