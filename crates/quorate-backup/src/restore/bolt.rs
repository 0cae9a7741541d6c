//! Reads and replaces a top-level bucket in a bbolt file, the format of etcd's database.
//!
//! The format is a B+ tree of fixed-size pages in native byte order, and has been at version 2 since etcd 3.0.
//! A bucket is replaced as bbolt does it: new pages are appended, and then the meta pages point to them.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The size of a page header, of an element of a page, and of a bucket header.
const HEADER: usize = 16;
const BRANCH_PAGE: u16 = 1;
const LEAF_PAGE: u16 = 2;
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
/// The maximum number of elements in a written page. That many leases fit into 4 KiB.
const FANOUT: usize = 80;
/// A tree that is deeper than this has a cycle.
const MAX_DEPTH: usize = 64;

type Meta = [u8; CHECKSUM_AT + 8];
/// The flags, key and value of a leaf element.
type Entry = (u32, Vec<u8>, Vec<u8>);
type Visit<'v> = &'v mut dyn FnMut(u32, &[u8], &[u8]) -> io::Result<()>;

/// A database that no other process has open.
pub struct Bolt {
    file: File,
    meta: Meta,
    page_size: u64,
    /// The number of pages in use. The file may be longer.
    pages: u64,
}

impl Bolt {
    pub fn open(file: File) -> io::Result<Self> {
        let read = |offset: u64| {
            let mut meta: Meta = [0; _];
            file.read_exact_at(&mut meta, offset + HEADER as u64)?;
            let known = u32_at(&meta, 0)? == MAGIC && u32_at(&meta, 4)? == VERSION;
            if known && u64_at(&meta, CHECKSUM_AT)? == checksum(&meta) { Ok(meta) } else { Err(damaged()) }
        };
        let mut meta = read(0)?;
        let page_size = u64::from(u32_at(&meta, PAGE_SIZE_AT)?);
        if let Ok(second) = read(page_size)
            && u64_at(&second, TRANSACTION_AT)? > u64_at(&meta, TRANSACTION_AT)?
        {
            meta = second;
        }
        let pages = u64_at(&meta, PAGES_AT)?;
        if page_size == 0 {
            return Err(damaged());
        }
        if pages > file.metadata()?.len() / page_size {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, damaged()));
        }
        Ok(Self { file, meta, page_size, pages })
    }

    /// Visits the keys and values of a bucket in key order. A missing bucket is empty.
    pub fn read(&self, name: &str, mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<()>) -> io::Result<()> {
        let Some((.., bucket)) = self.buckets()?.into_iter().find(|(_, key, _)| key == name.as_bytes())
        else {
            return Ok(());
        };
        let page = match u64_at(&bucket, 0)? {
            // The only page of a small bucket follows its header.
            0 => bucket.get(HEADER..).ok_or_else(damaged)?.to_vec(),
            root => self.page(root)?,
        };
        self.walk(&page, 0, &mut |_, key, value| visit(key, value))
    }

    /// Replaces the contents of a bucket. A crash during this call can leave the file unusable.
    pub fn replace(&mut self, name: &str, mut contents: Vec<(Vec<u8>, Vec<u8>)>) -> io::Result<()> {
        contents.sort();
        let entries: Vec<_> = contents.into_iter().map(|(key, value)| (0, key, value)).collect();
        let mut buckets = self.buckets()?;
        let header = [self.append_tree(entries)?, 0].map(u64::to_ne_bytes).concat();
        buckets.retain(|(_, key, _)| key != name.as_bytes());
        buckets.push((BUCKET, name.into(), header));
        buckets.sort_by(|one, other| one.1.cmp(&other.1));
        let root = self.append_tree(buckets)?;
        self.file.set_len(self.pages * self.page_size)?;
        for (at, value) in [(ROOT_AT, root), (FREELIST_AT, NO_FREELIST), (PAGES_AT, self.pages)] {
            set(&mut self.meta, at, value)?;
        }
        // Transactions alternate between the two meta pages. Write both, so that neither has the old contents.
        for _ in 0..2 {
            let transaction = u64_at(&self.meta, TRANSACTION_AT)?.wrapping_add(1);
            set(&mut self.meta, TRANSACTION_AT, transaction)?;
            let sum = checksum(&self.meta);
            set(&mut self.meta, CHECKSUM_AT, sum)?;
            self.file.write_all_at(&self.meta, transaction % 2 * self.page_size + HEADER as u64)?;
        }
        self.file.sync_all()
    }

    /// Cuts off the unused end of the file, and returns a reader of the rest.
    pub fn trimmed(mut self) -> io::Result<impl Read + io::Write> {
        self.file.set_len(self.pages * self.page_size)?;
        self.file.seek(SeekFrom::Start(0))?;
        Ok(self.file)
    }

    fn buckets(&self) -> io::Result<Vec<Entry>> {
        let mut all = Vec::new();
        self.walk(&self.page(u64_at(&self.meta, ROOT_AT)?)?, 0, &mut |flags, key, value| {
            all.push((flags, key.to_vec(), value.to_vec()));
            Ok(())
        })?;
        Ok(all)
    }

    /// Reads a page with its overflow pages.
    fn page(&self, id: u64) -> io::Result<Vec<u8>> {
        let mut header = [0; HEADER];
        let offset = id.checked_mul(self.page_size).ok_or_else(damaged)?;
        self.file.read_exact_at(&mut header, offset)?;
        let count = 1 + u64::from(u32_at(&header, 12)?);
        if u64_at(&header, 0)? != id || id + count > self.pages {
            return Err(damaged());
        }
        let mut page = vec![0; usize::try_from(count * self.page_size).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut page, offset)?;
        Ok(page)
    }

    fn walk(&self, page: &[u8], depth: usize, visit: Visit<'_>) -> io::Result<()> {
        let [kind, count] = [bytes_at(page, 8)?, bytes_at(page, 10)?].map(u16::from_ne_bytes);
        for index in 1..=usize::from(count) {
            let element = page.get(index * HEADER..).ok_or_else(damaged)?;
            match kind {
                BRANCH_PAGE if depth < MAX_DEPTH => {
                    self.walk(&self.page(u64_at(element, 8)?)?, depth + 1, visit)?;
                }
                LEAF_PAGE => {
                    let length = |at| u32_at(element, at).map(|length| length as usize);
                    let data = element.get(length(4)?..).ok_or_else(damaged)?;
                    let (key, rest) = data.split_at_checked(length(8)?).ok_or_else(damaged)?;
                    visit(u32_at(element, 0)?, key, rest.get(..length(12)?).ok_or_else(damaged)?)?;
                }
                _ => return Err(damaged()),
            }
        }
        Ok(())
    }

    /// Appends a tree with these sorted entries, and returns the ID of its root page.
    fn append_tree(&mut self, mut level: Vec<Entry>) -> io::Result<u64> {
        let mut kind = LEAF_PAGE;
        while level.len() > FANOUT {
            // Fill the pages evenly, because bbolt panics on a branch page with a single child.
            let (total, pages) = (level.len(), level.len().div_ceil(FANOUT));
            let mut entries = level.into_iter();
            level = Vec::new();
            for index in 0..pages {
                let count = total / pages + usize::from(index < total % pages);
                let part: Vec<_> = entries.by_ref().take(count).collect();
                let id = self.append_page(kind, &part)?;
                level.extend(part.into_iter().next().map(|(_, key, _)| (0, key, id.to_ne_bytes().to_vec())));
            }
            kind = BRANCH_PAGE;
        }
        self.append_page(kind, &level)
    }

    /// Appends a page and returns its ID. In a branch page, the value of an entry is the ID of a child.
    fn append_page(&mut self, kind: u16, entries: &[Entry]) -> io::Result<u64> {
        let word = |number: usize| u32::try_from(number).map(u32::to_ne_bytes).map_err(io::Error::other);
        let (mut elements, mut data) = (Vec::new(), Vec::new());
        for (index, (flags, key, value)) in entries.iter().enumerate() {
            let distance = word((entries.len() - index) * HEADER + data.len())?;
            data.extend_from_slice(key);
            if kind == LEAF_PAGE {
                elements
                    .extend([flags.to_ne_bytes(), distance, word(key.len())?, word(value.len())?].concat());
                data.extend_from_slice(value);
            } else {
                elements.extend([&distance[..], &word(key.len())?, value].concat());
            }
        }
        let page_size = usize::try_from(self.page_size).map_err(io::Error::other)?;
        let pages = (HEADER + elements.len() + data.len()).div_ceil(page_size);
        let (id, count) = (self.pages, u16::try_from(entries.len()).map_err(io::Error::other)?);
        let (kind, count, overflow) = (kind.to_ne_bytes(), count.to_ne_bytes(), word(pages - 1)?);
        let mut page = [&id.to_ne_bytes()[..], &kind, &count, &overflow, &elements, &data].concat();
        page.resize(pages * page_size, 0);
        self.file.write_all_at(&page, id * self.page_size)?;
        self.pages += pages as u64;
        Ok(id)
    }
}

/// Returns the 64-bit FNV-1a hash of the fields of a meta page.
fn checksum(meta: &Meta) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    meta.iter().take(CHECKSUM_AT).fold(0xcbf2_9ce4_8422_2325, step)
}

fn bytes_at<const N: usize>(bytes: &[u8], index: usize) -> io::Result<[u8; N]> {
    bytes.get(index..).and_then(<[u8]>::first_chunk).copied().ok_or_else(damaged)
}

fn u32_at(bytes: &[u8], index: usize) -> io::Result<u32> {
    bytes_at(bytes, index).map(u32::from_ne_bytes)
}

fn u64_at(bytes: &[u8], index: usize) -> io::Result<u64> {
    bytes_at(bytes, index).map(u64::from_ne_bytes)
}

fn set(meta: &mut Meta, index: usize, value: u64) -> io::Result<()> {
    *meta.get_mut(index..).and_then(<[u8]>::first_chunk_mut).ok_or_else(damaged)? = value.to_ne_bytes();
    Ok(())
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it is not an etcd database, or it is damaged")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Creates a database without buckets. The integration tests check the format against etcd itself.
    pub fn empty(file: File) -> Bolt {
        let mut meta: Meta = [0; _];
        meta[..12].copy_from_slice(&[MAGIC, VERSION, 4096].map(u32::to_ne_bytes).concat());
        let mut bolt = Bolt { file, meta, page_size: 4096, pages: 2 };
        let root = bolt.append_tree(Vec::new()).unwrap();
        set(&mut bolt.meta, ROOT_AT, root).unwrap();
        bolt
    }

    fn contents(file: &File, name: &str) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let mut all = Vec::new();
        Bolt::open(file.try_clone()?)?.read(name, |key, value| {
            all.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
        Ok(all)
    }

    fn numbered(count: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        (0..count).map(|number| (number.to_be_bytes().to_vec(), vec![7; number % 200])).collect()
    }

    #[test]
    fn a_bucket_of_any_size_is_replaced_and_the_others_stay() {
        let file = tempfile::tempfile().unwrap();
        let mut bolt = empty(file.try_clone().unwrap());
        bolt.replace("other", numbered(3)).unwrap();
        for count in [1, FANOUT, FANOUT + 1, FANOUT * FANOUT + 1, 0] {
            bolt.replace("lease", numbered(count).into_iter().rev().collect()).unwrap();
            assert!(contents(&file, "lease").unwrap() == numbered(count), "{count}");
        }
        assert_eq!(contents(&file, "other").unwrap(), numbered(3));
        assert_eq!(contents(&file, "missing").unwrap(), []);
    }

    #[test]
    fn a_damaged_file_causes_no_panic() {
        let file = tempfile::tempfile().unwrap();
        empty(file.try_clone().unwrap()).replace("lease", numbered(FANOUT + 1)).unwrap();
        let mut errors = 0;
        for at in (0..file.metadata().unwrap().len()).filter(|index| index % 4096 < 80) {
            let mut byte = [0];
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[!byte[0]], at).unwrap();
            errors += usize::from(contents(&file, "lease").is_err());
            file.write_all_at(&byte, at).unwrap();
        }
        assert!(errors > 0);
    }
}
