//! What the administrator can do. An action that does not apply is skipped, so every subsequence is valid too.

use super::rng::Rng;

/// The number of actions that a seed draws, not counting the setup, the bad days and the writes.
const LENGTH: usize = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Edits the manifest. The edits at the start of a sequence precede the cluster's creation.
    Set(Edit),
    /// Makes this many puts and deletes.
    Write(usize),
    /// Creates this many keys, and deletes them in one revision.
    DeleteMany(usize),
    GrantLease,
    RevokeLease,
    ExpireLease,
    Compact,
    ChangeAdminPassword,
    RotateCertificates,
    Backup,
    /// Takes a backup into another store, which is then deleted.
    BackupElsewhere,
    LoseStore,
    /// Restores a copy with production's manifest, writes to it, backs it up and deletes it.
    Drill {
        at: Target,
        marked: bool,
    },
    /// Restores in place, with or without a running `quorate up`.
    Restore {
        at: Target,
        stopped: bool,
    },
    /// Restores one prefix.
    Undo(Target),
    /// Takes an image of the stopped cluster's directory.
    SaveDisk,
    RollBackDisk,
    /// Destroys the data of two members, and runs `quorate recover`.
    LoseMajority,
    /// Destroys everything but the store. A `trial` is a drill before production comes back.
    LoseEverything {
        trial: Option<Target>,
        then: Comeback,
    },
    Sleep,
    Kill(Victim),
    /// Writes and backs up while Quorate's clock is off by this many hours.
    JumpClock(i64),
    /// Changes one byte of the last segment, or else of the newest snapshot.
    Damage {
        segment: bool,
    },
    /// Takes a backup while expired backups fill the store.
    FillStore,
    /// Moves to the previous minor version of etcd.
    Downgrade,
    /// Starts a drill from a manifest. With `again`, restores it in place from production's timeline.
    DrillFromManifest {
        at: Target,
        again: bool,
    },
    /// Chooses production's timeline.
    Choose,
    /// Restores production's newest data into a running cluster of the same name, on two nights.
    RefreshStaging,
    /// Damages a value on the leader, runs a transaction that depends on it, and replaces that member. The database must
    /// still be small.
    Corrupt,
    /// Damages a value on the leader, and at once requests the replacement of a follower.
    CorruptAndReplaceFollower,
    /// Writes while a member is impaired. The number counts the members, the leader first.
    Impair(usize, Impairment),
    /// Destroys the data of all members while `quorate up` runs, and restores in place.
    LoseMembers,
    /// Changes the users several times, each time after the backup of the last change.
    ChurnUsers,
    /// Starts a copy with an optional restore from a bucket that fails one kind of request with each class of error.
    BootstrapFromFailingStore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    ChangeLog(bool),
    Auth(bool),
    Tls(Tls),
    /// Compresses backups, and encrypts them for the key with this index.
    Encryption(Option<usize>),
    SecondUser(bool),
    /// Gives the application a new password of the administrator's choice.
    UserPassword,
    /// Moves to the next minor version of etcd.
    Upgrade,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Tls {
    #[default]
    Off,
    Mutual,
    ServerOnly,
}

/// A state to restore. A number counts back through the states that earlier actions left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Latest,
    Revision(usize),
    /// Counts only the states that the store is known to have.
    Stored(usize),
    /// Counts only the states whose time is known.
    Time(usize),
}

/// How production returns after a total loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comeback {
    /// `quorate restore` into the empty directory.
    Restore,
    /// `quorate up` with an optional `spec.bootstrap.from`.
    Bootstrap,
    /// The cluster is recreated empty, gets one key and a backup, and is then restored in place.
    EmptyFirst,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Quorate,
    Leader,
    /// A follower, together with its data directory.
    Disk,
    Everything,
    /// `quorate backup`, after this many milliseconds.
    Backup(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    Freeze,
    /// The member runs for a twentieth of the time.
    Slow,
    Kill,
}

/// Inserts faults of single members into the sequence of a seed, anywhere after its first backup.
pub fn draw_with_faults(seed: u64) -> Vec<Action> {
    let mut actions = draw(seed);
    let rng = &mut Rng::new(seed.rotate_left(32));
    let first = actions.iter().position(|action| *action == Action::Backup).unwrap() + 2;

    let mut faults = vec![pick(rng, &[Action::LoseMembers, Action::ChurnUsers])];
    for _ in 0..2 {
        let how = pick(rng, &[Impairment::Freeze, Impairment::Slow, Impairment::Kill]);
        faults.push(Action::Impair(rng.below(3), how));
    }
    for fault in faults {
        actions.insert(first + rng.below(actions.len() - first), fault);
    }
    actions
}

/// Returns the sequence of a seed: a first manifest, some data with a backup, and [`LENGTH`] further actions.
pub fn draw(seed: u64) -> Vec<Action> {
    let rng = &mut Rng::new(seed);
    let tls = pick(rng, &[Tls::Mutual, Tls::ServerOnly]);
    let edits = [
        Edit::ChangeLog(true),
        Edit::Auth(true),
        Edit::Tls(tls),
        Edit::Encryption(Some(0)),
        Edit::Upgrade,
        Edit::Upgrade,
    ];
    let mut actions = Vec::new();
    for edit in edits {
        if flip(rng) {
            actions.push(Action::Set(edit));
        }
    }
    actions.extend([Action::Write(20), Action::Backup]);

    let mishaps = [Action::RefreshStaging, Action::Corrupt, Action::BootstrapFromFailingStore];
    actions.push(pick(&mut Rng::new(seed.reverse_bits()), &mishaps));

    // A generator of their own leaves the other actions of the fixed seeds as they were chosen.
    let bad_days = &mut Rng::new(!seed);
    for _ in 0..LENGTH {
        let next = action(rng, &actions);
        if bad_days.below(3) == 0 {
            actions.push(bad_day(bad_days));
        }
        actions.push(next);
        // A wrong history shows only if the histories differ.
        if flip(rng) {
            actions.push(Action::Write(pick(rng, &[1, 5, 20, 300])));
        }
    }

    actions
}

fn action(rng: &mut Rng, earlier: &[Action]) -> Action {
    let back = pick(rng, &[0, 1, 1, 2, 3, 5]);
    let at = pick(rng, &[Target::Latest, Target::Revision(back), Target::Stored(back), Target::Time(back)]);
    let is_off = |edit: fn(bool) -> Edit| {
        let last = |on| earlier.iter().rposition(|action| *action == Action::Set(edit(on)));
        last(true) <= last(false)
    };
    let toggle = |edit: fn(bool) -> Edit| Action::Set(edit(is_off(edit)));
    let saved = earlier.contains(&Action::SaveDisk);
    let delay = pick(rng, &[100, 300, 900]);
    let victims = [Victim::Quorate, Victim::Leader, Victim::Disk, Victim::Everything, Victim::Backup(delay)];
    let then = pick(rng, &[Comeback::Restore, Comeback::Bootstrap, Comeback::EmptyFirst]);

    let weighted = [
        (1, toggle(Edit::ChangeLog)),
        (1, toggle(Edit::Auth)),
        (1, toggle(Edit::SecondUser)),
        (2, Action::Set(Edit::Tls(pick(rng, &[Tls::Off, Tls::Mutual, Tls::ServerOnly])))),
        (2, Action::Set(Edit::Encryption(pick(rng, &[None, Some(0), Some(1)])))),
        (1, Action::Set(Edit::UserPassword)),
        (1, Action::Set(Edit::Upgrade)),
        (1, Action::DeleteMany(pick(rng, &[3_000, 100_000]))),
        (2, Action::GrantLease),
        (usize::from(earlier.contains(&Action::GrantLease)) * 2, Action::RevokeLease),
        (1, Action::ExpireLease),
        (1, Action::Compact),
        (3, Action::ChangeAdminPassword),
        (1, Action::RotateCertificates),
        (4, Action::Backup),
        (1, Action::BackupElsewhere),
        (1, Action::LoseStore),
        (3, Action::Drill { at, marked: flip(rng) }),
        (7, Action::Restore { at, stopped: pick(rng, &[false, false, true]) }),
        (3, Action::Undo(at)),
        (if saved { 1 } else { 4 }, Action::SaveDisk),
        (if saved { 6 } else { 0 }, Action::RollBackDisk),
        (1, Action::LoseMajority),
        (5, Action::LoseEverything { trial: pick(rng, &[None, None, Some(at)]), then }),
        (1, Action::Sleep),
        (3, Action::Kill(pick(rng, &victims))),
    ];

    pick(rng, &weighted.map(|(weight, action)| vec![action; weight]).concat())
}

fn bad_day(rng: &mut Rng) -> Action {
    let at = pick(rng, &[Target::Latest, Target::Stored(1), Target::Time(1)]);
    let all = [
        Action::JumpClock(pick(rng, &[2, 24, 87_600])),
        Action::JumpClock(pick(rng, &[-2, -24])),
        Action::Damage { segment: flip(rng) },
        Action::FillStore,
        Action::Downgrade,
        Action::DrillFromManifest { at, again: flip(rng) },
        Action::Choose,
    ];
    pick(rng, &all)
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.below(all.len())]
}

fn flip(rng: &mut Rng) -> bool {
    pick(rng, &[false, true])
}
