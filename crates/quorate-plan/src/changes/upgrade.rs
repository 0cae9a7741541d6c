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
    world::{Member, Process, Report, SnapshotState, World, elapsed, waited},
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
pub(crate) fn refusal(world: &World) -> Option<String> {
    let has_formed = world.record.cluster_id.is_some();
    if !has_formed {
        return None;
    }

    let refused = world.target_version().err()?;
    Some(format!("spec.version is not applied to any member: {refused}"))
}

/// Returns whether the cluster has to be prepared before the member moves to the minor version of `to`.
pub(crate) fn needs_preparation(world: &World, member: &Member, to: EtcdVersion) -> bool {
    if world.record.cluster_id.is_none() || member.version.minor() == to.minor() {
        return false;
    }
    if configuration::is_too_old(world, to) {
        return true;
    }

    // While the last member of an upgrade serves, etcd is about to raise the cluster version.
    if !configuration::is_open(member) && configuration::is_cluster_at(world, to) {
        return false;
    }

    // The first updated member may have taken the snapshot, and then lost it with its data.
    let has_begun = world
        .members
        .iter()
        .any(|other| other.version.minor() == to.minor() && other.data_loss_evidence().is_none());
    !has_begun
}

/// Returns what must happen before the member moves to version `to`, or `None` if it can proceed.
pub(crate) fn prepare(view: &View<'_>, entry: &ListedMember<'_>, to: EtcdVersion) -> Option<Decision> {
    let member = entry.member?;
    if !needs_preparation(view.world, member, to) {
        return None;
    }

    let from = member.version.minor();
    let to = to.minor();
    let is_upgrade = to > from;
    let kind = if is_upgrade {
        OperationKind::Upgrade
    } else {
        OperationKind::Downgrade
    };
    let change = MinorChange { view, kind };

    let silent_voter = view
        .voters
        .iter()
        .find(|entry| report(entry).is_none_or(|report| report.cluster_version.is_none()));
    if let Some(voter) = silent_voter {
        return Some(change.wait(format!("waiting for {} to report the cluster version", voter.label())));
    }

    if let Some(decision) = change.ensure_snapshot(to) {
        return Some(decision);
    }

    if is_upgrade {
        change.prepare_upgrade(from, to)
    } else {
        change.prepare_downgrade(to)
    }
}

/// Finishes a minor version change after the last member is updated. The change is complete when the storage
/// version matches and no downgrade is enabled.
pub(crate) fn finish(view: &View<'_>) -> Option<Decision> {
    let members = || view.voters.iter().filter_map(|entry| entry.member);
    // While `spec.version` is rejected, the members' current version is the target.
    let desired = configuration::goal(view.world, members().next()?).configuration.version.minor();
    if members().any(|member| member.version.minor() != desired) {
        return None;
    }

    let change = MinorChange { view, kind: OperationKind::Upgrade };
    match change.downgrade() {
        Some(to) if to == desired => {
            let change = MinorChange { view, kind: OperationKind::Downgrade };
            return Some(change.wait(format!("waiting for etcd to finish the downgrade to {to}")));
        }
        Some(to) => return Some(change.cancel(to)),
        None => {}
    }

    let is_new_cluster = members().all(|member| elapsed(member.created, view.now) < NEW_CLUSTER_PERIOD);
    if is_new_cluster {
        return None;
    }

    let older = change
        .reports()
        .filter_map(|report| report.storage)
        .filter(|storage| *storage < desired)
        .min()?;
    Some(change.wait(format!(
        "all members run etcd {desired}; waiting for the storage version to be upgraded from {older}"
    )))
}

fn report<'a>(entry: &ListedMember<'a>) -> Option<&'a Report> {
    entry.member?.report.as_ref()
}

/// A minor version change that is being prepared or finished.
struct MinorChange<'v, 'a> {
    view: &'v View<'a>,
    kind: OperationKind,
}

impl MinorChange<'_, '_> {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.view.voters.iter().filter_map(report)
    }

    /// Returns the target version of the enabled downgrade, if any.
    fn downgrade(&self) -> Option<Minor> {
        self.reports().find_map(|report| report.downgrade)
    }

    /// Ensures that a recent snapshot of the data exists, to restore from if the version change fails.
    fn ensure_snapshot(&self, to: Minor) -> Option<Decision> {
        // Any member may hold a snapshot, from this attempt or an earlier one.
        let states = || {
            self.view
                .world
                .snapshots
                .iter()
                .filter(|snapshot| snapshot.to == to)
                .map(|snapshot| &snapshot.state)
        };
        if states().any(|state| matches!(state, SnapshotState::Taken { at } if self.is_recent(*at))) {
            return None;
        }

        if states().any(|state| *state == SnapshotState::Running) {
            return Some(self.wait(format!("waiting for the snapshot before the change to etcd {to}")));
        }

        let recent_failure = states().find_map(|state| match state {
            SnapshotState::Failed { at, reason: error } if waited(*at, self.view.now) < RETRY_INTERVAL => {
                Some(error)
            }
            _ => None,
        });
        if let Some(reason) = recent_failure {
            // The snapshot may have failed for lack of space, which a pending volume replacement can fix.
            if let Some(Move::Advancing(decision)) = moves::begin(self.view, &[Cause::Misplaced]) {
                return Some(decision);
            }

            return Some(self.wait(format!("the snapshot before the change to etcd {to} failed: {reason}")));
        }

        let Some(source) = self.snapshot_source() else {
            return Some(self.wait(format!(
                "waiting for a healthy member to take the snapshot before the change to etcd {to}"
            )));
        };

        let name = source.name.clone();
        let reason = format!("taking a snapshot before the change to etcd {to}");
        Some(self.act(Step::Snapshot { name, to }, reason))
    }

    /// Returns whether a snapshot is recent enough. A snapshot that predates a member's process may belong to an
    /// earlier change, even to the same version.
    fn is_recent(&self, taken_at: Timestamp) -> bool {
        let starts = self.view.voters.iter().filter_map(|entry| match entry.member?.process {
            Process::Running { since } => Some(since),
            _ => None,
        });
        let last_start = starts.max().unwrap_or(Timestamp::MIN);

        taken_at >= last_start && waited(taken_at, self.view.now) < SNAPSHOT_MAX_AGE
    }

    /// Prefers a member that already has the desired volume, for its space, and then a follower, which is less busy.
    fn snapshot_source(&self) -> Option<&Member> {
        let world = self.view.world;
        let leader = self.view.leader();

        let entry = self.view.healthy().min_by_key(|entry| {
            let is_misplaced = entry.member.is_some_and(|member| outgoing::is_misplaced(world, member));
            (is_misplaced, leader == Some(entry.listed.id))
        })?;
        entry.member
    }

    fn prepare_upgrade(&self, from: Minor, to: Minor) -> Option<Decision> {
        let needs_raft_snapshots = from == Minor::V3_6 && to == Minor::V3_7;
        if needs_raft_snapshots && let Some(decision) = self.force_raft_snapshots(from, to) {
            return Some(decision);
        }

        match self.downgrade() {
            Some(_) if needs_raft_snapshots => Some(self.act(
                Step::CancelDowngrade,
                format!("preparing for etcd {to}: restoring the cluster version, which was lowered to force raft snapshots"),
            )),
            Some(lower) => Some(self.cancel(lower)),
            None => self.await_version(from),
        }
    }

    /// Makes every member take a raft snapshot.
    ///
    /// Lowering the cluster version makes all members take a raft snapshot immediately (measured), so a
    /// downgrade is enabled and then canceled. Members apply no writes while they read their logs for that,
    /// so a long log is advanced to its next regular snapshot instead.
    fn force_raft_snapshots(&self, from: Minor, to: Minor) -> Option<Decision> {
        if self.reports().any(|report| report.raft_snapshots.is_none()) {
            return Some(self.wait("waiting for all members to report their raft snapshot count".into()));
        }

        let missing = self
            .view
            .voters
            .iter()
            .find(|entry| report(entry).is_some_and(|report| report.raft_snapshots == Some(0)))?
            .label();
        let reason = format!(
            "etcd {to} cannot read raft entries written by 3.5, and {missing} has not taken a raft snapshot \
             under {from}"
        );

        match self.downgrade() {
            None if self.await_version(from).is_some() => None,
            None if self.should_advance_log() => {
                Some(self.act(
                    Step::AdvanceLog,
                    format!("{reason}; appending no-op entries to trigger a snapshot"),
                ))
            }
            None => Some(self.act(
                Step::EnableDowngrade { to: Minor::V3_5 },
                format!("{reason}; temporarily enabling a downgrade to force a snapshot on every member"),
            )),
            // A member that started after the cluster version was lowered takes no snapshot. The procedure
            // then starts over.
            Some(Minor::V3_5) if self.await_version(Minor::V3_5).is_some() => {
                Some(self.wait(format!("waiting for {missing} to take a raft snapshot")))
            }
            _ => None,
        }
    }

    fn should_advance_log(&self) -> bool {
        let is_log_long = self.reports().any(|report| report.raft_index >= LONG_LOG);
        let is_snapshot_near = self
            .view
            .world
            .members
            .iter()
            .filter_map(|member| member.options.snapshot_count)
            .all(|count| count <= MAX_PADDING_ENTRIES);

        is_log_long && is_snapshot_near
    }

    fn prepare_downgrade(&self, to: Minor) -> Option<Decision> {
        match self.downgrade() {
            None => Some(self.act(
                Step::EnableDowngrade { to },
                format!("converting the data to storage version {to} before downgrading the first member"),
            )),
            Some(enabled) if enabled != to => Some(self.cancel(enabled)),
            Some(_) => self.await_version(to),
        }
    }

    /// Waits until every member reports `minor` as its cluster version and storage version.
    fn await_version(&self, minor: Minor) -> Option<Decision> {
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
