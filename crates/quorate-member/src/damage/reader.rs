//! Reads files so that a failed read is never taken for damage.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use quorate_plan::evidence::Integrity;
use quorate_util::files::FileError;

/// The most bytes that are read at once. etcd starts a new segment of its log after 64 MB.
const READ_LIMIT: u64 = 128 << 20;
const CHUNK: u64 = 1 << 20;

/// Why an inspection does not find the data intact.
#[derive(Debug)]
pub(super) enum InspectionError {
    /// The kind of damage, and the finding for the log.
    Damage(Integrity, String),
    Unreadable(FileError),
    /// The inspection was canceled or lacks memory, or the files are in use or have an unknown format.
    Inconclusive,
}

impl From<FileError> for InspectionError {
    fn from(error: FileError) -> Self {
        Self::Unreadable(error)
    }
}

pub(super) struct Reader<'a> {
    pub path: &'a Path,
    pub length: u64,
    file: File,
    canceled: &'a AtomicBool,
}

impl<'a> Reader<'a> {
    pub(crate) fn open(path: &'a Path, canceled: &'a AtomicBool) -> Result<Self, InspectionError> {
        let open_error = |error| FileError::io("opening", path, error);
        let file = File::open(path).map_err(open_error)?;
        let length = file.metadata().map_err(open_error)?.len();
        Ok(Self { path, length, file, canceled })
    }

    pub(crate) fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>, InspectionError> {
        if self.canceled.load(Ordering::Relaxed) {
            return Err(InspectionError::Inconclusive);
        }

        let mut bytes = zeros(length)?;
        self.file
            .read_exact_at(&mut bytes, offset)
            .map_err(|error| FileError::io("reading", self.path, error))?;
        Ok(bytes)
    }

    /// Proves that every byte of the file can be read.
    pub(crate) fn read_all(&self) -> Result<(), InspectionError> {
        for offset in (0..self.length.div_ceil(CHUNK)).map(|index| index * CHUNK) {
            self.read(offset, CHUNK.min(self.length - offset))?;
        }
        Ok(())
    }
}

/// Allocates a buffer whose length comes from a file.
fn zeros(length: u64) -> Result<Vec<u8>, InspectionError> {
    if length > READ_LIMIT {
        Err(InspectionError::Inconclusive)
    } else {
        Ok(vec![0; size(length)?])
    }
}

pub(super) fn size(number: u64) -> Result<usize, InspectionError> {
    usize::try_from(number).map_err(|_| InspectionError::Inconclusive)
}

/// Returns the `N` bytes at `offset`, for a caller that has checked the length.
pub(super) fn array<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], InspectionError> {
    bytes
        .get(offset..)
        .and_then(<[u8]>::first_chunk)
        .copied()
        .ok_or(InspectionError::Inconclusive)
}
