//! Takes a backup by streaming a member's snapshot into the backup store, with only a few parts in memory.

use futures::TryFutureExt;
use jiff::Timestamp;
use quorate_etcd::{Failure, MemberClient, snapshot::SnapshotError};
use quorate_plan::Report;
use tracing::warn;

use super::{
    OnProgress,
    continuity::{Position, locate, recent},
    layout::{BackupLocation, FORMAT, HashKv, Manifest, Owner},
    retry::retry_on_timeout,
    store::{Store, StoreError},
    timeline::{Header, Lineage, TimelineId},
};

/// The number of revisions whose digests a manifest holds.
const RECENT: i64 = 16;

/// An error taking a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A request to the member failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The snapshot stream failed.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A request to the backup store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Selects the member to take a backup from: the healthy voting follower with the highest applied index. The
/// leader is used only if there is no such follower, so that the backup does not slow down writes.
pub fn source<'m, M>(members: impl IntoIterator<Item = (M, &'m Report)>) -> Option<M> {
    let voters = members.into_iter().filter(|(_, report)| report.ready && !report.learner);
    let rank = |report: &Report| (report.leader != Some(report.id), report.applied_index);
    voters.max_by_key(|(_, report)| rank(report)).map(|(member, _)| member)
}

/// Takes an unverified backup from a member. The backup is complete once its manifest is written.
///
/// Only a `hashed` backup can be verified later. The member applies no writes while it computes the hash.
///
/// # Errors
/// Returns an error if the member or the store fails. Any data left in the store has no manifest, so it does
/// not count as a backup.
pub(super) async fn take(
    member: &MemberClient,
    store: &Store,
    (owner, lineage): (Owner, Lineage),
    hashed: bool,
    on_progress: OnProgress<'_>,
) -> Result<(BackupLocation, Manifest), BackupError> {
    let (timeline, lineage) = timeline(member, store, &owner, lineage).await?;
    // A linearizable read ensures that the member has applied every write acknowledged so far.
    let (_, before) = retry_on_timeout(|| member.revision()).await?;
    let recent = recent(member, before - RECENT + 1, before).await?;
    // Hash before taking the snapshot, so that the snapshot contains the hashed revision.
    let mut hash_kv = None;
    if hashed {
        on_progress("hashing", 0, 0);
        hash_kv =
            retry_on_timeout(|| member.read_database()).and_then(|()| member.current_hash_kv()).await.ok();
    }
    let hash_kv = hash_kv.map(|(revision, (hash, compacted))| HashKv { revision, hash, compacted });
    let snapshot = member.snapshot().await?;
    let time = Timestamp::from_millisecond(Timestamp::now().as_millisecond() + 1).unwrap_or(Timestamp::MAX);
    let report = retry_on_timeout(|| member.report()).await?;
    if report.cluster_id != timeline.cluster_id {
        return Err(member.other_cluster(report.cluster_id).into());
    }
    let location = BackupLocation::on_timeline(store.prefix(), owner, timeline, time);
    if let Some(lineage) = lineage {
        store.begin_timeline(location.timeline_dir(), &Header { started: time, lineage }).await?;
    }
    let plain_size = snapshot.size();
    let (size, sha256) = store.upload::<BackupError>(snapshot, &location, on_progress).await?;
    let manifest = Manifest {
        format: FORMAT,
        time,
        size,
        sha256,
        revision: before,
        highest_revision: report.revision,
        hash_kv,
        etcd_version: report.version,
        cluster_id: report.cluster_id,
        authentication: None,
        verified: None,
        bad: false,
    };
    let manifest = store.complete(&location, manifest, recent, plain_size).await?;
    Ok((location, manifest))
}

/// Returns the timeline that a backup of the member belongs to and, if that timeline is new, its lineage.
async fn timeline(
    member: &MemberClient,
    store: &Store,
    owner: &Owner,
    restored: Lineage,
) -> Result<(TimelineId, Option<Lineage>), BackupError> {
    let position = match locate::<BackupError>(store, owner, member).await {
        // Credentials that may only add backups cannot continue a change log either, so nothing can be spliced.
        Err(BackupError::Store(error)) if error.is_listing_denied() => {
            Position::After(retry_on_timeout(|| member.revision()).await?.0.into())
        }
        located => located?,
    };
    Ok(match position {
        Position::On(timeline) => (timeline.id, None),
        Position::After(id) => (id, None),
        Position::Branched(id, lineage) => {
            warn!(
                timeline = %id,
                "starting a new timeline, because the cluster's history differs from the backup store's: its data \
                 was rolled back or copied"
            );
            (id, Some(lineage))
        }
        Position::New(cluster_id, others) => {
            if restored == Lineage::default() && !others.is_empty() {
                warn!(
                    cluster = %owner,
                    "the backup store has backups of an earlier cluster with this name, which this cluster does not \
                     descend from; see `quorate backup list`"
                );
            }
            // A restore knows only the ID of the cluster that it replaces, and not that cluster's last timeline.
            let last =
                |former: TimelineId| others.iter().rfind(|id| id.cluster_id == former.cluster_id).copied();
            let replaces = restored.replaces.map(|former| last(former).unwrap_or(former));
            (cluster_id.into(), Some(Lineage { replaces, ..restored }))
        }
    })
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterId, MemberId};

    use super::*;

    #[test]
    fn the_most_up_to_date_follower_is_the_source() {
        let report = |id, applied_index, ready, learner| Report {
            id: MemberId(id),
            cluster_id: ClusterId(1),
            leader: Some(MemberId(1)),
            term: 2,
            learner,
            raft_index: 90,
            applied_index,
            db_size: 0,
            db_size_in_use: 0,
            version: "3.6.16".into(),
            storage: None,
            downgrade: None,
            cluster_version: None,
            raft_snapshots: None,
            revision: 5,
            alarms: Vec::new(),
            ready,
        };
        let [leader, behind, down] =
            [report(1, 90, true, false), report(2, 80, true, false), report(3, 90, false, false)];
        let [follower, learner] = [report(4, 89, true, false), report(5, 90, true, true)];
        let all = [&leader, &behind, &down, &follower, &learner];
        assert_eq!(source(all.map(|item| (item.id.0, item))), Some(4));
        assert_eq!(source([(1, &leader), (3, &down), (5, &learner)]), Some(1), "there is no other voter");
        assert_eq!(source([(3, &down)]), None);
    }
}
