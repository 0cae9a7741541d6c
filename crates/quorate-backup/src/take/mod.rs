//! Takes a backup by streaming a member's snapshot into the backup store, with only a few parts in memory.

pub(crate) mod confirm;
pub(crate) mod continuity;
pub(crate) mod job;

use std::path::Path;

use jiff::Timestamp;
use quorate_etcd::{Failure, MemberClient, snapshot::SnapshotError};
use quorate_plan::Report;
use quorate_plan::backups::AccessState;
use tracing::warn;

use self::{
    confirm::Sender,
    continuity::{Position, locate},
};
use crate::{
    OnProgress,
    etcd::retry::retry_on_timeout,
    format::layout::{BackupLocation, FORMAT, Manifest, Owner},
    history::HistoryReader,
    inventory::announce::timeline_ends,
    store::{Store, StoreError},
    timeline::{Header, Intent, Lineage, Provenance, Timeline, TimelineId, new_header},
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
    confirm::sources(members).into_iter().next()
}

/// The cluster that is backed up.
#[derive(Debug, Clone, Copy)]
pub struct LiveCluster<'c> {
    /// The member that sends the snapshot, unless the others show that its data is corrupt.
    pub member: &'c MemberClient,
    /// The other healthy voters, in the order of [`sources`](crate::sources).
    pub others: &'c [MemberClient],
    /// Where the cluster's data came from.
    pub provenance: Provenance,
}

/// What the manifest of a new backup says about retention.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lifetime<'l> {
    /// See [`Manifest::retention`].
    pub retention: Option<&'l str>,
    /// See [`Manifest::expires`].
    pub expires: Option<Timestamp>,
    /// See [`Manifest::is_interim`].
    pub is_interim: bool,
}

/// Takes an unverified backup from a member. The backup is complete once its manifest is written.
///
/// Only a `hashed` backup is confirmed, and can be verified later.
///
/// # Errors
/// Returns an error if the member or the store fails. Any data left in the store has no manifest, so it does
/// not count as a backup.
pub(super) async fn take(
    cluster: LiveCluster<'_>,
    store: &Store,
    owner: Owner,
    Lifetime { retention, expires, is_interim }: Lifetime<'_>,
    hashed: bool,
    scratch: &Path,
    on_progress: OnProgress<'_>,
) -> Result<(BackupLocation, Manifest), BackupError> {
    // Hash first, so that the snapshot contains the hashed revision, and a corrupt member is not taken for a rollback.
    let Sender { member, hash_kv, confirmed } = if hashed {
        on_progress("hashing", 0, 0);
        confirm::choose(cluster.member, cluster.others).await?
    } else {
        Sender { member: cluster.member, hash_kv: None, confirmed: false }
    };

    let mut history = HistoryReader::new(member, scratch);
    let placed = place(&mut history, store, &owner, cluster.provenance).await;
    history.release().await;
    let (timeline, placement) = placed?;

    // A linearizable read ensures that the member has applied every write acknowledged so far.
    let (_, before) = retry_on_timeout(|| member.revision()).await?;
    let mut history = HistoryReader::new(member, scratch);
    let recent = history.digests(before - RECENT + 1, before).await?;
    history.release().await;

    let keys = member.key_count().await.ok();

    let auth_status = retry_on_timeout(|| member.auth_status()).await.ok();
    let snapshot = member.snapshot().await?;
    let time = Timestamp::from_millisecond(Timestamp::now().as_millisecond() + 1).unwrap_or(Timestamp::MAX);
    let report = retry_on_timeout(|| member.report()).await?;
    if report.cluster_id != timeline.cluster_id {
        return Err(member.other_cluster(report.cluster_id).into());
    }

    let location = BackupLocation::on_timeline(store.prefix(), owner, timeline, time);
    let (header, logged) = match placement {
        Placement::Continues { header, logged } => {
            let has_history_since_log =
                matches!((hash_kv, logged), (Some(hash), Some(end)) if hash.compacted <= end);
            (header, if has_history_since_log { logged } else { None })
        }
        Placement::Begins { existing, provenance } => {
            let header = new_header(&existing, timeline, provenance, time);
            store.begin_timeline(location.timeline_dir(), &header).await?;
            (Some(header), None)
        }
    };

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
        is_damaged: false,
        confirmed,
        keys,
        size_in_use: Some(report.db_size_in_use),
        access: auth_status.map(|(is_auth_enabled, auth_revision)| {
            Box::new(AccessState { is_auth_enabled, auth_revision, authorities: store.included_cas() })
        }),
        retention: retention.map(str::to_owned),
        expires,
        is_interim,
        logged,
    };
    let manifest = store.complete(&location, manifest, header, recent, plain_size).await?;
    Ok((location, manifest))
}

/// How a backup relates to its timeline.
enum Placement {
    /// The timeline exists, and its change log ends at the revision `logged`.
    Continues {
        header: Option<Header>,
        logged: Option<i64>,
    },
    Begins {
        existing: Vec<Timeline>,
        provenance: Provenance,
    },
}

/// Returns the timeline that a backup of the member belongs to.
async fn place(
    history: &mut HistoryReader<'_>,
    store: &Store,
    owner: &Owner,
    restored: Provenance,
) -> Result<(TimelineId, Placement), BackupError> {
    let member = history.member;
    let position = match locate::<BackupError>(store, owner, history).await {
        // Credentials that may only add backups cannot continue a change log either, so nothing can be spliced.
        Err(BackupError::Store(error)) if error.is_listing_denied() => {
            let (cluster_id, _) = retry_on_timeout(|| member.revision()).await?;
            return Ok((cluster_id.into(), Placement::Continues { header: None, logged: None }));
        }
        located => located?,
    };

    let (id, provenance) = match position {
        Position::On(timeline) | Position::After(timeline) => {
            let header = timeline.effective_header();
            let logged = timeline.log.last_revision();
            return Ok((timeline.id, Placement::Continues { header, logged }));
        }
        Position::Branched(id, lineage) => {
            warn!(
                timeline = %id,
                "starting a new timeline, because the cluster's history differs from the backup store's: its data \
                 was rolled back, copied or superseded"
            );
            (id, Provenance::from(lineage).declaring(Some(Intent::Independent)))
        }
        Position::New(cluster_id) => (cluster_id.into(), restored),
    };

    let mut existing = timeline_ends(store, owner).await?;
    existing.retain(|timeline| timeline.id != id);
    if provenance.lineage == Lineage::default() && !existing.is_empty() {
        warn!(
            cluster = %owner,
            "the backup store has backups of an earlier cluster with this name, which this cluster does not \
             descend from; see `quorate backup list`"
        );
    }

    Ok((id, Placement::Begins { existing, provenance }))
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
