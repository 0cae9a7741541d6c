//! The released shapes of the library's items whose working versions have changed.
//!
//! Each item converts its arguments and calls the working version. Only `library` uses this module. A released type
//! that a method of another released type names is defined in the `compat` module of its own crate.

pub mod api;
pub mod backup_pod;
pub mod cli;
pub mod engine;
pub mod hosts;
pub mod kubernetes;
pub mod plan;
mod platform;
