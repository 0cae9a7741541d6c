//! Reads and atomically writes small files, such as those in a cluster directory.

pub use quorate_util::files::{
    FileError, identity, make_empty, names, read, read_yaml, remove, remove_folder, rename, write,
    write_private, write_yaml,
};
