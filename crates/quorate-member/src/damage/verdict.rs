//! Checks that the database, the log and the raft snapshots fit together, and decides whether a finding is proof.

use std::{
    collections::BTreeMap,
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use quorate_backup::bolt::{Bolt, BoltError, Flow};
use quorate_plan::{evidence::Integrity, version::Minor};
use quorate_util::files::{self, FileError};

use super::{
    reader::{InspectionError, Reader},
    records,
    wal::Log,
};
use crate::data::{DATABASE, is_database_open};

const LOG: &str = "member/wal";
const SNAPSHOTS: &str = "member/snap";

/// The files of a data directory, each with its inode, its length and the time of its last change.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Listing(BTreeMap<PathBuf, (u64, u64, i64, i64)>);

impl Listing {
    pub(crate) fn read(data: &Path) -> Result<Self, InspectionError> {
        let mut entries = BTreeMap::new();
        for dir in [data.join(LOG), data.join(SNAPSHOTS)] {
            for path in files::names(&dir)?.iter().map(|name| dir.join(name)) {
                if let Some(file) = files::metadata(&path)?.filter(std::fs::Metadata::is_file) {
                    entries.insert(path, (file.ino(), file.len(), file.ctime(), file.ctime_nsec()));
                }
            }
        }
        Ok(Self(entries))
    }
}

/// Succeeds if the data is intact.
pub(super) fn check(
    data: &Path,
    listing: &Listing,
    minor: Minor,
    canceled: &AtomicBool,
) -> Result<(), InspectionError> {
    require_unused(data)?;

    let result = find_damage(data, listing, minor, canceled);
    if let Err(InspectionError::Damage(..)) = result {
        // A failing disk may return wrong bytes in one place and an error in another.
        for path in listing.0.keys() {
            Reader::open(path, canceled)?.read_all()?;
        }
    }

    require_unused(data)?;
    if Listing::read(data)? != *listing {
        return Err(InspectionError::Inconclusive);
    }
    result
}

fn require_unused(data: &Path) -> Result<(), InspectionError> {
    let is_open =
        is_database_open(data).map_err(|error| FileError::io("opening", &data.join(DATABASE), error))?;
    if is_open {
        Err(InspectionError::Inconclusive)
    } else {
        Ok(())
    }
}

fn find_damage(
    data: &Path,
    listing: &Listing,
    minor: Minor,
    canceled: &AtomicBool,
) -> Result<(), InspectionError> {
    let applied_index = check_database(&data.join(DATABASE), canceled)?;
    check_log(data, listing, minor, applied_index, canceled).map(drop)
}

/// Checks that the log continues a database that is at `applied_index`, and returns the log's commit index.
pub(super) fn check_log(
    data: &Path,
    listing: &Listing,
    minor: Minor,
    applied_index: u64,
    canceled: &AtomicBool,
) -> Result<u64, InspectionError> {
    let mut log = Log::default();
    let dir = data.join(LOG);
    let mut segments = listing
        .0
        .keys()
        .filter(|path| path.starts_with(&dir) && is_segment(path))
        .peekable();
    while let Some(path) = segments.next() {
        let is_last = segments.peek().is_none();
        log.read(&Reader::open(path, canceled)?, is_last)?;
    }

    let exists = |name: String| listing.0.contains_key(&data.join(SNAPSHOTS).join(name));
    // Before 3.7, etcd needs the file of a raft snapshot. The start that failed has renamed any corrupt file.
    let start =
        log.start(|term, index| minor >= Minor::V3_7 || exists(format!("{term:016x}-{index:016x}.snap")))?;

    // If etcd exits while it installs a database from the leader, the next start completes that.
    if applied_index < start && !exists(format!("{start:016x}.snap.db")) {
        let finding =
            format!("the database is at entry {applied_index}, and the last raft snapshot at {start}");
        return Err(InspectionError::Damage(Integrity::StaleDatabase, finding));
    }
    Ok(log.commit)
}

/// Checks every page and record, and returns the index of the last raft entry that was applied.
fn check_database(path: &Path, canceled: &AtomicBool) -> Result<u64, InspectionError> {
    let mut applied_index = 0;
    let visit = |bucket: &[u8], key: &[u8], value: &[u8]| {
        if canceled.load(Ordering::Relaxed) {
            return Flow::Stop;
        }
        if bucket == b"meta"
            && key == b"consistent_index"
            && let Some(index) = value.first_chunk()
        {
            applied_index = u64::from_be_bytes(*index);
        }

        if records::is_valid(bucket, key, value) {
            Flow::Continue
        } else {
            Flow::Invalid
        }
    };

    let file = File::open(path).map_err(|error| FileError::io("opening", path, error))?;
    let result = Bolt::open(file).and_then(|bolt| bolt.check(visit));
    if canceled.load(Ordering::Relaxed) {
        return Err(InspectionError::Inconclusive);
    }

    match result {
        Ok(()) => Ok(applied_index),
        Err(BoltError::Io(error)) => Err(FileError::io("reading", path, error).into()),
        Err(BoltError::Unsupported) => Err(InspectionError::Inconclusive),
        Err(damage @ (BoltError::Truncated | BoltError::NoMetaPage | BoltError::Damaged(..))) => {
            Err(InspectionError::Damage(Integrity::CorruptDatabase, damage.to_string()))
        }
    }
}

/// etcd ignores files with any other name than `SEQUENCE-INDEX.wal`.
fn is_segment(path: &Path) -> bool {
    let is_number = |text: &str| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let numbers = path
        .file_name()
        .and_then(|name| name.to_str()?.strip_suffix(".wal")?.split_once('-'));
    numbers.is_some_and(|(sequence, index)| is_number(sequence) && is_number(index))
}
