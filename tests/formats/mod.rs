//! What earlier builds stored or left running, in the hands of today's programs: it opens whole, and no member is restarted
//! or replaced for it.
//!
//! `write` beside this file made the fixtures with the programs of the build that their folder is named after. They are never
//! made anew by later builds: each stands for everybody who has such data.

mod folder;
pub mod keys;
mod registrator;
mod running;

use std::{env, path::PathBuf};

/// The directory with the binaries of 38b947e.
fn released() -> PathBuf {
    env::var_os("QUORATE_RELEASED").expect("set QUORATE_RELEASED to the output of scripts/released").into()
}
