//! Reads and changes the parts of a snapshot or a stopped etcd's database that etcd has no API for.
//!
//! A running etcd cannot stop the clock of its leases or change their TTL. The election timeout extends them,
//! but by two minutes at most. So the TTLs are replaced in the file before a temporary etcd starts, and are
//! put back after it has stopped.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read, Write},
    path::Path,
};

use prost::Message;
use quorate_etcd::{Change, PeerMember};
use quorate_util::files::FileError;
use ring::digest::{Context, SHA256};

use crate::{
    bolt::{Bolt, BoltError, Flow},
    log::Lease,
};

/// The path of the database, relative to the directory of a seed or a copy.
pub(crate) const DATABASE: &str = "data/member/snap/db";

/// The TTL of every lease in a temporary etcd, in seconds. It is ten years.
pub(crate) const SUSPENDED_TTL: i64 = 10 * 365 * 24 * 3600;
const LEASES: &str = "lease";
/// The length of a revision in the `key` bucket. The revision of a deletion has one more byte.
const REVISION_LENGTH: usize = 17;

/// The fields of etcd's `KeyValue` that make up a [`Change`].
#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
    #[prost(int64, tag = "6")]
    lease: i64,
}

/// The field of etcd's `User` that holds the hash of the password.
#[derive(Message)]
struct User {
    #[prost(bytes = "vec", tag = "2")]
    password: Vec<u8>,
}

/// Returns whether any user has a password.
pub(crate) async fn has_passwords(file: &Path) -> Result<bool, FileError> {
    with_database(file, Access::Read, |bolt| {
        let mut found = false;
        bolt.read("authUsers", |_, value| {
            let user = User::decode(value)?;
            found |= !user.password.is_empty();
            Ok(())
        })?;
        Ok(found)
    })
    .await
}

/// Returns the index of the last raft entry that was applied to a snapshot or database, or 0 if it is unreadable.
pub async fn raft_index(file: &Path) -> u64 {
    let Ok(Some(bytes)) =
        with_database(file, Access::Read, |bolt| Ok(bolt.get("meta", "consistent_index")?)).await
    else {
        return 0;
    };
    bytes.try_into().map_or(0, u64::from_be_bytes)
}

/// Returns the member list in a stopped etcd's database.
///
/// # Errors
/// Fails if the file is missing or damaged.
pub async fn stored_members(file: &Path) -> Result<Vec<PeerMember>, FileError> {
    with_database(file, Access::Read, |bolt| {
        let mut members = Vec::new();
        bolt.read("members", |_, value| {
            members.push(serde_json::from_slice(value)?);
            Ok(())
        })?;
        Ok(members)
    })
    .await
}

/// Returns the leases with their granted TTL, ignoring any remaining TTL from a lease checkpoint.
pub(crate) async fn leases(file: &Path) -> Result<Vec<Lease>, FileError> {
    with_database(file, Access::Read, |bolt| {
        let mut leases = Vec::new();
        // The first two fields of etcd's message are those of `Lease`.
        bolt.read(LEASES, |_, value| {
            leases.push(Lease::decode(value)?);
            Ok(())
        })?;
        Ok(leases)
    })
    .await
}

/// Replaces all leases.
pub(crate) async fn set_leases(
    file: &Path,
    leases: impl IntoIterator<Item = Lease>,
) -> Result<(), FileError> {
    let contents = leases
        .into_iter()
        .map(|lease| (lease.id.to_be_bytes().to_vec(), lease.encode_to_vec()))
        .collect();
    with_database(file, Access::Write, |mut bolt| bolt.replace(LEASES, contents)).await
}

/// Gives all leases the [`SUSPENDED_TTL`], and returns them as they were.
pub(crate) async fn suspend_leases(file: &Path) -> Result<Vec<Lease>, FileError> {
    let all = leases(file).await?;
    if !all.is_empty() {
        let suspended: Vec<_> = all.iter().map(|lease| Lease { time: SUSPENDED_TTL, ..*lease }).collect();
        set_leases(file, suspended).await?;
    }
    Ok(all)
}

/// Returns the keys that are attached to a lease, with its ID.
pub(crate) async fn leased_keys(file: &Path) -> Result<HashMap<Vec<u8>, i64>, FileError> {
    with_database(file, Access::Read, |bolt| {
        let mut keys = HashMap::new();
        bolt.read("key", |revision, value| {
            match decode_change(revision, value)? {
                Change { key, value: Some(_), lease } if lease != 0 => keys.insert(key, lease),
                Change { key, .. } => keys.remove(&key),
            };
            Ok(())
        })?;
        Ok(keys)
    })
    .await
}

/// Decodes a record of the `key` bucket.
pub(crate) fn decode_change(revision: &[u8], record: &[u8]) -> io::Result<Change> {
    let KeyValue { key, value, lease } = KeyValue::decode(record)?;
    let is_put = revision.len() <= REVISION_LENGTH;
    Ok(Change { key, value: is_put.then_some(value), lease })
}

/// Decodes a revision without its position in the transaction.
pub(crate) fn decode_revision(bytes: &[u8]) -> Option<i64> {
    bytes.first_chunk().copied().map(i64::from_be_bytes)
}

/// Returns the revision of the last compaction, even if that has not finished.
pub(crate) fn compacted_revision(bolt: &Bolt) -> io::Result<Option<i64>> {
    let scheduled = bolt.get("meta", "scheduledCompactRev")?;
    let finished = bolt.get("meta", "finishedCompactRev")?;
    Ok(scheduled.max(finished).as_deref().and_then(decode_revision))
}

/// Returns the revision of a database, or `None` if no key was ever written.
pub(crate) fn last_revision(bolt: &Bolt) -> io::Result<Option<i64>> {
    let written = bolt.last_key("key")?.as_deref().and_then(decode_revision);
    Ok(written.max(compacted_revision(bolt)?))
}

/// Returns the revision of the last record of a key, or 0. `etcdutl` takes that for the revision of a snapshot.
pub(crate) async fn last_write(file: &Path) -> Result<i64, FileError> {
    with_database(file, Access::Read, |bolt| {
        Ok(bolt.last_key("key")?.as_deref().and_then(decode_revision).unwrap_or_default())
    })
    .await
}

/// Returns the revision in a stopped etcd's database, or `None` if no key was ever written. It reads only a few pages.
///
/// # Errors
/// Fails if the file is missing or damaged.
pub fn database_revision(file: &Path) -> io::Result<Option<i64>> {
    last_revision(&Bolt::open(File::open(file)?)?)
}

/// Returns the size that etcd would report for a stopped etcd's database. The file may be up to 16 MiB longer.
///
/// # Errors
/// Fails if the file is missing or damaged.
pub fn database_size(file: &Path) -> io::Result<u64> {
    Ok(Bolt::open(File::open(file)?)?.size())
}

/// Checks every page of a database.
pub(crate) async fn check_pages(file: &Path) -> Result<(), FileError> {
    with_database(file, Access::Read, |bolt| Ok(bolt.check(|_, _, _| Flow::Continue)?)).await
}

/// Returns the storage version, which etcd records since 3.6. The `etcdutl` of 3.5 does not report it.
pub(crate) async fn storage_version(file: &Path) -> Result<Option<String>, FileError> {
    with_database(file, Access::Read, |bolt| text(&bolt, "meta", "storageVersion")).await
}

/// Returns the cluster version in a stopped etcd's database, such as `3.6.0`. It reads only a few pages.
///
/// # Errors
/// Fails if the file is missing or damaged.
pub fn cluster_version(file: &Path) -> io::Result<Option<String>> {
    text(&Bolt::open(File::open(file)?)?, "cluster", "clusterVersion")
}

/// Returns whether a database file ends before the last page that its header counts. etcd may have the file open,
/// because it extends the file before it writes the header.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn is_truncated(file: &Path) -> io::Result<bool> {
    match Bolt::open(File::open(file)?) {
        Err(BoltError::Io(error)) => Err(error),
        opened => Ok(matches!(opened, Err(BoltError::Truncated))),
    }
}

fn text(bolt: &Bolt, bucket: &str, name: &str) -> io::Result<Option<String>> {
    let value = bolt.get(bucket, name)?;
    Ok(value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Turns a database into a snapshot by appending its checksum.
pub(crate) async fn seal(file: &Path) -> Result<(), FileError> {
    with_database(file, Access::Write, |bolt| {
        let mut file = bolt.trimmed()?;
        let mut sum = Context::new(&SHA256);
        let mut part = vec![0; 1 << 20];
        while let count @ 1.. = file.read(&mut part)? {
            sum.update(part.get(..count).unwrap_or_default());
        }

        file.write_all(sum.finish().as_ref())
    })
    .await
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// Works on a database in another thread, because that can take minutes.
async fn with_database<T: Send + 'static>(
    file: &Path,
    access: Access,
    work: impl FnOnce(Bolt) -> io::Result<T> + Send + 'static,
) -> Result<T, FileError> {
    let path = file.to_owned();
    let task = tokio::task::spawn_blocking(move || {
        let file = File::options().read(true).write(access == Access::Write).open(path)?;
        work(Bolt::open(file)?)
    });
    let result = task.await.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()));

    let action = match access {
        Access::Read => "reading",
        Access::Write => "writing",
    };
    result.map_err(|error| FileError::io(action, file, error))
}

#[cfg(test)]
#[tokio::test]
async fn leases_get_their_full_ttl_however_many_there_are() {
    let file = tempfile::NamedTempFile::new().unwrap();
    // More leases than fit into one gRPC response, each with a checkpoint of one remaining second.
    let all: Vec<_> = (1..=360_000).map(|id| Lease { id, time: 30 }).collect();
    let stored =
        |lease: &Lease| (lease.id.to_be_bytes().into(), [lease.encode_to_vec(), vec![3 << 3, 1]].concat());
    crate::bolt::write::tests::empty(file.reopen().unwrap())
        .replace(LEASES, all.iter().map(stored).collect())
        .unwrap();
    assert!(suspend_leases(file.path()).await.unwrap() == all);
    let suspended = |id: &[u8]| Lease { id: i64::from_be_bytes(id.try_into().unwrap()), time: SUSPENDED_TTL };
    let check = |id: &[u8], value: &[u8]| {
        assert_eq!(value, suspended(id).encode_to_vec());
        Ok(())
    };
    Bolt::open(file.reopen().unwrap()).unwrap().read(LEASES, check).unwrap();
}
