//! Replaces a top-level bucket as bbolt does it: new pages are appended, and then the meta pages point to them.

use std::{
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
};

use super::{
    BRANCH_PAGE, BUCKET, Bolt, BoltError, CHECKSUM_AT, FREELIST_AT, HEADER, LEAF_PAGE, Meta, NO_FREELIST,
    PAGES_AT, ROOT_AT, TRANSACTION_AT, checksum,
    tree::{Entry, Tree},
    u64_at,
};

/// The maximum number of elements in a written page. That many leases fit into 4 KiB.
const FANOUT: usize = 80;

impl Bolt {
    /// Replaces the contents of a bucket. A crash during this call can leave the file unusable.
    pub(crate) fn replace(&mut self, name: &str, mut contents: Vec<(Vec<u8>, Vec<u8>)>) -> io::Result<()> {
        contents.sort();
        let entries: Vec<_> = contents.into_iter().map(|(key, value)| (0, key, value)).collect();

        let mut buckets = Tree::new(self)?.buckets()?;
        let header = [self.append_tree(entries)?, 0].map(u64::to_ne_bytes).concat();
        buckets.retain(|(_, key, _)| key != name.as_bytes());
        buckets.push((BUCKET, name.into(), header));
        buckets.sort_by(|(_, a, _), (_, b, _)| a.cmp(b));

        let root = self.append_tree(buckets)?;
        self.file.set_len(self.pages * self.page_size)?;
        set(&mut self.meta, ROOT_AT, root)?;
        set(&mut self.meta, FREELIST_AT, NO_FREELIST)?;
        set(&mut self.meta, PAGES_AT, self.pages)?;

        // Transactions alternate between the two meta pages. Write both, so that neither has the old contents.
        for _ in 0..2 {
            let transaction = u64_at(&self.meta, TRANSACTION_AT)?.wrapping_add(1);
            set(&mut self.meta, TRANSACTION_AT, transaction)?;
            let sum = checksum(&self.meta);
            set(&mut self.meta, CHECKSUM_AT, sum)?;
            self.file.write_all_at(&self.meta, transaction % 2 * self.page_size + HEADER)?;
        }

        self.file.sync_all()
    }

    /// Cuts off the unused end of the file, and returns a reader of the rest.
    pub(crate) fn trimmed(mut self) -> io::Result<impl Read + io::Write> {
        self.file.set_len(self.pages * self.page_size)?;
        self.file.seek(SeekFrom::Start(0))?;
        Ok(self.file)
    }

    /// Appends a tree with these sorted entries, and returns the ID of its root page.
    fn append_tree(&mut self, mut level: Vec<Entry>) -> io::Result<u64> {
        let mut kind = LEAF_PAGE;
        while level.len() > FANOUT {
            level = self.append_level(kind, level)?;
            kind = BRANCH_PAGE;
        }

        self.append_page(kind, &level)
    }

    /// Appends the pages of one level of a tree, and returns the entries that point to them.
    fn append_level(&mut self, kind: u16, level: Vec<Entry>) -> io::Result<Vec<Entry>> {
        let total = level.len();
        let pages = total.div_ceil(FANOUT);

        let mut entries = level.into_iter();
        let mut parents = Vec::new();
        for index in 0..pages {
            // Fill the pages evenly, because bbolt panics on a branch page with a single child.
            let count = total / pages + usize::from(index < total % pages);
            let part: Vec<_> = entries.by_ref().take(count).collect();

            let id = self.append_page(kind, &part)?;
            if let Some((_, first_key, _)) = part.into_iter().next() {
                parents.push((0, first_key, id.to_ne_bytes().to_vec()));
            }
        }

        Ok(parents)
    }

    /// Appends a page and returns its ID. In a branch page, the value of an entry is the ID of a child.
    fn append_page(&mut self, kind: u16, entries: &[Entry]) -> io::Result<u64> {
        let mut elements = Vec::new();
        let mut data = Vec::new();
        for (index, (flags, key, value)) in entries.iter().enumerate() {
            let distance = word((entries.len() - index) * HEADER as usize + data.len())?;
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
        let pages = (HEADER as usize + elements.len() + data.len()).div_ceil(page_size);
        let id = self.pages;
        let kind = kind.to_ne_bytes();
        let count = u16::try_from(entries.len()).map_err(io::Error::other)?.to_ne_bytes();
        let overflow = word(pages - 1)?;
        let mut page = [&id.to_ne_bytes()[..], &kind, &count, &overflow, &elements, &data].concat();
        page.resize(pages * page_size, 0);

        self.file.write_all_at(&page, id * self.page_size)?;
        self.pages += pages as u64;
        Ok(id)
    }
}

/// Encodes a 32-bit field of a page.
fn word(number: usize) -> io::Result<[u8; 4]> {
    u32::try_from(number).map(u32::to_ne_bytes).map_err(io::Error::other)
}

fn set(meta: &mut Meta, offset: usize, value: u64) -> io::Result<()> {
    let field = meta
        .get_mut(offset..)
        .and_then(<[u8]>::first_chunk_mut)
        .ok_or(BoltError::Unsupported)?;
    *field = value.to_ne_bytes();
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs::File;

    use super::*;
    use crate::bolt::{Flow, MAGIC, VERSION};

    /// Creates a database without buckets. The integration tests check the format against etcd itself.
    pub(crate) fn empty(file: File) -> Bolt {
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
        (0..count)
            .map(|number| (number.to_be_bytes().to_vec(), vec![7; number % 200]))
            .collect()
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
    fn a_scan_starts_at_any_key() {
        let mut bolt = empty(tempfile::tempfile().unwrap());
        let all = numbered(3 * FANOUT);
        bolt.replace("key", all.clone()).unwrap();
        assert_eq!(bolt.last_key("key").unwrap().as_ref(), all.last().map(|(key, _)| key));

        for (index, (start, _)) in all.iter().enumerate() {
            let mut count = 0;
            let visit = |_: &[u8], _: &[u8]| {
                count += 1;
                Flow::Continue
            };
            bolt.scan("key", start, visit).unwrap();
            assert_eq!(count, all.len() - index);
        }
    }

    #[test]
    fn overlapping_inline_buckets_are_damage() {
        let bucket =
            |count: u16| [&[0; 24][..], &LEAF_PAGE.to_ne_bytes(), &count.to_ne_bytes(), &[0; 4]].concat();

        // On each level, the keys "ab" and "b" share their value, so there are 2^50 paths.
        let mut value = bucket(0);
        for _ in 0..50 {
            let length = value.len() as u32;
            let elements = [BUCKET, 32, 2, length, BUCKET, 17, 1, length].map(u32::to_ne_bytes).concat();
            value = [bucket(2), elements, b"ab".to_vec(), value].concat();
        }

        let mut bolt = empty(tempfile::tempfile().unwrap());
        let root = bolt.append_tree(vec![(BUCKET, b"key".to_vec(), value)]).unwrap();
        set(&mut bolt.meta, ROOT_AT, root).unwrap();
        let error = bolt.check(|_, _, _| Flow::Continue).unwrap_err();
        assert!(error.to_string().contains("inline"), "{error}");
    }
}
