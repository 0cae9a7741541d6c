//! The backup conditions. Each is present only when it applies, and none affects `Ready`.

use jiff::Timestamp;

use super::{
    ClusterStatus,
    ConditionType::{BackedUp, Recording, Restored},
    Reason, amount,
    fact::Fact,
};
use crate::{
    World,
    backups::{self, Backups},
};

/// The condition for whether the last backup succeeded.
pub const BACKED_UP: &str = BackedUp.name();
/// The condition for whether the change log is being written to the backup store.
pub const RECORDING: &str = Recording.name();
/// The condition that describes the source and the contents of restored data.
pub const RESTORED: &str = Restored.name();

/// Adds the backup conditions to `status`. Values that were not observed are copied from `previous`.
pub(super) fn add(
    status: &mut ClusterStatus,
    world: &World,
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) {
    let generation = status.observed_generation;
    let new = |fact: Fact| fact.into_condition(generation, previous, now);
    let reported = |kind| previous?.get(kind).cloned();
    match &world.backups {
        Some(backups) => {
            status.backup.clone_from(&backups.newest);
            let facts = backed_up(backups)
                .into_iter()
                .chain(backups.recording.as_ref().map(|state| recording(state, world)));
            status.conditions.extend(facts.map(new));
        }
        None => {
            status.backup = previous.and_then(|previous| previous.backup.clone());
            status.conditions.extend([BackedUp, Recording].into_iter().filter_map(reported));
        }
    }
    let same_data = previous.is_some_and(|previous| previous.cluster_id == status.cluster_id);
    let restored = world
        .restored
        .as_ref()
        .map(|description| new(Fact::new(Restored, true, Reason::Restored, description)));
    status
        .conditions
        .extend(restored.or_else(|| reported(Restored).filter(|_| same_data)));
}

fn backed_up(backups: &Backups) -> Option<Fact> {
    if let Some(reason) = &backups.failure {
        return Some(Fact::new(BackedUp, false, Reason::BackupFailed, reason));
    }
    let newest = backups.newest.as_ref()?;
    let mut message = format!(
        "backup {} is verified at revision {} ({})",
        newest.place,
        newest.revision,
        amount(newest.bytes)
    );
    if let Some(range) = newest.restorable.as_ref().filter(|range| !range.other_timelines.is_empty()) {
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
            let reason = match (world.desired.paused, world.desired.asleep) {
                (true, _) => Reason::SpecPaused,
                (_, true) => Reason::Asleep,
                _ => Reason::NotRecorded,
            };
            Fact::new(Recording, false, reason, cause)
        }
    }
}
