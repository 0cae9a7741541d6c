//! Changes of the minor version: what has to be so before the first member changes, and what after the last one.
//!
//! Up: a snapshot of the data, and before 3.7 a raft snapshot that each member took under 3.6, since 3.7 cannot read raft
//! entries of 3.5 (measured: it ends at every start). Down: a snapshot, and etcd's own downgrade, which first brings the
//! data into the older form. Either is done when the form of the data has followed.

use std::time::Duration;

use jiff::Timestamp;

use super::{recipe::target, storage_replacement};
use crate::{
    decision::{Decision, Operation, OperationKind},
    step::Step,
    version::{EtcdVersion, Minor},
    view::{Seat, View},
    world::{Incarnation, Process, Report, SnapshotState, World, elapsed, waited},
};

/// How old a snapshot of the data may be when the first member changes.
const SNAPSHOT_MAX_AGE: Duration = Duration::from_secs(3600);
/// How long after a snapshot failed another one is tried.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// How long the form of the data of a cluster that was just made may be an older one: a cluster of 3.7 begins with that
/// of 3.5 (measured: for some seconds).
const YOUNG: Duration = Duration::from_secs(60);
/// From so many raft entries on, clients notice that members read their logs (measured: 150 ms for 14,000).
const LONG_LOG: u64 = 2000;
/// How many entries are appended at the most to reach a raft snapshot. etcd 3.6 takes one every 10,000 unless it is told otherwise.
const MOST_ENTRIES: i64 = 100_000;

/// Why the version of the spec is not applied; `None` when it is.
pub fn refusal(world: &World) -> Option<String> {
    world.record.cluster_id?;
    let refused = target(world).err()?;
    Some(format!("spec.version is not applied, and no member was touched for it: {refused}"))
}

/// Whether making a member in this version is the first change to a minor version.
pub fn needs_preparation(world: &World, one: &Incarnation, to: EtcdVersion) -> bool {
    let there = world.incarnations.iter().any(|other| other.version.minor() == to.minor());
    world.record.cluster_id.is_some() && one.version.minor() != to.minor() && !there
}

/// What has to be done or waited for before a member gets this version; `None` when it may go.
pub fn prepare(view: &View<'_>, seat: &Seat<'_>, to: EtcdVersion) -> Option<Decision> {
    let one = seat.incarnation?;
    if !needs_preparation(view.world, one, to) {
        return None;
    }
    let (from, to) = (one.version.minor(), to.minor());
    let stage =
        Stage { view, kind: if to > from { OperationKind::Upgrade } else { OperationKind::Downgrade } };
    if let Some(silent) =
        view.voters.iter().find(|seat| report(seat).is_none_or(|r| r.cluster_version.is_none()))
    {
        return Some(stage.wait(format!("waiting for {} to tell the cluster version", silent.label())));
    }
    stage.snapshot(to).or_else(|| if to > from { stage.up(from, to) } else { stage.down(to) })
}

/// After the last member: a change of the minor version is done when the form of the data has followed, and no downgrade
/// is left enabled.
pub fn finish(view: &View<'_>) -> Option<Decision> {
    let here = || view.voters.iter().filter_map(|seat| seat.incarnation);
    // While the version of the spec is refused, what the members have is what is wanted.
    let wanted = target(view.world).ok().or_else(|| here().next().map(|one| one.version))?.minor();
    if here().any(|one| one.version.minor() != wanted) {
        return None;
    }
    let stage = Stage { view, kind: OperationKind::Upgrade };
    match stage.downgrade() {
        Some(to) if to == wanted => {
            let stage = Stage { view, kind: OperationKind::Downgrade };
            return Some(stage.wait(format!("waiting for etcd to end its downgrade to {to}")));
        }
        Some(to) => return Some(stage.cancel(to)),
        None => {}
    }
    let young = here().all(|one| elapsed(one.created, view.now) < YOUNG);
    let older =
        stage.reports().filter_map(|report| report.storage).filter(|storage| *storage < wanted).min()?;
    (!young).then(|| {
        stage.wait(format!("all members run etcd {wanted}; waiting for the form of their data to follow, it is that of {older}"))
    })
}

fn report<'a>(seat: &Seat<'a>) -> Option<&'a Report> {
    seat.incarnation?.report.as_ref()
}

/// A change of the minor version that has not begun or not ended.
struct Stage<'v, 'a> {
    view: &'v View<'a>,
    kind: OperationKind,
}

impl Stage<'_, '_> {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.view.voters.iter().filter_map(report)
    }

    /// The minor version to which a downgrade is enabled.
    fn downgrade(&self) -> Option<Minor> {
        self.reports().find_map(|report| report.downgrade)
    }

    /// A copy of all data, to go back to if everything goes wrong.
    fn snapshot(&self, to: Minor) -> Option<Decision> {
        // Every member may keep one, of this attempt or of an earlier one.
        let states = || self.view.world.snapshots.iter().filter(|one| one.to == to).map(|one| &one.state);
        let age = |at: &Timestamp| waited(*at, self.view.now);
        // One that is older than a member's process may be of an earlier change, also of one to the same version.
        let started = |seat: &Seat<'_>| match seat.incarnation?.process {
            Process::Running { since } => Some(since),
            _ => None,
        };
        let newest = self.view.voters.iter().filter_map(started).max().unwrap_or(Timestamp::MIN);
        let of_now = |at: &Timestamp| *at >= newest && age(at) < SNAPSHOT_MAX_AGE;
        if states().any(|state| matches!(state, SnapshotState::Taken { at } if of_now(at))) {
            return None;
        }
        if states().any(|state| *state == SnapshotState::Running) {
            return Some(
                self.wait(format!("a snapshot of the data is taken before the change to etcd {to}")),
            );
        }
        let failed = states().find_map(|state| match state {
            SnapshotState::Failed { at, why } if age(at) < RETRY_INTERVAL => Some(why),
            _ => None,
        });
        if let Some(why) = failed {
            // Another volume may be the room that it lacks.
            return storage_replacement::next(self.view).or_else(|| {
                Some(self.wait(format!("the snapshot before the change to etcd {to} failed: {why}")))
            });
        }
        // One on a volume as it is wanted has room, and a follower has less to do than the leader.
        let leader = self.view.leader();
        let misplaced = |seat: &Seat<'_>| {
            seat.incarnation.is_some_and(|one| storage_replacement::due(self.view.world, one).is_some())
        };
        let order = |seat: &&Seat<'_>| (misplaced(seat), leader == Some(seat.listed.id));
        let seat = self.view.healthy().min_by_key(order)?;
        let name = seat.incarnation?.name.clone();
        let reason = format!("a snapshot of the data is taken and kept before the change to etcd {to}");
        Some(self.act(Step::Snapshot { name, to }, reason))
    }

    fn up(&self, from: Minor, to: Minor) -> Option<Decision> {
        let forced = (from, to) == (Minor::V3_6, Minor::V3_7);
        let snapshots = if forced { self.raft_snapshots(from, to) } else { None };
        snapshots.or_else(|| match self.downgrade() {
            Some(lower) => Some(self.cancel(lower)),
            None => self.settled(from),
        })
    }

    /// What makes every member take a raft snapshot at once is that the cluster version goes down (measured): a downgrade is
    /// enabled for that, and taken back after it. All members read their logs then and apply no write meanwhile, so a long log is
    /// advanced to its next snapshot instead.
    fn raft_snapshots(&self, from: Minor, to: Minor) -> Option<Decision> {
        if self.reports().any(|report| report.raft_snapshots.is_none()) {
            return Some(
                self.wait("waiting for all members to tell how many raft snapshots they took".into()),
            );
        }
        let none = |seat: &&Seat<'_>| report(seat).and_then(|report| report.raft_snapshots) == Some(0);
        let missing = self.view.voters.iter().find(none)?.label();
        let is_near =
            |one: &Incarnation| one.options.snapshot_count.is_none_or(|count| count <= MOST_ENTRIES);
        let advance = self.reports().any(|report| report.raft_index >= LONG_LOG)
            && self.view.world.incarnations.iter().all(is_near);
        let why = format!(
            "etcd {to} cannot read raft entries of 3.5, and {missing} took no raft snapshot under {from}"
        );
        match self.downgrade() {
            None if self.settled(from).is_none() && advance => Some(
                self.act(Step::AdvanceLog, format!("{why}: entries that change nothing bring the next one")),
            ),
            None if self.settled(from).is_none() => Some(self.act(
                Step::EnableDowngrade { to: Minor::V3_5 },
                format!("{why}: a downgrade is enabled and taken back, which makes every member take one"),
            )),
            // One whose process began after the cluster version went down takes none: then all of it is done anew.
            Some(Minor::V3_5) if self.settled(Minor::V3_5).is_some() => {
                Some(self.wait(format!("waiting for the raft snapshot of {missing}")))
            }
            _ => None,
        }
    }

    fn down(&self, to: Minor) -> Option<Decision> {
        match self.downgrade() {
            None => Some(self.act(
                Step::EnableDowngrade { to },
                format!("the data is brought into the form of etcd {to} before the first member goes down"),
            )),
            Some(enabled) if enabled != to => Some(self.cancel(enabled)),
            Some(_) => self.settled(to),
        }
    }

    /// Waits until the cluster version and the form of the data are that of a minor version everywhere.
    fn settled(&self, minor: Minor) -> Option<Decision> {
        let other = self.reports().find_map(|report| {
            [report.cluster_version, report.storage].into_iter().flatten().find(|found| *found != minor)
        })?;
        Some(self.wait(format!("waiting for the cluster version to move from {other} to {minor}")))
    }

    fn cancel(&self, to: Minor) -> Decision {
        self.act(
            Step::CancelDowngrade,
            format!("a downgrade to etcd {to} is enabled that nobody needs any more"),
        )
    }

    fn act(&self, step: Step, reason: String) -> Decision {
        Decision::act(Operation::on_cluster(self.kind), vec![step], reason)
    }

    fn wait(&self, reason: String) -> Decision {
        Decision::wait(Operation::on_cluster(self.kind), reason)
    }
}
