//! The backup conditions. Each is present only when it applies, and none affects `Ready`.

use jiff::Timestamp;

use super::{
    ClusterStatus,
    ConditionType::{BackedUp, Degraded, Recording, Restored},
    Reason, amount,
    fact::Fact,
};
use crate::{
    World,
    backups::{self, Backups},
};

/// The condition that describes the source and the contents of restored data.
pub const RESTORED: &str = Restored.name();

impl ClusterStatus {
    /// Returns why no backup can be confirmed. Two members that agree prove nothing if one is a copy of the other.
    pub fn backup_refusal(&self) -> Option<String> {
        if !self.data_disputed {
            return None;
        }

        let finding = self
            .get(Degraded)
            .map_or("the members have different data", |condition| &condition.message);
        Some(format!(
            "no backup can be confirmed: {finding}; replace the members whose data is wrong, or pass \
             --skip-verification to back up one of them"
        ))
    }

    /// Returns the size of the newest backup, if it lacks a change that only another backup can store.
    pub fn outdated_backup_bytes(&self) -> Option<i64> {
        let condition = self.get(BackedUp)?;
        (condition.reason == Reason::Outdated.name()).then_some(self.backup.as_ref()?.bytes)
    }
}

/// Adds the backup conditions to `status`. Values that were not observed are copied from `previous`.
pub(super) fn add(
    status: &mut ClusterStatus,
    world: &World,
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) {
    let generation = status.observed_generation;
    let to_condition = |fact: Fact| fact.into_condition(generation, previous, now);
    let previous_condition = |kind| previous?.get(kind).cloned();

    match &world.backups {
        Some(backups) => {
            status.backup.clone_from(&backups.newest);
            status.conditions.extend(backed_up(backups, world).map(to_condition));
            if let Some(state) = &backups.recording {
                status.conditions.push(to_condition(recording(state, world)));
            }
        }
        None => {
            status.backup = previous.and_then(|previous| previous.backup.clone());
            status
                .conditions
                .extend([BackedUp, Recording].into_iter().filter_map(previous_condition));
        }
    }

    let has_same_data = previous.is_some_and(|previous| previous.cluster_id == status.cluster_id);
    if let Some(description) = &world.restored {
        let fact = Fact::new(Restored, true, Reason::Restored, description);
        status.conditions.push(to_condition(fact));
    } else if has_same_data {
        status.conditions.extend(previous_condition(Restored));
    }
}

/// Describes what has changed since the newest backup, if a restore is meant to bring that back and cannot.
fn unrecorded_change(backups: &Backups, world: &World) -> Option<&'static str> {
    let access = backups.access.as_ref()?;
    if access.has_replaced_ca(&world.certificates) {
        return Some("the CAs have");
    }

    // Otherwise the users are as old as the keys, which is what a schedule alone means.
    let is_expected = backups.recording.is_some() || access.authorities.is_some();
    (is_expected && access.precedes(world.auth.as_ref()?)).then_some("users, roles or passwords have")
}

fn backed_up(backups: &Backups, world: &World) -> Option<Fact> {
    if let Some(reason) = &backups.failure {
        return Some(Fact::new(BackedUp, false, Reason::BackupFailed, reason));
    }

    let newest = backups.newest.as_ref()?;
    if let Some(change) = unrecorded_change(backups, world) {
        let message = format!("{change} changed since backup {}, so another backup is due", newest.place);
        return Some(Fact::new(BackedUp, false, Reason::Outdated, message));
    }

    let mut message = format!(
        "backup {} is verified at revision {} ({})",
        newest.place,
        newest.revision,
        amount(newest.bytes)
    );
    if let Some(range) = &newest.restorable
        && !range.other_timelines.is_empty()
    {
        let others = range.other_timelines.join(", ");
        message +=
            &format!("; the store also has timelines that this cluster does not descend from: {others}");
    }

    Some(Fact::new(BackedUp, true, Reason::Verified, message))
}

fn recording(recording: &backups::Recording, world: &World) -> Fact {
    match recording {
        backups::Recording::Starts => {
            Fact::unknown(Recording, Reason::Starting, "the change log recorder is starting")
        }
        backups::Recording::Works => {
            Fact::new(Recording, true, Reason::Recorded, "changes are being written to the backup store")
        }
        backups::Recording::Fails(cause) => {
            let reason = if world.desired.paused {
                Reason::SpecPaused
            } else if world.desired.asleep {
                Reason::Asleep
            } else {
                Reason::NotRecorded
            };
            Fact::new(Recording, false, reason, cause)
        }
    }
}
