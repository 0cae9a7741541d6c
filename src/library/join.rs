//! Begins the migration of an existing etcd cluster to Quorate.

pub use quorate_join::{
    Access, Inspected, Inspection, JoinError, Joiner, MigrationStart as Begun, authority_files,
};
