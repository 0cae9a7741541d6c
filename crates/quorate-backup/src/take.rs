//! Taking a backup: from a member straight into a store, with a few parts in memory.

use futures::TryFutureExt;
use jiff::Timestamp;
use quorate_etcd::{
    Failure, MemberClient,
    snapshot::{Snapshot, SnapshotError},
};
use quorate_plan::Report;

use super::{
    OnProgress,
    layout::{FORMAT, HashKv, Manifest, Owner, Place},
    retry::retry_on_timeout,
    store::{Store, StoreError},
};

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The member does not answer.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// It does not send its data to the end.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The store does not take it.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The member to take a backup from: a voter that serves and is as far as any other, and the leader only if it is alone. What a
/// backup costs is then no matter of writes.
pub fn source<'m, M>(members: impl IntoIterator<Item = (M, &'m Report)>) -> Option<M> {
    let voters = members.into_iter().filter(|(_, report)| report.ready && !report.learner);
    let rank = |report: &Report| (report.leader != Some(report.id), report.applied_index);
    voters.max_by_key(|(_, report)| rank(report)).map(|(member, _)| member)
}

/// Takes a backup through a member. It is there once its manifest is, and not verified yet. Only one that is `hashed` can
/// be, and the member applies no write while it hashes.
///
/// # Errors
/// When the member or the store fails. What is left in the store then has no manifest, so it is no backup.
pub(super) async fn take(
    member: &MemberClient,
    store: &Store,
    owner: Owner,
    hashed: bool,
    on_progress: OnProgress<'_>,
) -> Result<(Place, Manifest), BackupError> {
    // Read linearizably, so that the member has by now all that was acknowledged before.
    retry_on_timeout(|| member.members()).await?;
    let before = retry_on_timeout(|| member.report()).await?.revision;
    // First, so that the snapshot has the revision of the hash.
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
    let place = Place::new(store.prefix(), owner, report.cluster_id, time);
    let manifest = Manifest {
        format: FORMAT,
        time,
        size: snapshot.size(),
        sha256: upload(snapshot, store, &place, on_progress).await?,
        revision: before,
        highest_revision: report.revision,
        hash_kv,
        etcd_version: report.version,
        cluster_id: report.cluster_id,
        authentication: None,
        verified: None,
        bad: false,
    };
    store.publish(&place, &manifest).await?;
    Ok((place, manifest))
}

/// Gives the SHA-256 of what was written.
async fn upload(
    mut snapshot: Snapshot,
    store: &Store,
    place: &Place,
    on_progress: OnProgress<'_>,
) -> Result<String, BackupError> {
    let size = snapshot.size();
    let mut upload = store.write(place, size).await?;
    let sent = async {
        let mut done = 0;
        while let Some(part) = snapshot.part().await? {
            upload.write(part.blob()).await?;
            done += part.blob().len() as u64;
            on_progress("uploading", done, size);
        }
        Ok::<_, BackupError>(())
    };
    if let Err(error) = sent.await {
        upload.abort().await;
        return Err(error);
    }
    upload.finish().await?;
    Ok(snapshot.sha256())
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterId, MemberId};

    use super::*;

    #[test]
    fn a_follower_that_is_up_to_date_gives_the_backup() {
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
        assert_eq!(source(all.map(|one| (one.id.0, one))), Some(4));
        assert_eq!(source([(1, &leader), (3, &down), (5, &learner)]), Some(1), "there is no other voter");
        assert_eq!(source([(3, &down)]), None);
    }
}
