//! Corrupts the database of a member. bbolt has no page checksums, so etcd does not notice a changed value.

use std::{fs::File, os::unix::fs::FileExt, path::Path};

use crate::etcd::wait_until;

/// The value that [`corrupt`] looks for.
pub const WRITTEN: &str = "this-value-is-what-was-written";

/// Overwrites the start of [`WRITTEN`], or of a corrupt copy, with `mark`.
pub fn corrupt(data_dir: &Path, mark: &str) {
    let file = File::options()
        .read(true)
        .write(true)
        .open(data_dir.join("member/snap/db"))
        .unwrap();

    wait_until("the value to be committed", || overwrite_one_copy(&file, mark.as_bytes()));
    // A commit may copy the page meanwhile.
    wait_until("no copy to be left", || !overwrite_one_copy(&file, mark.as_bytes()));
}

/// Returns whether the database had a copy of the value that did not start with `mark`.
fn overwrite_one_copy(file: &File, mark: &[u8]) -> bool {
    // The rest of the file is preallocated.
    let mut bytes = vec![0; 1 << 18];
    let length = file.read_at(&mut bytes, 0).unwrap();

    let rest = &WRITTEN.as_bytes()[mark.len()..];
    let mut windows = bytes[..length].windows(WRITTEN.len());
    let Some(offset) = windows.position(|part| part.ends_with(rest) && !part.starts_with(mark)) else {
        return false;
    };

    file.write_all_at(mark, offset as u64).unwrap();
    true
}

/// Changes the record in a member's write-ahead log that holds `mark`.
pub fn corrupt_log(data_dir: &Path, mark: &str) {
    let path = data_dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let bytes = std::fs::read(&path).unwrap();
    let offset = bytes.windows(mark.len()).position(|part| part == mark.as_bytes()).unwrap();

    File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&[!bytes[offset]], offset as u64)
        .unwrap();
}

/// Returns the page size of a database.
pub fn page_size(database: &[u8]) -> usize {
    u32::from_ne_bytes(database[24..28].try_into().unwrap()) as usize
}

/// Returns, for each branch page, the offsets of the eight-byte IDs of its first two children.
pub fn branch_children(database: &[u8]) -> Vec<(usize, usize)> {
    let size = page_size(database);
    let branches = database.chunks(size).enumerate().filter(|(id, page)| is_branch(*id, page));
    let children: Vec<_> = branches.map(|(id, _)| (id * size + 24, id * size + 40)).collect();

    assert!(!children.is_empty(), "the database is too small to have a branch page");
    children
}

fn is_branch(id: usize, page: &[u8]) -> bool {
    page[..8] == (id as u64).to_ne_bytes() && page[8..10] == 1_u16.to_ne_bytes()
}

/// Makes two elements of each branch page point to the same child.
pub fn duplicate_child(database: &mut [u8]) {
    for (first, second) in branch_children(database) {
        database.copy_within(first..first + 8, second);
    }
}
