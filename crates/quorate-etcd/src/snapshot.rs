//! Snapshots in the format of `etcdctl snapshot save`: the database, followed by its SHA-256 checksum.

use std::{
    fmt::Write as _,
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use etcd_client::{SnapshotResponse, SnapshotStreaming};
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::{Call, Credentials, Failure, MemberClient, connection::Connection};

/// The length of the trailing checksum in bytes.
pub const HASH: usize = SHA256_OUTPUT_LEN;

/// The reason why a snapshot could not be received or stored.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The call to the member failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The received data does not match its checksum.
    #[error("the snapshot from {member} is corrupt: checksum mismatch")]
    Damaged {
        /// The URL of the member.
        member: String,
    },
    /// The member cannot read its entire database. etcd then sends empty chunks forever.
    #[error("{member} cannot read its entire database; check its log and its disk, or use another member")]
    Unreadable {
        /// The URL of the member.
        member: String,
    },
    /// Less than twice the size of the snapshot is free, so writing it could fill a member's disk.
    #[error(
        "not enough space in {path}: a snapshot of {needed} bytes needs twice its size, but only {free} \
         bytes are free; free up space or use a larger volume", path = path.display()
    )]
    NoRoom {
        /// The target directory.
        path: PathBuf,
        /// The size of the snapshot in bytes.
        needed: u64,
        /// The available space in bytes.
        free: u64,
    },
    /// The file cannot be written.
    #[error("cannot write the snapshot to {path}: {source}", path = path.display())]
    NotKept {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// A snapshot that is being streamed from a member. Its content is fixed when the stream starts.
pub struct Snapshot {
    member: String,
    stream: SnapshotStreaming,
    /// The first chunk, which is read early because it gives the total size.
    first: Option<SnapshotResponse>,
    size: u64,
    checksum: Checksum,
}

impl MemberClient {
    /// Starts streaming a snapshot on a separate connection.
    ///
    /// # Errors
    /// Fails if the member does not start sending.
    pub async fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::begin(&self.inner.endpoint.client_url, self.inner.http.credentials()).await
    }

    /// Saves a snapshot of this member to `path`. See [`save`].
    ///
    /// # Errors
    /// See [`save`].
    pub async fn save_snapshot(&self, path: &Path) -> Result<u64, SnapshotError> {
        save(&self.inner.endpoint.client_url, self.inner.http.credentials(), path).await
    }
}

impl Snapshot {
    async fn begin(client_url: &str, credentials: &Credentials) -> Result<Self, Failure> {
        let to_failure = |error| Failure::from_client_error(Call::Snapshot, client_url, &error);
        let mut connection = Connection::logged_in(client_url, credentials).await.map_err(to_failure)?;
        let result = tokio::time::timeout(Call::Snapshot.deadline(), connection.maintenance.snapshot()).await;
        let stream = result
            .map_err(|_| Failure::timed_out(Call::Snapshot, client_url))?
            .map_err(to_failure)?;

        let mut snapshot = Self {
            member: client_url.to_owned(),
            stream,
            first: None,
            size: 0,
            checksum: Checksum::default(),
        };
        snapshot.first = snapshot.receive().await?;

        let database = snapshot
            .first
            .as_ref()
            .map(|part| part.blob().len() as u64 + part.remaining_bytes());
        snapshot.size = database.unwrap_or_default() + HASH as u64;
        Ok(snapshot)
    }

    /// Returns the size in bytes, including the trailing checksum.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the next chunk, or `None` after the last chunk if the checksum matches. The data must not be
    /// trusted until then.
    ///
    /// # Errors
    /// Fails if the stream breaks or stalls, or the checksum does not match.
    pub async fn part(&mut self) -> Result<Option<SnapshotResponse>, SnapshotError> {
        let part = match self.first.take() {
            Some(first) => Some(first),
            None => self.receive().await?,
        };

        let member = || self.member.clone();
        match &part {
            Some(part) if part.blob().is_empty() && part.remaining_bytes() > 0 => {
                return Err(SnapshotError::Unreadable { member: member() });
            }
            Some(part) => self.checksum.add(part.blob()),
            None if self.checksum.fits() => {}
            None => return Err(SnapshotError::Damaged { member: member() }),
        }
        Ok(part)
    }

    /// Returns the SHA-256 of all received bytes, as `sha256sum` prints it for the file.
    pub fn sha256(self) -> String {
        self.checksum.into_file_hash()
    }

    async fn receive(&mut self) -> Result<Option<SnapshotResponse>, Failure> {
        // The deadline applies to each chunk.
        let received = tokio::time::timeout(Call::Snapshot.deadline(), self.stream.message()).await;
        let received = received.map_err(|_| Failure::timed_out(Call::Snapshot, &self.member))?;
        received.map_err(|error| Failure::from_client_error(Call::Snapshot, &self.member, &error))
    }
}

/// Incrementally verifies the checksum of a snapshot.
pub struct Checksum {
    database: Context,
    /// The last bytes received. They are not hashed yet, because they may be the checksum.
    tail: Vec<u8>,
}

impl Default for Checksum {
    fn default() -> Self {
        Self { database: Context::new(&SHA256), tail: Vec::new() }
    }
}

impl Checksum {
    /// Adds the next chunk.
    pub fn add(&mut self, part: &[u8]) {
        self.tail.extend_from_slice(part);
        let hashable = self.tail.len().saturating_sub(HASH);
        self.database.update(self.tail.get(..hashable).unwrap_or_default());
        self.tail.drain(..hashable);
    }

    /// Returns whether the trailing bytes are the checksum of the preceding bytes.
    pub fn fits(&self) -> bool {
        self.database.clone().finish().as_ref() == self.tail
    }

    /// Returns the hexadecimal SHA-256 of all bytes, including the trailing checksum.
    pub fn into_file_hash(mut self) -> String {
        self.database.update(&self.tail);

        let mut hex = String::new();
        for byte in self.database.finish().as_ref() {
            // Writing to a `String` cannot fail.
            let _ = write!(hex, "{byte:02x}");
        }
        hex
    }
}

/// Saves a snapshot of the member at `client_url` to `path`, and returns its size in bytes. An existing file
/// is replaced atomically.
///
/// # Errors
/// Fails if the stream is incomplete, the checksum does not match, or the file cannot be written.
pub async fn save(client_url: &str, credentials: &Credentials, path: &Path) -> Result<u64, SnapshotError> {
    let partial = path.with_extension("part");
    let result = write(client_url, credentials, &partial).await.and_then(|bytes| {
        fs::rename(&partial, path)
            .map_err(|source| SnapshotError::NotKept { path: path.to_owned(), source })?;
        Ok(bytes)
    });

    if result.is_err() {
        // Best-effort cleanup of the partial file. The original error is the one to report.
        let _ = fs::remove_file(&partial);
    }
    result
}

async fn write(client_url: &str, credentials: &Credentials, path: &Path) -> Result<u64, SnapshotError> {
    let write_failed = |source| SnapshotError::NotKept { path: path.to_owned(), source };
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(write_failed)?;
    }
    let mut file = private(path).map_err(write_failed)?;

    let mut snapshot = Snapshot::begin(client_url, credentials).await?;
    check_free_space(path.parent().unwrap_or(path), snapshot.size())?;
    while let Some(part) = snapshot.part().await? {
        file.write_all(part.blob()).map_err(write_failed)?;
    }

    let synced = tokio::task::spawn_blocking(move || file.sync_all()).await;
    synced
        .unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()))
        .map_err(write_failed)?;
    Ok(snapshot.size())
}

/// Creates a file that only its owner can read, because a snapshot contains all keys and the users' password
/// hashes.
///
/// # Errors
/// Fails if the file cannot be created.
pub fn private(path: &Path) -> io::Result<File> {
    // A file left by a crash may have wider permissions.
    let _ = fs::remove_file(path);
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Checks that `dir` has twice `needed` bytes free, because a full disk would crash a member that uses it.
/// Succeeds if the free space cannot be determined.
///
/// # Errors
/// Returns [`SnapshotError::NoRoom`] if there is not enough space.
pub fn check_free_space(dir: &Path, needed: u64) -> Result<(), SnapshotError> {
    let Ok(stat) = rustix::fs::statvfs(dir) else {
        return Ok(());
    };

    let available = stat.f_bavail.saturating_mul(stat.f_frsize);
    if available >= needed.saturating_mul(2) {
        return Ok(());
    }
    Err(SnapshotError::NoRoom { path: dir.to_owned(), needed, free: available })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_its_owner_reads_a_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("before-3.7.part");
        fs::write(&path, "left by a crash").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let meta = private(&path).unwrap().metadata().unwrap();
        assert_eq!((meta.permissions().mode() & 0o777, meta.len()), (0o600, 0));
    }

    #[test]
    fn the_checksum_is_verified_for_any_chunk_size() {
        let data = b"what a member has";
        let with_checksum = [&data[..], ring::digest::digest(&SHA256, data).as_ref()].concat();
        let sum = |bytes: &[u8], size| {
            let mut sum = Checksum::default();
            bytes.chunks(size).for_each(|part| sum.add(part));
            sum
        };
        for size in [1, 7, 32, 33, 100] {
            assert!(sum(&with_checksum, size).fits(), "{size}");
            assert!(
                !sum(&with_checksum[1..], size).fits()
                    && !sum(&with_checksum[..with_checksum.len() - 1], size).fits()
            );
        }
        let all = sum(&with_checksum, 9).into_file_hash();
        assert!(all.len() == 64 && all == sum(&with_checksum, 100).into_file_hash(), "{all}");
        assert!(!Checksum::default().fits(), "empty input is not a snapshot");
    }
}
