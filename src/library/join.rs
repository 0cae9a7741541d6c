//! Begins the migration of an existing etcd cluster to Quorate.

pub use quorate_join::{Access, Begun, Inspected, Inspection, JoinError, Joiner, authority_files};
