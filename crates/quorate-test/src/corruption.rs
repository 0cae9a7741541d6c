//! Corrupts a value in the database of a member. bbolt has no page checksums, so etcd does not notice.

use std::{fs::File, os::unix::fs::FileExt, path::Path};

use crate::etcd::wait_until;

/// The value that [`corrupt`] looks for.
pub const WRITTEN: &str = "this-value-is-what-was-written";

/// Overwrites the start of [`WRITTEN`], or of a corrupt copy, with `mark`.
pub fn corrupt(data_dir: &Path, mark: &str) {
    let file = File::options().read(true).write(true).open(data_dir.join("member/snap/db")).unwrap();
    let (mark, rest) = (mark.as_bytes(), &WRITTEN.as_bytes()[mark.len()..]);
    let overwrite = || {
        // The rest of the file is preallocated.
        let mut bytes = vec![0; 1 << 18];
        let length = file.read_at(&mut bytes, 0).unwrap();
        let mut windows = bytes[..length].windows(WRITTEN.len());
        let found = windows.position(|part| part.ends_with(rest) && !part.starts_with(mark));
        found.inspect(|at| file.write_all_at(mark, *at as u64).unwrap()).is_some()
    };
    wait_until("the value to be committed", overwrite);
    // A commit may copy the page meanwhile.
    wait_until("no copy to be left", || !overwrite());
}
