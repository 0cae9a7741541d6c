//! What the watches have shown of the objects, kept in memory: no pass lists them.

pub mod cached;
pub(crate) mod managed_fields;
pub(crate) mod partial_types;
pub mod store;
pub mod users;
pub mod watch;
