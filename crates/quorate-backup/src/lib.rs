//! Takes, verifies and restores backups, and records the change log for point-in-time recovery.
//!
//! This crate uses an object store, the members of a cluster, and the `etcd` and `etcdutl` binaries in a
//! scratch directory. It is platform independent: the caller supplies the cluster's identity and the
//! addresses of its members.
//!
//! ```
//! use quorate_backup::schedule;
//!
//! let now = "2026-01-15T12:00:00Z".parse()?;
//! assert_eq!(schedule::oldest("2w", now), Some("2026-01-01T12:00:00Z".parse()?));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod backlog;
pub mod bolt;
mod etcd;
pub mod format;
mod history;
pub mod inheritance;
mod inventory;
mod large_files;
pub mod log;
pub mod pod;
pub mod recorder;
pub mod restore;
mod retention;
pub mod schedule;
pub mod store;
mod take;
pub mod timeline;
pub mod verify;

pub use self::{
    etcd::{
        database::{
            cluster_version, database_revision, database_size, is_truncated, raft_index, stored_members,
        },
        temporary::{EtcdBinaries, TemporaryEtcd, ToolError, reserve_port},
    },
    format::{
        encoding::Encoding,
        keys::{Identities, KeyError},
    },
    inventory::{
        announce::{announce, unannounced},
        check::{CheckPace, CheckRequest, Checked, announce_and_check, catalog, check_store},
        choice::{ChooseError, choose_timeline, newest_timeline},
    },
    recorder::{flush_request::Flusher, supervise::supervise},
    restore::{
        ClientAccess, Restored, Seed, SourceError, check,
        credentials::SourceCredentials,
        dry_run::dry_run,
        find::{Source, meant_timeline},
        origin::{Fetched, Origin, RestoreError, SelectError},
        past_state::PastState,
        restore,
        salvage::{SalvageError, Salvaged, salvage},
    },
    retention::retained,
    store::protection::{ClusterCredentials, Protection},
    take::{
        BackupError, LiveCluster,
        confirm::sources,
        job::{BackupKind, Job, Outcome, Periods},
        source,
    },
};

/// A progress callback. It receives the current activity, the amount done and the total. Both amounts are 0
/// if the progress is unknown.
pub type OnProgress<'p> = &'p (dyn Fn(&'static str, u64, u64) + Sync);

/// Formats the arguments of [`OnProgress`], with the percentage rounded down to a multiple of 10.
pub fn progress_text(stage: &str, done: u64, total: u64) -> String {
    match done.saturating_mul(10).checked_div(total) {
        Some(tenths) => format!("{stage} ({} %)", tenths * 10),
        None => stage.to_owned(),
    }
}
