//! Reads what a backup store can restore, for a cluster's status and for `quorate backup list`.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    ClusterId, EtcdVersion,
    backups::{Restorable, StoreCheck, VerifiedBackup},
};
use serde::{Deserialize, Serialize};

use super::announce::announce;
use crate::{
    format::layout::{BackupLocation, Owner, RecoveryTarget, owner_directory},
    schedule::is_future,
    store::{Store, StoreError},
    timeline::{
        Intent, Provenance, Range, Refusal, Selection, Timeline, head, is_superseded, select, unrelated,
    },
};

/// The maximum number of other timelines in a status.
const MAX_LISTED: usize = 10;
const ADVICE: &str = "run `quorate backup` to take a new one";

/// Returns the pause between two checks of a backup store. A large store is checked less often.
pub(crate) fn check_interval(last_duration: Duration) -> Duration {
    last_duration
        .saturating_mul(50)
        .clamp(Duration::from_secs(20), Duration::from_secs(900))
}

/// Spaces the checks of a store by what they usually cost.
#[derive(Debug, Default)]
pub struct CheckPace {
    previous: Duration,
}

impl CheckPace {
    /// Returns the pause after a check that took `duration`.
    pub fn pause_after(&mut self, duration: Duration, has_problem: bool) -> Duration {
        // One slow check shows a busy machine or a timeout, and not a large store.
        let usual = duration.min(self.previous);
        self.previous = duration;

        // An administrator who fixes the problem is waiting for the status to confirm that.
        check_interval(if has_problem { usual / 10 } else { usual })
    }
}

/// The cluster whose store is checked. The operator sends this to a recorder as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckRequest {
    /// The ID of the cluster.
    pub cluster_id: ClusterId,
    /// The cluster's last restore.
    pub provenance: Provenance,
    /// The etcd version that would run on the restored data.
    pub version: Option<EtcdVersion>,
    /// The location of the cluster's newest known backup.
    pub expected: Option<String>,
}

/// The result of a check. A check Pod writes it as its termination message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Checked {
    /// What the status shows.
    #[serde(flatten)]
    pub status: StoreCheck,
    /// Whether a restore would fail or is unverified, and a new backup would fix that.
    pub needs_backup: bool,
}

impl From<StoreCheck> for Checked {
    fn from(status: StoreCheck) -> Self {
        Self { status, needs_backup: false }
    }
}

/// Tells the store of the cluster's last restore, and checks what a restore after a total loss would do.
pub async fn announce_and_check(store: &Store, owner: &Owner, request: &CheckRequest) -> Checked {
    try_check(store, owner, request)
        .await
        .unwrap_or_else(|error| StoreCheck::failed(request.expected.clone(), &error).into())
}

async fn try_check(store: &Store, owner: &Owner, request: &CheckRequest) -> Result<Checked, StoreError> {
    announce(store, owner, request.cluster_id, request.provenance).await?;
    let timelines = load(store, owner, request.cluster_id).await?;
    Ok(evaluate(store, owner, request, timelines))
}

/// Checks what can be restored of the cluster with this ID. `expected` is the location of its newest known backup.
pub async fn check_store(
    store: &Store,
    owner: &Owner,
    cluster_id: ClusterId,
    expected: Option<String>,
) -> StoreCheck {
    let request = CheckRequest { cluster_id, provenance: Provenance::default(), version: None, expected };
    announce_and_check(store, owner, &request).await.status
}

/// Derives the result from the timelines of the cluster's name, of which the cluster's own is the last.
fn evaluate(store: &Store, owner: &Owner, request: &CheckRequest, mut timelines: Vec<Timeline>) -> Checked {
    let loss = describe_loss(store, owner, request, timelines.last());
    let damage = timelines.last().and_then(|own| describe_damage(store, own));

    timelines.iter_mut().for_each(Timeline::exclude_damaged);
    let own = timelines.last();
    let newest = own.and_then(|own| newest_verified(store, &timelines, own, damage.is_some()));

    let mut ambiguity = None;
    let mut refusal = None;
    if let Some(own) = own {
        match dry_run(&timelines, own, request.version) {
            Ok(()) => {}
            Err(None | Some(Refusal::Ambiguous(_))) => ambiguity = Some(describe_choice(&timelines, own)),
            Err(Some(other)) => refusal = Some(describe_refusal(&other)),
        }
    }

    // Before its first backup, a restored cluster has no `BackedUp` condition.
    let is_reported = loss.is_some() || own.is_some_and(|own| !own.is_empty());
    let curable = loss.or(damage).or(refusal).map(|problem| format!("{problem}; {ADVICE}"));

    // The recorder also builds on a backup whose verification was interrupted.
    let is_unverified = newest.is_none() && own.is_some_and(|own| !own.log.segments.is_empty());
    // A backup of a superseded cluster would make the restore of its successor ambiguous.
    let needs_backup = (curable.is_some() || is_unverified) && ambiguity.is_none();

    let problem = if is_reported { ambiguity.or(curable) } else { None };
    let access = own.and_then(|own| own.usable().next_back()?.1.access.clone());
    Checked {
        status: StoreCheck { expected: request.expected.clone(), newest, problem, access },
        needs_backup,
    }
}

fn newest_verified(
    store: &Store,
    timelines: &[Timeline],
    own: &Timeline,
    is_damaged: bool,
) -> Option<VerifiedBackup> {
    let (backup, manifest) = own.usable().rfind(|(backup, _)| backup.is_verified())?;
    let restorable = if is_damaged {
        None
    } else {
        restorable_range(timelines, own)
    };

    Some(VerifiedBackup {
        place: store.address(&backup.location),
        revision: manifest.revision,
        bytes: manifest.size.cast_signed(),
        time: format!("{:.3}", manifest.time),
        restorable: restorable.map(Box::new),
    })
}

fn restorable_range(timelines: &[Timeline], own: &Timeline) -> Option<Restorable> {
    let Range { from, until } = own.complete_ranges().pop()?;
    Some(Restorable {
        timeline: own.id.to_string(),
        from: format!("{:.3}", from.time),
        until: format!("{:.3}", until.time),
        from_revision: from.revision,
        until_revision: until.revision,
        checked: format!("{:.0}", own.loaded),
        other_timelines: unrelated(timelines, own).into_iter().take(MAX_LISTED).collect(),
    })
}

/// Selects as a restore after a total loss would. Fails without a refusal if that restore would use another history.
fn dry_run(
    timelines: &[Timeline],
    own: &Timeline,
    version: Option<EtcdVersion>,
) -> Result<(), Option<Refusal>> {
    let timeline = (own.intent() == Some(Intent::Drill)).then_some(own.id);
    let selection = Selection { timeline, version, ..Selection::default() };
    if head(timelines, &selection)?.id != own.id {
        return Err(None);
    }

    select(timelines, None, &selection)?;
    Ok(())
}

/// Describes the damage that is recorded for the newest usable backup.
fn describe_damage(store: &Store, own: &Timeline) -> Option<String> {
    let (backup, _) = own.usable().next_back()?;
    if !backup.failed_audit {
        return None;
    }

    let path = store.address(&backup.location);
    Some(format!(
        "a restore or `quorate backup verify` found damage in backup {path} or in the change log after it"
    ))
}

fn describe_refusal(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Unreachable { reason, .. } => format!("the latest data cannot be restored: {reason}"),
        Refusal::Version { backup, cluster } => {
            format!("the last backup was taken with etcd {backup}, which etcd {cluster} cannot read")
        }
        other => format!("a restore would be refused: {other}"),
    }
}

fn describe_choice(timelines: &[Timeline], own: &Timeline) -> String {
    let problem = if is_superseded(timelines, own) {
        "a restore would not use this cluster's last backup, because another cluster has superseded it"
    } else {
        "a restore needs a choice, because the backup store has several histories with this cluster's name"
    };

    format!(
        "{problem}; compare them with `quorate backup list`, and run `quorate backup choose` for the cluster that is \
         to continue (this one has timeline {})",
        own.id
    )
}

/// Describes the loss of the expected backup, unless a later one has taken its place.
fn describe_loss(
    store: &Store,
    owner: &Owner,
    request: &CheckRequest,
    own: Option<&Timeline>,
) -> Option<String> {
    let path = request.expected.as_deref()?;
    let expected = BackupLocation::from_dir(path)?;
    if expected.cluster_id != request.cluster_id {
        return None;
    }

    let mut verified = own
        .into_iter()
        .flat_map(|own| &own.backups)
        .filter(|backup| backup.is_verified());

    let directory = store.url_for(&owner_directory(store.prefix(), owner));
    let is_in_this_store = path.starts_with(&format!("{directory}/"));
    if !is_in_this_store {
        return match verified.next() {
            Some(_) => None,
            None => Some(format!("{directory} has no verified backup of this cluster")),
        };
    }

    let now = own.map(|own| own.loaded).unwrap_or_default();
    if verified.any(|backup| is_same_or_newer(backup.location.time, expected.time, now)) {
        return None;
    }

    Some(format!("backup {path} is missing from the backup store or is damaged or archived"))
}

/// Compares the times of two backups. A time in the future comes from a wrong clock, and counts as the older one.
fn is_same_or_newer(time: Timestamp, expected: Timestamp, now: Timestamp) -> bool {
    if time == expected {
        return true;
    }

    !is_future(time, now) && (time > expected || is_future(expected, now))
}

/// Loads the ends of the other timelines, and then the newest timeline of a cluster ID. Returns nothing without that one.
async fn load(store: &Store, owner: &Owner, cluster_id: ClusterId) -> Result<Vec<Timeline>, StoreError> {
    let mut directories = store.timelines_of(owner).await?;
    let Some(position) = directories.iter().rposition(|(id, _)| id.cluster_id == cluster_id) else {
        return Ok(Vec::new());
    };

    let mut own = store.timeline(directories.remove(position), usize::MAX).await?;
    let newest = own.backups.len().saturating_sub(1);
    store.inspect(&mut own, newest..).await?;
    store.sample_log(&mut own).await?;
    if let Some(range) = own.ranges().pop() {
        store.load_end(&mut own, range).await?;
    }

    // A cluster without a backup of its own is restored from any point of its parent.
    let parent = match &own.header {
        Some(header) if own.is_empty() => header.lineage.parent,
        _ => None,
    };

    let mut timelines = Vec::new();
    for directory in directories {
        let Some(parent) = parent.filter(|parent| parent.timeline == directory.0) else {
            timelines.push(store.timeline_end(directory).await?);
            continue;
        };

        let mut timeline = store.timeline(directory, usize::MAX).await?;
        let base = timeline.base_point(Some(RecoveryTarget::Revision(parent.revision)));
        store.load_log(&mut timeline, base, None).await?;
        timelines.push(timeline);
    }

    timelines.push(own);
    Ok(timelines)
}

/// Loads the timelines of one cluster, or of all clusters, completely. Each cluster's timelines are oldest first.
/// The store is searched only if it has no directory for `owner`.
///
/// # Errors
/// Returns an error if the backup store cannot be read.
pub async fn catalog(
    store: &Store,
    owner: Option<&Owner>,
) -> Result<Result<BTreeMap<Owner, Vec<Timeline>>, Refusal>, StoreError> {
    let mut clusters = BTreeMap::new();
    if let Some(owner) = owner {
        clusters.insert(owner.clone(), store.timelines_of(owner).await?);
    }

    if clusters.values().all(Vec::is_empty) {
        let locations = store.discover().await?;
        for group in locations.chunk_by(|a, b| a.owner == b.owner) {
            if let Some(first) = group.first()
                && owner.is_none_or(|owner| *owner == first.owner)
            {
                match store.timelines_beside(group).await? {
                    Ok(directories) => clusters.insert(first.owner.clone(), directories),
                    Err(refusal) => return Ok(Err(refusal)),
                };
            }
        }
    }

    let mut inventory = BTreeMap::new();
    for (owner, directories) in clusters {
        let mut timelines = Vec::new();
        for directory in directories {
            let mut timeline = store.timeline(directory, usize::MAX).await?;
            store.inspect(&mut timeline, ..).await?;
            store.load_log(&mut timeline, None, None).await?;
            timelines.push(timeline);
        }

        timelines.sort_by_key(|timeline| timeline.started());
        if timelines.iter().any(|timeline| !timeline.is_empty()) {
            inventory.insert(owner, timelines);
        }
    }

    Ok(Ok(inventory))
}

#[test]
fn only_a_store_that_stays_slow_and_has_no_problem_is_checked_less_often() {
    let mut pace = CheckPace::default();
    for (seconds, has_problem, pause) in [(0, false, 20), (3, false, 20), (3, false, 150), (3, true, 20)] {
        assert_eq!(pace.pause_after(Duration::from_secs(seconds), has_problem).as_secs(), pause);
    }
}
