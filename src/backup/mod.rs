//! Backups of a cluster: where they lie, how one is taken and proven, and how it becomes the data of a new member.
//!
//! This module may use a store, the members of a cluster, a folder of its caller, and the programs `etcd` and `etcdutl` on
//! that folder. It knows no platform: whose backup it is and where a new member is reached come from the caller.

mod alone;
mod connector;
mod find;
mod flush;
mod job;
pub mod layout;
pub mod log;
mod origin;
pub mod pod;
pub mod record;
mod replay;
mod restore;
mod retention;
mod retry;
mod salvage;
pub mod schedule;
pub mod store;
mod take;
mod verify;

pub use self::{
    alone::{Alone, Programs, ToolError},
    find::{FindError, Source},
    job::{Job, Outcome},
    origin::{Fetched, Origin, RestoreError},
    restore::{Restored, Seed, SourceError, check, restore},
    salvage::{SalvageError, Salvaged, salvage},
    take::{BackupError, source},
};

/// Called again and again with what is being done, and how much of how much is done; 0 of 0 where that can't be told.
pub type OnProgress<'p> = &'p (dyn Fn(&'static str, u64, u64) + Sync);

/// What [`OnProgress`] is told, in words that change with each tenth.
pub fn progress_text(what: &str, done: u64, total: u64) -> String {
    match done.saturating_mul(10).checked_div(total) {
        Some(tenths) => format!("{what} ({} %)", tenths * 10),
        None => what.to_owned(),
    }
}
