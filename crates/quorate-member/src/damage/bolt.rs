//! Checks the B+ tree of a bbolt file by the rules of bbolt's `Tx.Check`.
//!
//! No length in the file is trusted, so elements are read one at a time. The check holds one byte for each page, one
//! page for each level of the tree, and one value.

use std::borrow::Cow;

use quorate_plan::evidence::Integrity;

use super::reader::{Reader, Stop, array, size, zeros};

const MAGIC: u64 = 0xED0C_DAED;
const VERSION: u64 = 2;
/// The size of a page header, of an element of a page, and of a bucket header.
const HEADER: u64 = 16;
const META_SIZE: u64 = 64;
const MIN_PAGE_SIZE: u64 = 1024;
const BRANCH_PAGE: u64 = 0x01;
const LEAF_PAGE: u64 = 0x02;
const FREELIST_PAGE: u64 = 0x10;
/// The flag of a leaf element whose value is a bucket.
const BUCKET: u64 = 1;
const NO_FREELIST: u64 = u64::MAX;
const MAX_KEY: u64 = 32768;
const MAX_DEPTH: usize = 64;

/// Receives the name of a bucket, a key and its value, and returns whether they are valid.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8], &[u8]) -> bool;

/// Checks every page that is in use, and visits every value.
pub(super) fn check(file: &Reader<'_>, visit: Visit<'_>) -> Result<(), Stop> {
    let meta = Meta::current(file)?;
    require(meta.pages <= file.length / meta.page_size, meta.pages, "is beyond the end of the file")?;
    let mut tree = Tree { file, page_size: meta.page_size, claimed: zeros(meta.pages)?, visit };
    tree.claim(0)?;
    tree.claim(1)?;
    let root = tree.page(meta.root)?;
    tree.walk(&root, Place::default())?;
    if meta.freelist == NO_FREELIST { Ok(()) } else { tree.claim_free_pages(meta.freelist) }
}

struct Meta {
    page_size: u64,
    root: u64,
    freelist: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    /// Returns the newer of the valid meta pages. A power loss may tear the other.
    fn current(file: &Reader<'_>) -> Result<Self, Stop> {
        if let Some(first) = Self::read(file, 0)? {
            let second = Self::read(file, first.page_size)?;
            return Ok(second.filter(|second| second.transaction > first.transaction).unwrap_or(first));
        }
        // The page size is unknown, so try those that bbolt tries.
        for shift in 0..=14 {
            if let Some(second) = Self::read(file, MIN_PAGE_SIZE << shift)? {
                return Ok(second);
            }
        }
        Err(Stop::Damage(Integrity::CorruptDatabase, "both meta pages are invalid".into()))
    }

    fn read(file: &Reader<'_>, offset: u64) -> Result<Option<Self>, Stop> {
        if offset + HEADER + META_SIZE > file.length {
            return Ok(None);
        }
        let bytes = file.read(offset + HEADER, META_SIZE)?;
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let checksum = bytes.iter().take(56).fold(0xcbf2_9ce4_8422_2325, fnv);
        if u32_at(&bytes, 0)? != MAGIC || u64_at(&bytes, 56)? != checksum {
            return Ok(None);
        }
        let page_size = u32_at(&bytes, 8)?;
        if u32_at(&bytes, 4)? != VERSION || page_size < MIN_PAGE_SIZE {
            return Err(Stop::Inconclusive);
        }
        Ok(Some(Self {
            page_size,
            root: u64_at(&bytes, 16)?,
            freelist: u64_at(&bytes, 32)?,
            pages: u64_at(&bytes, 40)?,
            transaction: u64_at(&bytes, 48)?,
        }))
    }
}

struct Page {
    /// For the inline page of a small bucket, the page that contains it.
    id: u64,
    /// The bytes before any overflow pages.
    head: Vec<u8>,
    length: u64,
}

/// Where a page is in the tree, and the range of keys that it may hold.
#[derive(Clone, Copy, Default)]
struct Place<'k> {
    bucket: &'k [u8],
    depth: usize,
    from: &'k [u8],
    before: Option<&'k [u8]>,
}

struct Tree<'t, 'v> {
    file: &'t Reader<'t>,
    page_size: u64,
    claimed: Vec<u8>,
    visit: Visit<'v>,
}

impl Tree<'_, '_> {
    fn claim(&mut self, id: u64) -> Result<(), Stop> {
        let before = self.claimed.get_mut(size(id)?).map(|claimed| std::mem::replace(claimed, 1));
        require(before.is_some(), id, "is referenced but does not exist")?;
        require(before == Some(0), id, "is referenced twice")
    }

    fn page(&mut self, id: u64) -> Result<Page, Stop> {
        self.claim(id)?;
        let head = self.file.read(id * self.page_size, self.page_size)?;
        require(u64_at(&head, 0)? == id, id, "has a wrong ID")?;
        let overflow = u32_at(&head, 12)?;
        (1..=overflow).try_for_each(|index| self.claim(id + index))?;
        Ok(Page { id, head, length: (1 + overflow) * self.page_size })
    }

    fn bytes<'p>(&self, page: &'p Page, offset: u64, length: u64) -> Result<Cow<'p, [u8]>, Stop> {
        require(offset + length <= page.length, page.id, "has an element beyond its end")?;
        Ok(match page.head.get(size(offset)?..size(offset + length)?) {
            Some(bytes) => Cow::Borrowed(bytes),
            None => Cow::Owned(self.file.read(page.id * self.page_size + offset, length)?),
        })
    }

    fn walk(&mut self, page: &Page, place: Place<'_>) -> Result<(), Stop> {
        let header = self.bytes(page, 0, HEADER)?;
        let (kind, count) = (u16_at(&header, 8)?, u16_at(&header, 10)?);
        let is_leaf = kind == LEAF_PAGE;
        require(is_leaf || (kind == BRANCH_PAGE && count > 0), page.id, "is neither a branch nor a leaf")?;
        require(place.depth < MAX_DEPTH, page.id, "is too deep in the tree")?;
        let depth = place.depth + 1;
        for index in 1..=count {
            let element = self.bytes(page, index * HEADER, HEADER)?;
            let (key, key_end) = self.key(page, index, is_leaf)?;
            let next = if index < count { Some(self.key(page, index + 1, is_leaf)?.0) } else { None };
            let (key, before) = (&*key, next.as_deref().or(place.before));
            let is_ordered = place.from <= key && before.is_none_or(|before| key < before);
            require(is_ordered, page.id, "has a key that is out of order")?;
            if !is_leaf {
                let child = self.page(u64_at(&element, 8)?)?;
                self.walk(&child, Place { bucket: place.bucket, depth, from: key, before })?;
                continue;
            }
            let value = self.bytes(page, key_end, u32_at(&element, 12)?)?;
            if u32_at(&element, 0)? & BUCKET == 0 {
                require((self.visit)(place.bucket, key, &value), page.id, "has an invalid record")?;
            } else {
                let root = self.bucket_root(page.id, &value)?;
                self.walk(&root, Place { bucket: key, depth, ..Place::default() })?;
            }
        }
        Ok(())
    }

    /// Returns the key of an element, counted from 1, and the offset at which that key ends.
    fn key<'p>(&self, page: &'p Page, index: u64, is_leaf: bool) -> Result<(Cow<'p, [u8]>, u64), Stop> {
        // A leaf element begins with its flags.
        let fields = self.bytes(page, index * HEADER + if is_leaf { 4 } else { 0 }, 8)?;
        let (offset, length) = (index * HEADER + u32_at(&fields, 0)?, u32_at(&fields, 4)?);
        require((1..=MAX_KEY).contains(&length), page.id, "has a key of an invalid length")?;
        Ok((self.bytes(page, offset, length)?, offset + length))
    }

    fn bucket_root(&mut self, id: u64, value: &[u8]) -> Result<Page, Stop> {
        let inline = value.get(size(HEADER)?..).ok_or_else(|| damage(id, "has a truncated bucket"))?;
        match u64_at(value, 0)? {
            0 => Ok(Page { id, head: inline.to_vec(), length: inline.len() as u64 }),
            root => self.page(root),
        }
    }

    /// etcd stores no freelist, but other tools that have opened the file may.
    fn claim_free_pages(&mut self, id: u64) -> Result<(), Stop> {
        let page = self.page(id)?;
        require(u16_at(&page.head, 8)? == FREELIST_PAGE, id, "is not a freelist")?;
        let (first, count) = match u16_at(&page.head, 10)? {
            // A count that does not fit into the header precedes the IDs.
            0xFFFF => (HEADER + 8, u64_at(&page.head, 16)?),
            count => (HEADER, count),
        };
        for index in 0..count {
            let free = self.bytes(&page, first + index * 8, 8)?;
            self.claim(u64_at(&free, 0)?)?;
        }
        Ok(())
    }
}

fn require(holds: bool, page: u64, otherwise: &str) -> Result<(), Stop> {
    if holds { Ok(()) } else { Err(damage(page, otherwise)) }
}

fn damage(page: u64, finding: &str) -> Stop {
    Stop::Damage(Integrity::CorruptDatabase, format!("database page {page} {finding}"))
}

fn u16_at(bytes: &[u8], offset: usize) -> Result<u64, Stop> {
    Ok(u16::from_ne_bytes(array(bytes, offset)?).into())
}

fn u32_at(bytes: &[u8], offset: usize) -> Result<u64, Stop> {
    Ok(u32::from_ne_bytes(array(bytes, offset)?).into())
}

fn u64_at(bytes: &[u8], offset: usize) -> Result<u64, Stop> {
    array(bytes, offset).map(u64::from_ne_bytes)
}
