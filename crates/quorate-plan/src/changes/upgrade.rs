//! Minor version upgrades and downgrades: what must happen before the first member and after the last.
//!
//! An upgrade needs a snapshot of the data. An upgrade to 3.7 also needs every member to have taken a raft
//! snapshot under 3.6, because 3.7 cannot read raft entries written by 3.5 (measured: it crashes on every
//! start). A downgrade needs a snapshot and etcd's downgrade procedure, which first converts the data to the
//! older storage version. Either is complete when the storage version matches the new minor version.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    moves::{self, Move},
    outgoing::{self, Cause},
};
use crate::{
    configuration,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    step::Step,
    version::{EtcdVersion, Minor},
    view::{ListedMember, View},
    world::{Incarnation, Process, Report, SnapshotState, World, elapsed, waited},
};

/// The maximum age of the data snapshot when the first member is updated.
const SNAPSHOT_MAX_AGE: Duration = Duration::from_secs(3600);
/// How long to wait before retrying a failed snapshot.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// How long a new cluster may report an older storage version. A 3.7 cluster starts with storage version 3.5
/// (measured: for a few seconds).
const NEW_CLUSTER_PERIOD: Duration = Duration::from_secs(60);
/// The raft log length from which clients notice the pause while members read their logs (measured: 150 ms
/// for 14,000 entries).
const LONG_LOG: u64 = 2000;
/// The maximum number of entries to append in order to trigger a raft snapshot. By default, etcd 3.6 takes a
/// snapshot every 10,000 entries.
const MAX_PADDING_ENTRIES: i64 = 100_000;

/// Returns why `spec.version` is rejected, or `None` if it is accepted.
pub fn refusal(world: &World) -> Option<String> {
    world.record.cluster_id?;
    let refused = world.target_version().err()?;
    Some(format!("spec.version is not applied to any member: {refused}"))
}

/// Returns whether the member would be the first to move to the minor version of `to`.
pub fn needs_preparation(world: &World, member: &Incarnation, to: EtcdVersion) -> bool {
    let present = world.incarnations.iter().any(|other| other.version.minor() == to.minor());
    world.record.cluster_id.is_some() && member.version.minor() != to.minor() && !present
}

/// Returns what must happen before the member moves to version `to`, or `None` if it can proceed.
pub fn prepare(view: &View<'_>, entry: &ListedMember<'_>, to: EtcdVersion) -> Option<Decision> {
    let member = entry.incarnation?;
    if !needs_preparation(view.world, member, to) {
        return None;
    }
    let (from, to) = (member.version.minor(), to.minor());
    let stage = Stage {
        view,
        kind: if to > from {
            OperationKind::Upgrade
        } else {
            OperationKind::Downgrade
        },
    };
    if let Some(silent) = view
        .voters
        .iter()
        .find(|entry| report(entry).is_none_or(|r| r.cluster_version.is_none()))
    {
        return Some(stage.wait(format!("waiting for {} to report the cluster version", silent.label())));
    }
    stage
        .snapshot(to)
        .or_else(|| if to > from { stage.up(from, to) } else { stage.down(to) })
}

/// Finishes a minor version change after the last member is updated. The change is complete when the storage
/// version matches and no downgrade is enabled.
pub fn finish(view: &View<'_>) -> Option<Decision> {
    let here = || view.voters.iter().filter_map(|entry| entry.incarnation);
    // While `spec.version` is rejected, the members' current version is the target.
    let desired = configuration::goal(view.world, here().next()?).configuration.version.minor();
    if here().any(|member| member.version.minor() != desired) {
        return None;
    }
    let stage = Stage { view, kind: OperationKind::Upgrade };
    match stage.downgrade() {
        Some(to) if to == desired => {
            let stage = Stage { view, kind: OperationKind::Downgrade };
            return Some(stage.wait(format!("waiting for etcd to finish the downgrade to {to}")));
        }
        Some(to) => return Some(stage.cancel(to)),
        None => {}
    }
    let young = here().all(|member| elapsed(member.created, view.now) < NEW_CLUSTER_PERIOD);
    let older = stage
        .reports()
        .filter_map(|report| report.storage)
        .filter(|storage| *storage < desired)
        .min()?;
    (!young).then(|| {
        stage.wait(format!(
            "all members run etcd {desired}; waiting for the storage version to be upgraded from {older}"
        ))
    })
}

fn report<'a>(entry: &ListedMember<'a>) -> Option<&'a Report> {
    entry.incarnation?.report.as_ref()
}

/// A minor version change that is being prepared or finished.
struct Stage<'v, 'a> {
    view: &'v View<'a>,
    kind: OperationKind,
}

impl Stage<'_, '_> {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.view.voters.iter().filter_map(report)
    }

    /// Returns the target version of the enabled downgrade, if any.
    fn downgrade(&self) -> Option<Minor> {
        self.reports().find_map(|report| report.downgrade)
    }

    /// Ensures that a recent snapshot of the data exists, to restore from if the version change fails.
    fn snapshot(&self, to: Minor) -> Option<Decision> {
        // Any member may hold a snapshot, from this attempt or an earlier one.
        let states = || {
            self.view
                .world
                .snapshots
                .iter()
                .filter(|snapshot| snapshot.to == to)
                .map(|snapshot| &snapshot.state)
        };
        let age = |at: &Timestamp| waited(*at, self.view.now);
        // A snapshot that predates a member's process may belong to an earlier change, even to the same
        // version.
        let started = |entry: &ListedMember<'_>| match entry.incarnation?.process {
            Process::Running { since } => Some(since),
            _ => None,
        };
        let newest = self.view.voters.iter().filter_map(started).max().unwrap_or(Timestamp::MIN);
        let of_now = |at: &Timestamp| *at >= newest && age(at) < SNAPSHOT_MAX_AGE;
        if states().any(|state| matches!(state, SnapshotState::Taken { at } if of_now(at))) {
            return None;
        }
        if states().any(|state| *state == SnapshotState::Running) {
            return Some(self.wait(format!("waiting for the snapshot before the change to etcd {to}")));
        }
        let failed = states().find_map(|state| match state {
            SnapshotState::Failed { at, why: reason } if age(at) < RETRY_INTERVAL => Some(reason),
            _ => None,
        });
        if let Some(reason) = failed {
            // The snapshot may have failed for lack of space, which a pending volume replacement can fix.
            return moves::begin(self.view, &[Cause::Misplaced])
                .and_then(Move::advancing)
                .or_else(|| {
                    Some(self.wait(format!("the snapshot before the change to etcd {to} failed: {reason}")))
                });
        }
        // Prefer a member that already has the desired volume, for its space, and then a follower, which is
        // less busy.
        let leader = self.view.leader();
        let misplaced = |entry: &ListedMember<'_>| {
            entry
                .incarnation
                .is_some_and(|member| outgoing::is_misplaced(self.view.world, member))
        };
        let order = |entry: &&ListedMember<'_>| (misplaced(entry), leader == Some(entry.listed.id));
        let entry = self.view.healthy().min_by_key(order)?;
        let name = entry.incarnation?.name.clone();
        let reason = format!("taking a snapshot before the change to etcd {to}");
        Some(self.act(Step::Snapshot { name, to }, reason))
    }

    fn up(&self, from: Minor, to: Minor) -> Option<Decision> {
        let forced = (from, to) == (Minor::V3_6, Minor::V3_7);
        let snapshots = if forced { self.raft_snapshots(from, to) } else { None };
        snapshots.or_else(|| match self.downgrade() {
            Some(_) if forced => Some(self.act(
                Step::CancelDowngrade,
                format!("preparing for etcd {to}: restoring the cluster version, which was lowered to force raft snapshots"),
            )),
            Some(lower) => Some(self.cancel(lower)),
            None => self.settled(from),
        })
    }

    /// Makes every member take a raft snapshot.
    ///
    /// Lowering the cluster version makes all members take a raft snapshot immediately (measured), so a
    /// downgrade is enabled and then canceled. Members apply no writes while they read their logs for that,
    /// so a long log is advanced to its next regular snapshot instead.
    fn raft_snapshots(&self, from: Minor, to: Minor) -> Option<Decision> {
        if self.reports().any(|report| report.raft_snapshots.is_none()) {
            return Some(self.wait("waiting for all members to report their raft snapshot count".into()));
        }
        let none =
            |entry: &&ListedMember<'_>| report(entry).and_then(|report| report.raft_snapshots) == Some(0);
        let missing = self.view.voters.iter().find(none)?.label();
        let is_near = |member: &Incarnation| {
            member.options.snapshot_count.is_none_or(|count| count <= MAX_PADDING_ENTRIES)
        };
        let advance = self.reports().any(|report| report.raft_index >= LONG_LOG)
            && self.view.world.incarnations.iter().all(is_near);
        let reason = format!(
            "etcd {to} cannot read raft entries written by 3.5, and {missing} has not taken a raft snapshot \
             under {from}"
        );
        match self.downgrade() {
            None if self.settled(from).is_none() && advance => {
                Some(self.act(
                    Step::AdvanceLog,
                    format!("{reason}; appending no-op entries to trigger a snapshot"),
                ))
            }
            None if self.settled(from).is_none() => Some(self.act(
                Step::EnableDowngrade { to: Minor::V3_5 },
                format!("{reason}; temporarily enabling a downgrade to force a snapshot on every member"),
            )),
            // A member that started after the cluster version was lowered takes no snapshot. The procedure
            // then starts over.
            Some(Minor::V3_5) if self.settled(Minor::V3_5).is_some() => {
                Some(self.wait(format!("waiting for {missing} to take a raft snapshot")))
            }
            _ => None,
        }
    }

    fn down(&self, to: Minor) -> Option<Decision> {
        match self.downgrade() {
            None => Some(self.act(
                Step::EnableDowngrade { to },
                format!("converting the data to storage version {to} before downgrading the first member"),
            )),
            Some(enabled) if enabled != to => Some(self.cancel(enabled)),
            Some(_) => self.settled(to),
        }
    }

    /// Waits until every member reports `minor` as its cluster version and storage version.
    fn settled(&self, minor: Minor) -> Option<Decision> {
        let other = self.reports().find_map(|report| {
            [report.cluster_version, report.storage]
                .into_iter()
                .flatten()
                .find(|found| *found != minor)
        })?;
        Some(self.wait(format!("waiting for the cluster version to move from {other} to {minor}")))
    }

    fn cancel(&self, to: Minor) -> Decision {
        self.act(
            Step::CancelDowngrade,
            format!("canceling the downgrade to etcd {to}, which is no longer needed"),
        )
    }

    fn act(&self, step: Step, reason: String) -> Decision {
        Decision::act(Operation::on_cluster(self.kind), vec![step], reason)
    }

    fn wait(&self, reason: String) -> Decision {
        Decision::wait(WaitingOn::Version, Operation::on_cluster(self.kind), reason)
    }
}
