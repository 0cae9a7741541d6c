//! Reads, checks and changes a bbolt file, the format of etcd's database.
//!
//! The format is a B+ tree of fixed-size pages in native byte order, and has been at version 2 since etcd 3.0.
//! A member's data is deleted if this module finds damage, so a failed read is never reported as damage.

mod tree;
pub(crate) mod write;

use std::{fs::File, io, os::unix::fs::FileExt};

use self::tree::Tree;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The size of a page header, of an element of a page, and of a bucket header.
const HEADER: u64 = 16;
const BRANCH_PAGE: u16 = 0x01;
const LEAF_PAGE: u16 = 0x02;
const FREELIST_PAGE: u16 = 0x10;
/// The flag of a leaf element whose value is a bucket.
const BUCKET: u32 = 1;
/// The offsets of the fields of a meta page, after its header.
const PAGE_SIZE_AT: usize = 8;
const ROOT_AT: usize = 16;
const FREELIST_AT: usize = 32;
const PAGES_AT: usize = 40;
const TRANSACTION_AT: usize = 48;
const CHECKSUM_AT: usize = 56;
/// Makes bbolt find the free pages by scanning the tree, which is how etcd always uses it.
const NO_FREELIST: u64 = u64::MAX;
/// The page sizes that bbolt tries if the first meta page is invalid.
const MIN_PAGE_SIZE: u64 = 1 << 10;
const MAX_PAGE_SIZE: u64 = 1 << 24;

type Meta = [u8; CHECKSUM_AT + 8];
type Result<T> = std::result::Result<T, BoltError>;

/// The reason why a database was not read.
#[derive(Debug, thiserror::Error)]
pub enum BoltError {
    /// A read failed, which says nothing about the contents.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is shorter than its meta page states.
    #[error("the database ends before its last page")]
    Truncated,
    /// The file has no valid meta page.
    #[error("it is not an etcd database, or it is damaged: both meta pages are invalid")]
    NoMetaPage,
    /// This page breaks a rule of the format.
    #[error("database page {0} {1}")]
    Damaged(u64, &'static str),
    /// The file may well be valid.
    #[error("the database has an unknown format, or a part that is too large to read")]
    Unsupported,
}

impl From<BoltError> for io::Error {
    fn from(error: BoltError) -> Self {
        match error {
            BoltError::Io(error) => error,
            error => Self::new(io::ErrorKind::InvalidData, error),
        }
    }
}

/// What follows the visit of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Visit the next record.
    Continue,
    /// End without an error.
    Stop,
    /// Report the record as damaged.
    Invalid,
}

/// A database that no other process changes.
pub struct Bolt {
    file: File,
    meta: Meta,
    page_size: u64,
    /// The number of pages in use. The file may be longer.
    pages: u64,
}

impl Bolt {
    /// Reads the meta pages.
    ///
    /// # Errors
    /// Fails if neither is valid, or the file is truncated.
    pub fn open(file: File) -> Result<Self> {
        let meta = current_meta(&file)?;
        let page_size = u64::from(u32_at(&meta, PAGE_SIZE_AT)?);
        let pages = u64_at(&meta, PAGES_AT)?;

        // The length is read last, because a running etcd extends the file before it writes a meta page.
        if pages > file.metadata()?.len() / page_size {
            return Err(BoltError::Truncated);
        }

        Ok(Self { file, meta, page_size, pages })
    }

    /// Returns the size of the pages in use, in bytes. etcd compares this size with its quota.
    pub(crate) fn size(&self) -> u64 {
        self.pages * self.page_size
    }

    /// Checks every page that is in use. `visit` receives the bucket's name, the key and the value of every record.
    ///
    /// # Errors
    /// Fails at the first damage or failed read.
    pub fn check(&self, mut visit: impl FnMut(&[u8], &[u8], &[u8]) -> Flow) -> Result<()> {
        Tree::new(self)?.check(&mut visit)
    }

    /// Visits the keys and values of a bucket in key order, starting at the key `from`. A missing bucket is empty.
    pub(crate) fn scan(
        &self,
        bucket: &str,
        from: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Flow,
    ) -> Result<()> {
        Tree::new(self)?.scan(bucket, from, &mut visit)
    }

    /// Visits a whole bucket. An error of `visit` means that the record is damaged.
    pub(crate) fn read(
        &self,
        bucket: &str,
        mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<()>,
    ) -> Result<()> {
        self.scan(bucket, &[], |key, value| visit(key, value).map_or(Flow::Invalid, |()| Flow::Continue))
    }

    /// Returns the value of one key.
    pub(crate) fn get(&self, bucket: &str, name: &str) -> Result<Option<Vec<u8>>> {
        let mut found = None;
        self.scan(bucket, name.as_bytes(), |key, value| {
            if key == name.as_bytes() {
                found = Some(value.to_vec());
            }
            Flow::Stop
        })?;

        Ok(found)
    }

    /// Returns the highest key of a bucket.
    pub(crate) fn last_key(&self, bucket: &str) -> Result<Option<Vec<u8>>> {
        Tree::new(self)?.last_key(bucket)
    }
}

/// Returns the newer of the valid meta pages. A power loss may tear the other.
fn current_meta(file: &File) -> Result<Meta> {
    let length = file.metadata()?.len();
    let Some(last_offset) = length.checked_sub(HEADER + size_of::<Meta>() as u64) else {
        return Err(BoltError::Truncated);
    };
    let read = |offset| {
        if offset <= last_offset {
            read_meta(file, offset)
        } else {
            Ok(None)
        }
    };

    if let Some(first) = read(0)? {
        return match read(u32_at(&first, PAGE_SIZE_AT)?.into())? {
            Some(second) if u64_at(&second, TRANSACTION_AT)? > u64_at(&first, TRANSACTION_AT)? => Ok(second),
            _ => Ok(first),
        };
    }

    for shift in MIN_PAGE_SIZE.ilog2()..=MAX_PAGE_SIZE.ilog2() {
        if let Some(second) = read(1 << shift)? {
            return Ok(second);
        }
    }

    Err(BoltError::NoMetaPage)
}

fn read_meta(file: &File, offset: u64) -> Result<Option<Meta>> {
    let mut meta: Meta = [0; _];
    file.read_exact_at(&mut meta, offset + HEADER)?;
    if u32_at(&meta, 0)? != MAGIC || u64_at(&meta, CHECKSUM_AT)? != checksum(&meta) {
        return Ok(None);
    }

    let page_size = u64::from(u32_at(&meta, PAGE_SIZE_AT)?);
    if u32_at(&meta, 4)? != VERSION || !(MIN_PAGE_SIZE..=MAX_PAGE_SIZE).contains(&page_size) {
        return Err(BoltError::Unsupported);
    }

    Ok(Some(meta))
}

/// Returns the 64-bit FNV-1a hash of the fields of a meta page.
fn checksum(meta: &Meta) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    meta.iter().take(CHECKSUM_AT).fold(0xcbf2_9ce4_8422_2325, step)
}

/// Returns the `N` bytes at `offset`, for a caller that has checked the length.
fn array<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N]> {
    bytes
        .get(offset..)
        .and_then(<[u8]>::first_chunk)
        .copied()
        .ok_or(BoltError::Unsupported)
}

fn u16_at(bytes: &[u8], offset: usize) -> Result<u16> {
    array(bytes, offset).map(u16::from_ne_bytes)
}

fn u32_at(bytes: &[u8], offset: usize) -> Result<u32> {
    array(bytes, offset).map(u32::from_ne_bytes)
}

fn u64_at(bytes: &[u8], offset: usize) -> Result<u64> {
    array(bytes, offset).map(u64::from_ne_bytes)
}
