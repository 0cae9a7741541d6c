//! The stored format: where objects are in a store, how they are named, and how they are encoded.

pub(crate) mod encoding;
pub(crate) mod keys;
pub mod layout;
pub(crate) mod timeline_id;
