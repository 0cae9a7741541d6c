//! A snapshot of a member's data, as `etcdctl snapshot save` makes it: the database, and its SHA-256 behind it.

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

/// How long the hash behind the database is, in bytes.
pub const HASH: usize = SHA256_OUTPUT_LEN;

/// Why there is no snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The member did not give it.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// What came is not what the member sent.
    #[error("the snapshot that {member} sent is damaged: its hash does not fit; it is taken again")]
    Damaged {
        /// The URL of the member.
        member: String,
    },
    /// The member can't read its own database to the end: it goes on to send nothing then, for ever.
    #[error(
        "{member} can't read its database to the end; look at its log and its disk, or take another member"
    )]
    Unreadable {
        /// The URL of the member.
        member: String,
    },
    /// It would take the room that the member itself needs.
    #[error(
        "the snapshot has {needed} bytes, and {path} has {free} bytes left: it is not taken while less than twice its size \
         is free; make room there", path = path.display()
    )]
    NoRoom {
        /// The folder.
        path: PathBuf,
        /// How large the snapshot is.
        needed: u64,
        /// How much is left.
        free: u64,
    },
    /// It can't be kept.
    #[error("the snapshot cannot be written to {path}: {source}; make room there", path = path.display())]
    NotKept {
        /// The file.
        path: PathBuf,
        /// What the system said.
        #[source]
        source: io::Error,
    },
}

/// A snapshot on its way from a member. What it is of is fixed when it begins.
pub struct Snapshot {
    member: String,
    stream: SnapshotStreaming,
    /// The first part, which tells how many there are.
    first: Option<SnapshotResponse>,
    size: u64,
    sum: Sum,
}

impl MemberClient {
    /// Begins to take a snapshot of the member's data, over a connection of its own.
    ///
    /// # Errors
    /// When the member does not send any.
    pub async fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::begin(&self.inner.endpoint.client_url, self.inner.http.credentials()).await
    }

    /// Takes a snapshot and keeps it, as [`save`] does.
    ///
    /// # Errors
    /// As [`save`].
    pub async fn save_snapshot(&self, path: &Path) -> Result<u64, SnapshotError> {
        save(&self.inner.endpoint.client_url, self.inner.http.credentials(), path).await
    }
}

impl Snapshot {
    async fn begin(client_url: &str, credentials: &Credentials) -> Result<Self, Failure> {
        let failed = |error| Failure::of_client(Call::Snapshot, client_url, &error);
        let mut connection = Connection::logged_in(client_url, credentials).await.map_err(failed)?;
        let asked = tokio::time::timeout(Call::Snapshot.deadline(), connection.maintenance.snapshot()).await;
        let stream = asked.map_err(|_| Failure::no_answer(Call::Snapshot, client_url))?.map_err(failed)?;
        let (member, sum) = (client_url.to_owned(), Sum::default());
        let mut snapshot = Self { member, stream, first: None, size: 0, sum };
        snapshot.first = snapshot.receive().await?;
        let database = snapshot.first.as_ref().map(|part| part.blob().len() as u64 + part.remaining_bytes());
        snapshot.size = database.unwrap_or_default() + HASH as u64;
        Ok(snapshot)
    }

    /// How many bytes it has, with the hash behind it.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The next part; `None` once all came and its hash fits. Nothing that was made of the parts may count before.
    ///
    /// # Errors
    /// When the member stops sending, or what it sent is damaged.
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
            Some(part) => self.sum.add(part.blob()),
            None if self.sum.fits() => {}
            None => return Err(SnapshotError::Damaged { member: member() }),
        }
        Ok(part)
    }

    /// The SHA-256 of all parts together, as `sha256sum` tells it of the file.
    pub fn sha256(self) -> String {
        self.sum.of_all()
    }

    async fn receive(&mut self) -> Result<Option<SnapshotResponse>, Failure> {
        // This is how long it may come to a halt.
        let received = tokio::time::timeout(Call::Snapshot.deadline(), self.stream.message()).await;
        let received = received.map_err(|_| Failure::no_answer(Call::Snapshot, &self.member))?;
        received.map_err(|error| Failure::of_client(Call::Snapshot, &self.member, &error))
    }
}

/// The hash of a snapshot that comes in parts.
pub struct Sum {
    database: Context,
    /// What may still be the hash is not part of what is hashed.
    tail: Vec<u8>,
}

impl Default for Sum {
    fn default() -> Self {
        Self { database: Context::new(&SHA256), tail: Vec::new() }
    }
}

impl Sum {
    /// Takes the next part.
    pub fn add(&mut self, part: &[u8]) {
        self.tail.extend_from_slice(part);
        let sure = self.tail.len().saturating_sub(HASH);
        self.database.update(self.tail.get(..sure).unwrap_or_default());
        self.tail.drain(..sure);
    }

    /// Whether the last bytes are the hash of all before them.
    pub fn fits(&self) -> bool {
        self.database.clone().finish().as_ref() == self.tail
    }

    /// The hash of everything, in hex.
    pub fn of_all(mut self) -> String {
        self.database.update(&self.tail);
        self.database.finish().as_ref().iter().fold(String::new(), |mut text, byte| {
            // Writing to a text can't fail.
            let _ = write!(text, "{byte:02x}");
            text
        })
    }
}

/// Takes a snapshot through the member at `client_url` and keeps it at `path`, whole or not at all. An older file of that
/// name is replaced. Gives its size in bytes.
///
/// # Errors
/// When the member does not send it to the end, the hash does not fit, or the file can't be written.
pub async fn save(client_url: &str, credentials: &Credentials, path: &Path) -> Result<u64, SnapshotError> {
    let fresh = path.with_extension("part");
    let written = write(client_url, credentials, &fresh).await;
    let kept = |source| SnapshotError::NotKept { path: path.to_owned(), source };
    let result = written.and_then(|bytes| fs::rename(&fresh, path).map(|()| bytes).map_err(kept));
    if result.is_err() {
        // Half a snapshot is worth nothing; that it can't be deleted either is no second error.
        let _ = fs::remove_file(&fresh);
    }
    result
}

async fn write(client_url: &str, credentials: &Credentials, path: &Path) -> Result<u64, SnapshotError> {
    let kept = |source| SnapshotError::NotKept { path: path.to_owned(), source };
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(kept)?;
    }
    let mut file = private(path).map_err(kept)?;
    let mut snapshot = Snapshot::begin(client_url, credentials).await?;
    check_room(path.parent().unwrap_or(path), snapshot.size())?;
    while let Some(part) = snapshot.part().await? {
        file.write_all(part.blob()).map_err(kept)?;
    }
    let synced = tokio::task::spawn_blocking(move || file.sync_all()).await;
    synced.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into())).map_err(kept)?;
    Ok(snapshot.size())
}

/// A new file that only its owner may read: it gets all keys of the cluster, with the passwords of its users.
///
/// # Errors
/// When the system refuses.
pub fn private(path: &Path) -> io::Result<File> {
    // What a crash left may be open to others.
    let _ = fs::remove_file(path);
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Refuses what would leave less room than it takes: a full disk would end the member whose disk it is. Where the room can't
/// be told, the write will.
///
/// # Errors
/// When there is too little.
pub fn check_room(folder: &Path, needed: u64) -> Result<(), SnapshotError> {
    let Ok(stat) = rustix::fs::statvfs(folder) else { return Ok(()) };
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    if free >= needed.saturating_mul(2) {
        return Ok(());
    }
    Err(SnapshotError::NoRoom { path: folder.to_owned(), needed, free })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_its_owner_reads_a_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("before-3.7.part");
        fs::write(&path, "left by a crash").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let meta = private(&path).unwrap().metadata().unwrap();
        assert_eq!((meta.permissions().mode() & 0o777, meta.len()), (0o600, 0));
    }

    #[test]
    fn the_hash_is_found_behind_the_data_however_that_is_cut() {
        let data = b"what a member has";
        let whole = [&data[..], ring::digest::digest(&SHA256, data).as_ref()].concat();
        let sum = |bytes: &[u8], size| {
            let mut sum = Sum::default();
            bytes.chunks(size).for_each(|part| sum.add(part));
            sum
        };
        for size in [1, 7, 32, 33, 100] {
            assert!(sum(&whole, size).fits(), "{size}");
            assert!(!sum(&whole[1..], size).fits() && !sum(&whole[..whole.len() - 1], size).fits());
        }
        let all = sum(&whole, 9).of_all();
        assert!(all.len() == 64 && all == sum(&whole, 100).of_all(), "{all}");
        assert!(!Sum::default().fits(), "nothing is no snapshot");
    }
}
