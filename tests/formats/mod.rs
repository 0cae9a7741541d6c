//! Compatibility with data that earlier builds stored and members that they left running. The current
//! binaries must read all of the data, without restarting or replacing a member.
//!
//! The `write` script in this directory created each fixture with the build that the fixture's directory is
//! named after. Never regenerate a fixture with a later build: it represents the data that users have.

mod folder;
pub mod keys;
mod registrator;
mod running;

use std::{env, path::PathBuf};

/// Returns the directory with the binaries of 38b947e.
fn released() -> PathBuf {
    env::var_os("QUORATE_RELEASED").expect("set QUORATE_RELEASED to the output of scripts/released").into()
}
