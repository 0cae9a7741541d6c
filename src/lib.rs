//! The `quorate` command line. It is a library only so that the tests can check the manual against [`command`].
//!
//! `docs/development/architecture.md` describes the crates that do the work.

mod cli;

pub use cli::{Build, command, main};
