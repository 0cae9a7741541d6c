//! Restores a snapshot into the data directory of the first member of a new cluster.

mod clients;
pub(crate) mod credentials;
pub(crate) mod dry_run;
pub(crate) mod find;
pub(crate) mod origin;
pub(crate) mod past_state;
pub(crate) mod replay;
pub(crate) mod salvage;
pub mod target;

use std::{
    io,
    path::{Path, PathBuf},
};

use futures::FutureExt;
use quorate_etcd::snapshot::{Checksum, HASH, check_free_space};
use quorate_plan::{ClusterId, EtcdOptions, MemberId, MemberName, Report, version::Minor};
use serde::{Deserialize, Serialize};
use tokio::{fs::File, io::AsyncReadExt};

pub use self::clients::ClientAccess;
use crate::{
    EtcdBinaries, TemporaryEtcd, ToolError, etcd::database::DATABASE, format::encoding::foreign_form,
};

/// The minimum revision bump, which exceeds a week of 1,500 writes a second. Without it, clients that watch
/// or cache revisions would mistake new revisions for ones that they have already seen.
const MIN_REVISION_BUMP: i64 = 1_000_000_000;
/// The maximum number of lease IDs in a note. A cluster may have thousands of leases.
const MAX_LISTED_LEASES: usize = 10;

/// The reason why a snapshot file cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The file cannot be read.
    #[error("cannot read {0}: {1}")]
    Unreadable(PathBuf, #[source] io::Error),
    /// The checksum is missing or wrong.
    #[error(
        "{0} is not a complete snapshot from `etcdctl snapshot save`: its last {HASH} bytes are not a \
         matching SHA-256 checksum. The file is truncated, damaged, or a copy of member/snap/db, which lacks \
         the latest writes. Nothing was changed"
    )]
    Damaged(PathBuf),
}

/// The first member of a cluster that is restored from a snapshot.
#[derive(Debug, Clone, Copy)]
pub struct Seed<'s> {
    /// The member name.
    pub name: &'s MemberName,
    /// The peer URL to advertise.
    pub peer_url: &'s str,
    /// The initial cluster token. It must be unique, because etcd derives the IDs from it, and members from
    /// before the restore must not be mistaken for members of the restored cluster.
    pub token: &'s str,
    /// The directory in which the `data` directory is created.
    pub dir: &'s Path,
}

/// The result of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The ID of the new cluster.
    pub cluster_id: ClusterId,
    /// The ID of its only member.
    pub member_id: MemberId,
    /// The revision that the new cluster starts at.
    pub revision: i64,
    /// Whether the data has authentication enabled. An agent of an earlier release does not report this.
    #[serde(default)]
    pub is_auth_enabled: bool,
    /// Notes for the user, each a one-word label and a sentence.
    pub notes: Vec<(String, String)>,
}

impl Restored {
    /// Returns the notes as one line, for the `Restored` condition.
    pub fn message(&self) -> String {
        self.notes
            .iter()
            .map(|(label, text)| format!("{label}: {text}"))
            .collect::<Vec<_>>()
            .join(". ")
    }
}

/// Verifies the checksum of a snapshot file. `etcdutl` does not detect every flipped byte, and panics on a
/// truncated file.
///
/// # Errors
/// Returns an error if the file is unreadable or is not a complete snapshot.
pub async fn check(file: &Path) -> Result<(), SourceError> {
    let unreadable = |error| SourceError::Unreadable(file.to_owned(), error);
    let mut input = File::open(file).await.map_err(unreadable)?;

    let mut buffer = vec![0; 1 << 20];
    let mut sum = Checksum::default();
    let mut is_start = true;
    while let count @ 1.. = input.read(&mut buffer).await.map_err(unreadable)? {
        let part = buffer.get(..count).unwrap_or_default();
        if is_start && let Some(advice) = foreign_form(part) {
            return Err(unreadable(io::Error::new(io::ErrorKind::InvalidData, advice)));
        }

        is_start = false;
        sum.add(part);
    }

    if !sum.fits() {
        return Err(SourceError::Damaged(file.to_owned()));
    }
    Ok(())
}

/// Returns the first revision of a restored cluster, which is above any revision that a client may have seen.
/// `seen` is the highest known revision from before the restore.
pub(crate) fn first_revision(snapshot: i64, seen: Option<i64>) -> i64 {
    let highest = seen.unwrap_or_default().max(snapshot);
    highest.saturating_add(MIN_REVISION_BUMP.max(highest / 5))
}

/// Estimates the raft index at the revision `seen`, from the index and the revision of a snapshot.
pub(super) fn index_at(index: u64, snapshot: i64, seen: Option<i64>) -> u64 {
    let seen = seen.unwrap_or_default().max(snapshot);

    // The revisions that other restores skipped are not writes. A copy that was restored before the snapshot
    // was taken falls slightly short of a whole bump.
    let mut start = snapshot;
    let mut restores = 0;
    while start.midpoint(first_revision(start, None)) < seen {
        start = first_revision(start, None);
        restores += 1;
    }

    let writes = seen.max(start).abs_diff(start);
    clients::index_after_restores(index.saturating_add(writes), restores)
}

/// Creates the data directory of the seed member from a snapshot that passed [`check`], disarms any alarms in
/// it, and prepares it for the `clients`. The directory is unusable unless this call succeeds.
///
/// # Errors
/// Returns an error if a newer minor version of etcd wrote the data, or if `etcdutl` or etcd rejects it.
pub async fn restore(
    clients: ClientAccess,
    binaries: &EtcdBinaries,
    file: &Path,
    seed: &Seed<'_>,
    seen: Option<i64>,
) -> Result<Restored, ToolError> {
    check_version(binaries, file).await?;
    let revision = crate::etcd::database::last_write(file).await?;
    let raft_index = crate::etcd::database::raft_index(file).await;
    let clients = clients.with_index(index_at(raft_index, revision, seen));

    // Marking all earlier revisions as compacted cancels the watches that resume from them.
    let bump = format!("--bump-revision={}", first_revision(revision, seen) - revision);
    let flags = [&bump, "--mark-compacted=true"];
    let (checked, unpacked) =
        tokio::join!(crate::etcd::database::check_pages(file), unpack(binaries, file, seed, &flags));
    checked?;
    unpacked?;

    let database = seed.dir.join(DATABASE);
    let suspended = crate::etcd::database::suspend_leases(&database).await?;
    let has_passwords = crate::etcd::database::has_passwords(&database).await?;

    let etcd = TemporaryEtcd::start_with(binaries, seed.name, seed.dir, &[], Some(&[]))
        .boxed()
        .await?;
    let Report { cluster_id, id, revision, db_size, db_size_in_use, .. } = etcd.report().await?;

    // Free pages and the history count against the quota, and every member that joins would receive them.
    let is_fragmented = db_size - db_size_in_use > db_size / 10;
    let is_too_large = check_quota(clients.quota, db_size).is_err();
    if is_too_large {
        etcd.client().drop_history(revision).await?;
    }
    if (is_fragmented || is_too_large) && check_free_space(seed.dir, db_size_in_use.unsigned_abs()).is_ok() {
        etcd.client().defragment().await?;
    }
    check_quota(clients.quota, etcd.report().await?.db_size)?;

    let mut notes =
        vec![("revision", format!("{revision}; watchers get a compaction error and must list again"))];
    if let Some(text) = describe_leases(suspended.iter().map(|lease| lease.id).collect()) {
        notes.push(("leases", text));
    }
    for alarm in etcd.disarm().await? {
        notes.push(("alarm", format!("disarmed the {alarm} alarm in the restored data")));
    }
    let (is_auth_enabled, client_notes) = clients.prepare(binaries, &etcd, has_passwords).boxed().await?;
    notes.extend(client_notes);

    etcd.stop().await?;
    if !suspended.is_empty() {
        crate::etcd::database::set_leases(&database, suspended).await?;
    }

    let notes = notes.into_iter().map(|(label, text)| (label.to_owned(), text)).collect();
    Ok(Restored { cluster_id, member_id: id, revision, is_auth_enabled, notes })
}

/// Refuses a database of this size that would be close to the quota, like an edit of the quota.
pub(crate) fn check_quota(quota: Option<i64>, size: i64) -> Result<(), ToolError> {
    let options = EtcdOptions { quota_backend_bytes: quota, ..EtcdOptions::default() };
    match quorate_plan::quota::refusal(&options, size) {
        Some(reason) if quota.is_some() => Err(ToolError::OverQuota(reason)),
        _ => Ok(()),
    }
}

/// Refuses a snapshot or database from a newer minor version of etcd. etcd 3.5 would accept it, and the next
/// upgrade would then fail.
pub(super) async fn check_version(binaries: &EtcdBinaries, file: &Path) -> Result<(), ToolError> {
    // etcd describes an unreadable database better, and can recover from some damage.
    let Ok(Some(stored)) = crate::etcd::database::storage_version(file).await else {
        return Ok(());
    };

    let output = binaries.etcdutl(&["version".to_owned()], None).await?;
    let Some(binary_minor) = output.split_whitespace().find_map(Minor::from_version) else {
        return Ok(());
    };

    let (written, advice) = match Minor::from_version(&stored) {
        Some(minor) if minor <= binary_minor => return Ok(()),
        Some(minor) => (minor.to_string(), format!("set spec.version to a {minor} release")),
        None => (stored, "use a release of Quorate that supports that version".to_owned()),
    };

    Err(ToolError::NotReady(format!(
        "it was written by etcd {written}, which is newer than etcd {binary_minor}; {advice}"
    )))
}

/// Describes the restored leases, with hexadecimal IDs as etcdctl shows them.
fn describe_leases(mut ids: Vec<i64>) -> Option<String> {
    if ids.is_empty() {
        return None;
    }

    ids.sort_unstable();
    let named: Vec<_> = ids.iter().take(MAX_LISTED_LEASES).map(|id| format!("{id:016x}")).collect();
    let extra = if ids.len() > MAX_LISTED_LEASES {
        "; run `etcdctl lease list` for the rest"
    } else {
        ""
    };

    Some(format!(
        "{} restored with their full TTL ({}{extra}); their keys expire unless clients renew the leases",
        ids.len(),
        named.join(", ")
    ))
}

/// Starts a temporary etcd on a copy of a snapshot, without bumping revisions. Its leases do not expire.
/// Skips the hash check, because the SHA-256 was verified during the download.
pub(super) async fn start_copy(
    binaries: &EtcdBinaries,
    file: &Path,
    dir: &Path,
    flags: &[&str],
) -> Result<TemporaryEtcd, ToolError> {
    let name = unpack_copy(binaries, file, dir).await?;
    TemporaryEtcd::start(binaries, &name, dir, flags).await
}

/// Creates the data directory for [`start_copy`], and returns the name of its member.
pub(super) async fn unpack_copy(
    binaries: &EtcdBinaries,
    file: &Path,
    dir: &Path,
) -> Result<MemberName, ToolError> {
    let name = unpack_database(binaries, file, dir).await?;
    crate::etcd::database::suspend_leases(&dir.join(DATABASE)).await?;
    Ok(name)
}

/// Creates a data directory with a new WAL for a database that needs no checksum, and returns the name of its member.
pub(super) async fn unpack_database(
    binaries: &EtcdBinaries,
    file: &Path,
    dir: &Path,
) -> Result<MemberName, ToolError> {
    let name = MemberName("copy".into());
    let seed = Seed { name: &name, peer_url: "http://127.0.0.1:2380", token: "copy", dir };
    unpack(binaries, file, &seed, &["--skip-hash-check"]).await?;
    Ok(name)
}

/// Runs `etcdutl snapshot restore` for a seed, with additional flags.
async fn unpack(
    binaries: &EtcdBinaries,
    file: &Path,
    seed: &Seed<'_>,
    extra: &[&str],
) -> Result<(), ToolError> {
    let mut arguments = ["snapshot", "restore", &file.display().to_string()].map(str::to_owned).to_vec();
    let flags = [
        ("data-dir", seed.dir.join("data").display().to_string()),
        ("name", seed.name.0.clone()),
        ("initial-cluster", format!("{}={}", seed.name, seed.peer_url)),
        ("initial-advertise-peer-urls", seed.peer_url.to_owned()),
        ("initial-cluster-token", seed.token.to_owned()),
    ];
    arguments.extend(flags.into_iter().map(|(name, value)| format!("--{name}={value}")));
    arguments.extend(extra.iter().map(|&flag| flag.to_owned()));

    binaries.etcdutl(&arguments, Some(&seed.dir.join(DATABASE))).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_restored_revision_exceeds_every_observed_revision() {
        assert_eq!(first_revision(5_000, None), 1_000_005_000);
        // Restored a second time from the same file.
        assert_eq!(first_revision(5_000, Some(1_000_005_000)), 2_000_005_000);
        assert_eq!(first_revision(10_000_000_000, Some(7)), 12_000_000_000);
    }

    #[test]
    fn the_estimated_index_grows_with_writes_and_restores_but_not_with_skipped_revisions() {
        assert_eq!([None, Some(24), Some(124)].map(|seen| index_at(50, 24, seen)), [50, 50, 150]);
        let after_seven = (0..7).fold(24, |seen, _| first_revision(seen + 100, None));
        assert!((28_000..100_000).contains(&index_at(50, 24, Some(after_seven))));
        let earlier_drill = first_revision(24, None);
        assert!((5_000..10_000).contains(&index_at(1000, 820, Some(earlier_drill))));
    }
}
