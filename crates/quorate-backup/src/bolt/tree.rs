//! Walks the B+ tree, and checks each page that it reads by the rules of bbolt's `Tx.Check`.
//!
//! No length in the file is trusted, so elements are read one at a time. A walk holds one byte for each page, one page
//! for each level of the tree, and one value. It reads no page twice.

use std::{borrow::Cow, os::unix::fs::FileExt};

use super::{
    BRANCH_PAGE, BUCKET, Bolt, BoltError, FREELIST_AT, FREELIST_PAGE, Flow, HEADER, LEAF_PAGE, NO_FREELIST,
    ROOT_AT, Result, u16_at, u32_at, u64_at,
};

const MAX_KEY: u64 = 32768;
const MAX_DEPTH: usize = 64;
/// The most bytes that are allocated at once.
const MAX_ALLOCATION: u64 = 128 << 20;

/// The flags, key and value of a leaf element.
pub(super) type Entry = (u32, Vec<u8>, Vec<u8>);
type VisitLeaf<'v, 't> = &'v mut dyn FnMut(&mut Tree<'t>, Leaf<'_>) -> Result<Flow>;
type VisitRecord<'v> = &'v mut dyn FnMut(&[u8], &[u8], &[u8]) -> Flow;

struct Page {
    /// For the inline page of a small bucket, the page that contains it.
    id: u64,
    /// The bytes before any overflow pages.
    head: Vec<u8>,
    length: u64,
    is_inline: bool,
}

/// An element of a leaf page.
struct Leaf<'p> {
    page: &'p Page,
    depth: usize,
    flags: u32,
    key: &'p [u8],
    value: Cow<'p, [u8]>,
}

/// Where a page is in the tree.
#[derive(Clone, Copy, Default)]
struct Place<'k> {
    depth: usize,
    /// The range of keys that the page may hold.
    from: &'k [u8],
    before: Option<&'k [u8]>,
    /// Lower keys are skipped.
    start: &'k [u8],
}

/// One walk through a database.
pub(super) struct Tree<'t> {
    bolt: &'t Bolt,
    claimed: Vec<u8>,
}

impl<'t> Tree<'t> {
    pub(crate) fn new(bolt: &'t Bolt) -> Result<Self> {
        let mut tree = Self { bolt, claimed: zeros(bolt.pages)? };
        tree.claim(0)?;
        tree.claim(1)?;
        Ok(tree)
    }

    pub(crate) fn check(mut self, visit: VisitRecord<'_>) -> Result<()> {
        let root = self.root()?;
        self.check_bucket(&root, &[], 0, visit)?;

        match u64_at(&self.bolt.meta, FREELIST_AT)? {
            NO_FREELIST => Ok(()),
            freelist => self.claim_free_pages(freelist),
        }
    }

    pub(crate) fn scan(
        mut self,
        bucket: &str,
        start: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Flow,
    ) -> Result<()> {
        if let Some(root) = self.bucket(bucket)? {
            self.walk(&root, Place { start, ..Place::default() }, &mut |_, leaf| {
                Ok(visit(leaf.key, &leaf.value))
            })?;
        }

        Ok(())
    }

    pub(crate) fn last_key(mut self, bucket: &str) -> Result<Option<Vec<u8>>> {
        let Some(mut page) = self.bucket(bucket)? else {
            return Ok(None);
        };
        loop {
            let (is_leaf, count) = self.header(&page)?;
            if count == 0 {
                return Ok(None);
            }
            if is_leaf {
                return Ok(Some(self.key(&page, count, is_leaf)?.0.into_owned()));
            }

            let child = u64_at(&self.bytes(&page, count * HEADER, HEADER)?, 8)?;
            page = self.page(child)?;
        }
    }

    /// Returns the entries of the root, which are the top-level buckets.
    pub(crate) fn buckets(mut self) -> Result<Vec<Entry>> {
        let root = self.root()?;
        let mut all = Vec::new();
        self.walk(&root, Place::default(), &mut |_, leaf| {
            all.push((leaf.flags, leaf.key.to_vec(), leaf.value.into_owned()));
            Ok(Flow::Continue)
        })?;

        Ok(all)
    }

    fn root(&mut self) -> Result<Page> {
        self.page(u64_at(&self.bolt.meta, ROOT_AT)?)
    }

    /// Returns the root page of a top-level bucket.
    fn bucket(&mut self, name: &str) -> Result<Option<Page>> {
        let root = self.root()?;
        let start = name.as_bytes();
        let mut found = None;
        self.walk(&root, Place { start, ..Place::default() }, &mut |tree, leaf| {
            if leaf.key == start {
                found = Some(tree.bucket_root(leaf)?);
            }
            Ok(Flow::Stop)
        })?;

        Ok(found)
    }

    fn check_bucket(
        &mut self,
        root: &Page,
        name: &[u8],
        depth: usize,
        visit: VisitRecord<'_>,
    ) -> Result<Flow> {
        self.walk(root, Place { depth, ..Place::default() }, &mut |tree, leaf| {
            let Leaf { key, depth, flags, .. } = leaf;
            if flags & BUCKET == 0 {
                return Ok(visit(name, key, &leaf.value));
            }

            let inner = tree.bucket_root(leaf)?;
            tree.check_bucket(&inner, key, depth, visit)
        })
    }

    fn walk(&mut self, page: &Page, place: Place<'_>, visit: VisitLeaf<'_, 't>) -> Result<Flow> {
        let (is_leaf, count) = self.header(page)?;
        require(place.depth < MAX_DEPTH, page.id, "is too deep in the tree")?;
        let depth = place.depth + 1;

        for index in 1..=count {
            let element = self.bytes(page, index * HEADER, HEADER)?;
            let (key, key_end) = self.key(page, index, is_leaf)?;
            let key = &*key;
            let next = if index < count {
                Some(self.key(page, index + 1, is_leaf)?.0)
            } else {
                None
            };
            let before = next.as_deref().or(place.before);
            let is_ordered = place.from <= key && before.is_none_or(|before| key < before);
            require(is_ordered, page.id, "has a key that is out of order")?;

            let is_skipped = if is_leaf {
                key < place.start
            } else {
                before.is_some_and(|end| end <= place.start)
            };
            if is_skipped {
                continue;
            }

            let flow = if is_leaf {
                let value = self.bytes(page, key_end, u32_at(&element, 12)?.into())?;
                visit(self, Leaf { page, depth, flags: u32_at(&element, 0)?, key, value })?
            } else {
                let child = self.page(u64_at(&element, 8)?)?;
                self.walk(&child, Place { depth, from: key, before, start: place.start }, visit)?
            };
            require(flow != Flow::Invalid, page.id, "has an invalid record")?;
            if flow == Flow::Stop {
                return Ok(flow);
            }
        }

        Ok(Flow::Continue)
    }

    /// Returns whether a page of the tree is a leaf, and the number of its elements.
    fn header(&self, page: &Page) -> Result<(bool, u64)> {
        let header = self.bytes(page, 0, HEADER)?;
        let kind = u16_at(&header, 8)?;
        let count = u16_at(&header, 10)?;

        let is_leaf = kind == LEAF_PAGE;
        let is_branch = kind == BRANCH_PAGE && count > 0 && !page.is_inline;
        require(is_leaf || is_branch, page.id, "is neither a branch nor a leaf")?;
        Ok((is_leaf, count.into()))
    }

    /// Returns the key of an element, counted from 1, and the offset at which that key ends.
    fn key<'p>(&self, page: &'p Page, index: u64, is_leaf: bool) -> Result<(Cow<'p, [u8]>, u64)> {
        // A leaf element begins with its flags.
        let fields = self.bytes(page, index * HEADER + if is_leaf { 4 } else { 0 }, 8)?;
        let offset = index * HEADER + u64::from(u32_at(&fields, 0)?);
        let length = u64::from(u32_at(&fields, 4)?);

        require((1..=MAX_KEY).contains(&length), page.id, "has a key of an invalid length")?;
        Ok((self.bytes(page, offset, length)?, offset + length))
    }

    fn bucket_root(&mut self, Leaf { page, value, .. }: Leaf<'_>) -> Result<Page> {
        // bbolt never nests inline buckets. They claim no page, so overlapping ones would take exponential time.
        require(!page.is_inline, page.id, "has a bucket in an inline bucket")?;

        let inline = value
            .get(size(HEADER)?..)
            .ok_or(BoltError::Damaged(page.id, "has a truncated bucket"))?;
        match u64_at(&value, 0)? {
            0 => {
                Ok(Page { id: page.id, head: inline.to_vec(), length: inline.len() as u64, is_inline: true })
            }
            root => self.page(root),
        }
    }

    /// etcd stores no freelist, but other tools that have opened the file may.
    fn claim_free_pages(&mut self, id: u64) -> Result<()> {
        let page = self.page(id)?;
        require(u16_at(&page.head, 8)? == FREELIST_PAGE, id, "is not a freelist")?;

        let (first, count) = match u16_at(&page.head, 10)? {
            // A count that does not fit into the header precedes the IDs.
            0xFFFF => (HEADER + 8, u64_at(&page.head, 16)?),
            count => (HEADER, count.into()),
        };
        for index in 0..count {
            let free = self.bytes(&page, first + index * 8, 8)?;
            self.claim(u64_at(&free, 0)?)?;
        }

        Ok(())
    }

    fn claim(&mut self, id: u64) -> Result<()> {
        let before = self.claimed.get_mut(size(id)?).map(|claimed| std::mem::replace(claimed, 1));
        require(before.is_some(), id, "is referenced but does not exist")?;
        require(before == Some(0), id, "is referenced twice")
    }

    fn page(&mut self, id: u64) -> Result<Page> {
        self.claim(id)?;
        let head = self.read(id, 0, self.bolt.page_size)?;
        require(u64_at(&head, 0)? == id, id, "has a wrong ID")?;

        let overflow = u64::from(u32_at(&head, 12)?);
        (1..=overflow).try_for_each(|index| self.claim(id + index))?;
        Ok(Page { id, head, length: (1 + overflow) * self.bolt.page_size, is_inline: false })
    }

    fn bytes<'p>(&self, page: &'p Page, offset: u64, length: u64) -> Result<Cow<'p, [u8]>> {
        require(offset + length <= page.length, page.id, "has an element beyond its end")?;
        Ok(match page.head.get(size(offset)?..size(offset + length)?) {
            Some(bytes) => Cow::Borrowed(bytes),
            None => Cow::Owned(self.read(page.id, offset, length)?),
        })
    }

    fn read(&self, page: u64, offset: u64, length: u64) -> Result<Vec<u8>> {
        let mut bytes = zeros(length)?;
        self.bolt.file.read_exact_at(&mut bytes, page * self.bolt.page_size + offset)?;
        Ok(bytes)
    }
}

fn require(holds: bool, page: u64, otherwise: &'static str) -> Result<()> {
    if holds {
        Ok(())
    } else {
        Err(BoltError::Damaged(page, otherwise))
    }
}

/// Allocates a buffer whose length comes from the file.
fn zeros(length: u64) -> Result<Vec<u8>> {
    if length > MAX_ALLOCATION {
        Err(BoltError::Unsupported)
    } else {
        Ok(vec![0; size(length)?])
    }
}

fn size(number: u64) -> Result<usize> {
    usize::try_from(number).map_err(|_| BoltError::Unsupported)
}
