//! Reads what a backup store can restore, for a cluster's status and for `quorate backup list`.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    ClusterId,
    backups::{Restorable, StoreCheck, VerifiedBackup},
};

use crate::{
    layout::{BackupLocation, Owner, owner_directory},
    store::{Store, StoreError},
    timeline::{Range, Timeline, TimelineId, unrelated},
};

/// The maximum number of other timelines in a status.
const MAX_LISTED: usize = 10;

/// Returns the pause between two checks of a backup store. A large store is checked less often.
pub fn check_interval(last_duration: Duration) -> Duration {
    last_duration.saturating_mul(50).clamp(Duration::from_secs(20), Duration::from_secs(900))
}

/// Checks what can be restored of the cluster with this ID. `expected` is the location of its newest known backup.
pub async fn check_store(
    store: &Store,
    owner: &Owner,
    cluster_id: ClusterId,
    expected: Option<String>,
) -> StoreCheck {
    let checked = Timestamp::now();
    let (timelines, others) = match load(store, owner, cluster_id).await {
        Ok(loaded) => loaded,
        Err(error) => return StoreCheck::failed(expected, &error),
    };
    let verified = timelines
        .as_ref()
        .and_then(|timelines| timelines.usable().rfind(|(_, manifest)| manifest.verified.is_some()));
    // A backup that was taken to another store is not expected in this one.
    let location = store.named(&owner_directory(store.prefix(), owner));
    let lost = expected.as_deref().filter(|path| path.starts_with(&format!("{location}/"))).filter(|path| {
        let is_newer =
            |path: BackupLocation| verified.is_none_or(|(backup, _)| backup.place.time < path.time);
        BackupLocation::of_dir(path).filter(|path| path.cluster_id == cluster_id).is_some_and(is_newer)
    });
    let lost = lost.map(|path| {
        format!("backup {path} is missing from the backup store or is damaged; run `quorate backup` to take a new one")
    });
    let shortfall = timelines.as_ref().and_then(|timelines| timelines.reach(None)?.shortfall);
    let shortfall = shortfall.map(|reason| format!("the latest data cannot be restored: {reason}"));
    let newest = timelines.as_ref().zip(verified).map(|(timelines, (backup, manifest))| VerifiedBackup {
        place: store.address(&backup.place),
        revision: manifest.revision,
        bytes: manifest.size.cast_signed(),
        time: format!("{:.3}", manifest.time),
        restorable: timelines.ranges().pop().map(|Range { from, until }| {
            Box::new(Restorable {
                timeline: timelines.id.to_string(),
                from: format!("{:.3}", from.time),
                until: format!("{:.3}", until.time),
                from_revision: from.revision,
                until_revision: until.revision,
                checked: format!("{checked:.0}"),
                other_timelines: unrelated(&others, timelines).into_iter().take(MAX_LISTED).collect(),
            })
        }),
    });
    StoreCheck { expected, newest, problem: lost.or(shortfall) }
}

/// Loads the newest timeline of a cluster ID completely, and the headers of the other timelines.
async fn load(
    store: &Store,
    owner: &Owner,
    cluster_id: ClusterId,
) -> Result<(Option<Timeline>, Vec<Timeline>), StoreError> {
    let mut directories = store.timelines_of(owner).await?;
    let Some(timelines) = directories.iter().rposition(|(id, _)| id.cluster_id == cluster_id) else {
        return Ok((None, Vec::new()));
    };
    let timelines = full_timeline(store, directories.remove(timelines)).await?;
    let mut others = Vec::new();
    for directory in directories {
        others.push(store.timeline(directory, 0).await?);
    }
    Ok((Some(timelines), others))
}

/// Loads the timelines of one cluster, or of all clusters, completely. Each cluster's timelines are oldest first.
///
/// # Errors
/// Returns an error if the backup store cannot be read.
pub async fn inventory(
    store: &Store,
    of: Option<&Owner>,
) -> Result<BTreeMap<Owner, Vec<Timeline>>, StoreError> {
    let mut clusters = BTreeMap::new();
    if let Some(owner) = of {
        clusters.insert(owner.clone(), store.timelines_of(owner).await?);
    }
    if clusters.values().all(Vec::is_empty) {
        let locations = store.discover().await?;
        let groups = locations.chunk_by(|one, other| one.owner == other.owner);
        let found = groups
            .filter_map(|group| Some((group.first()?.owner.clone(), Store::timelines_around(group.iter()))));
        clusters = found.filter(|(owner, _)| of.is_none_or(|of| of == owner)).collect();
    }
    let mut inventory = BTreeMap::new();
    for (owner, directories) in clusters {
        let mut timelines = Vec::new();
        for directory in directories {
            timelines.push(full_timeline(store, directory).await?);
        }
        timelines.retain(|timeline| !timeline.is_empty());
        timelines.sort_by_key(Timeline::started);
        inventory.extend((!timelines.is_empty()).then_some((owner, timelines)));
    }
    Ok(inventory)
}

async fn full_timeline(store: &Store, directory: (TimelineId, String)) -> Result<Timeline, StoreError> {
    let mut timeline = store.timeline(directory, usize::MAX).await?;
    store.load_log(&mut timeline, None, None).await?;
    Ok(timeline)
}
