//! Reads and atomically writes small files, such as those in a cluster directory.

pub use quorate_util::files::{
    FileError, create_empty_dir as make_empty, identity, names, read, read_yaml, remove,
    remove_dir as remove_folder, rename, write, write_private, write_yaml,
};
