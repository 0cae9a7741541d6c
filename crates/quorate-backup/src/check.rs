//! Reads what a backup store can restore, for a cluster's status and for `quorate backup list`.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    ClusterId,
    backups::{Restorable, StoreCheck, VerifiedBackup},
};

use crate::{
    announce::announce,
    layout::{BackupLocation, Owner, owner_directory},
    store::{Store, StoreError},
    timeline::{Provenance, Range, StoredTimeline, TimelineId, is_superseded, unrelated},
};

/// The maximum number of other timelines in a status.
const MAX_LISTED: usize = 10;
const ADVICE: &str = "run `quorate backup` to take a new one";

/// Returns the pause between two checks of a backup store. A large store is checked less often.
pub fn check_interval(last_duration: Duration) -> Duration {
    last_duration.saturating_mul(50).clamp(Duration::from_secs(20), Duration::from_secs(900))
}

/// Like [`check_store`], and first tells the store of the cluster's last restore.
pub async fn announce_and_check(
    store: &Store,
    owner: &Owner,
    (cluster_id, provenance): (ClusterId, Provenance),
    expected: Option<String>,
) -> StoreCheck {
    match announce(store, owner, cluster_id, provenance).await {
        Ok(()) => check_store(store, owner, cluster_id, expected).await,
        Err(error) => StoreCheck::failed(expected, &error),
    }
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
    let directory = store.named(&owner_directory(store.prefix(), owner));
    let lost = expected.as_deref().and_then(|path| {
        let time = BackupLocation::of_dir(path).filter(|known| known.cluster_id == cluster_id)?.time;
        let problem = match (path.starts_with(&format!("{directory}/")), verified) {
            (false, None) => format!("{directory} has no verified backup of this cluster"),
            (true, _) if verified.is_none_or(|(backup, _)| backup.place.time < time) => {
                format!("backup {path} is missing from the backup store or is damaged or archived")
            }
            _ => return None,
        };
        Some(format!("{problem}; {ADVICE}"))
    });
    let damage = timelines.as_ref().and_then(|timeline| {
        let (backup, _) =
            timeline.usable().next_back().filter(|(backup, _)| timeline.details(backup).failed_audit)?;
        let path = store.address(&backup.place);
        Some(format!(
            "`quorate backup verify` found damage in backup {path} or in the change log after it; {ADVICE}"
        ))
    });
    let superseded = timelines.as_ref().filter(|timeline| is_superseded(&others, timeline)).map(|_| {
    format!("a restore would not use this cluster's last backup, because another cluster has superseded it; {ADVICE}")
});
    let shortfall = timelines.as_ref().and_then(|timelines| timelines.reach(None)?.shortfall);
    let shortfall = shortfall.map(|reason| format!("the latest data cannot be restored: {reason}"));
    let newest = timelines.as_ref().zip(verified).map(|(timelines, (backup, manifest))| VerifiedBackup {
        place: store.address(&backup.place),
        revision: manifest.revision,
        bytes: manifest.size.cast_signed(),
        time: format!("{:.3}", manifest.time),
        restorable: timelines.ranges().pop().filter(|_| damage.is_none()).map(|Range { from, until }| {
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
    StoreCheck { expected, newest, problem: lost.or(shortfall).or(damage).or(superseded) }
}

/// Loads the newest timeline of a cluster ID completely, and the headers of the other timelines.
async fn load(
    store: &Store,
    owner: &Owner,
    cluster_id: ClusterId,
) -> Result<(Option<StoredTimeline>, Vec<StoredTimeline>), StoreError> {
    let mut directories = store.timelines_of(owner).await?;
    let Some(timelines) = directories.iter().rposition(|(id, _)| id.cluster_id == cluster_id) else {
        return Ok((None, Vec::new()));
    };
    let timelines = full_timeline(store, directories.remove(timelines), 1).await?;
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
pub async fn catalog(
    store: &Store,
    of: Option<&Owner>,
) -> Result<BTreeMap<Owner, Vec<StoredTimeline>>, StoreError> {
    let mut clusters = BTreeMap::new();
    if let Some(owner) = of {
        clusters.insert(owner.clone(), store.timelines_of(owner).await?);
    }
    if clusters.values().all(Vec::is_empty) {
        let locations = store.discover().await?;
        for group in locations.chunk_by(|one, other| one.owner == other.owner) {
            if let Some(first) = group.first().filter(|first| of.is_none_or(|of| *of == first.owner)) {
                clusters.insert(first.owner.clone(), store.timelines_beside(group).await?);
            }
        }
    }
    let mut inventory = BTreeMap::new();
    for (owner, directories) in clusters {
        let mut timelines = Vec::new();
        for directory in directories {
            timelines.push(full_timeline(store, directory, usize::MAX).await?);
        }
        timelines.sort_by_key(|timeline| timeline.started());
        inventory.extend(timelines.iter().any(|timeline| !timeline.is_empty()).then_some((owner, timelines)));
    }
    Ok(inventory)
}

/// Loads a timeline, with all details of its `inspected` newest backups.
async fn full_timeline(
    store: &Store,
    directory: (TimelineId, String),
    inspected: usize,
) -> Result<StoredTimeline, StoreError> {
    let mut timeline = store.timeline(directory, usize::MAX).await?;
    store.inspect(&mut timeline, inspected).await?;
    store.load_log(&mut timeline, None, None).await?;
    Ok(timeline)
}
