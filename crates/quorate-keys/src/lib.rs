//! Measures, compares and restores the keys of an etcd cluster while it serves.
//!
//! [`compare`], [`plan`], [`usage`] and [`text`] are pure. The other modules read and write. Keys are read in pages,
//! and results wait in a [`Spool`], so memory does not grow with the database.
//!
//! ```
//! use quorate_keys::text::escaped;
//!
//! assert_eq!(escaped(b"/app/\x1b[2J\xff"), r"/app/\x1b[2J\xff");
//! ```

pub mod compare;
mod error;
mod members;
pub mod plan;
mod read;
mod spool;
pub mod text;
pub mod transfer;
pub mod usage;
mod write;

pub use self::{
    error::KeysError,
    members::Members,
    read::{pages, sample_writes},
    spool::Spool,
    write::{Written, apply},
};
