//! Takes, verifies and restores backups, and records the change log for point-in-time recovery.
//!
//! This crate uses an object store, the members of a cluster, and the `etcd` and `etcdutl` binaries in a
//! scratch directory. It is platform independent: the caller supplies the cluster's identity and the
//! addresses of its members.
//!
//! ```
//! use quorate_backup::schedule;
//!
//! let last = "2026-01-01T12:00:00Z".parse()?;
//! assert_eq!(schedule::next("30 2 * * *", last), Some("2026-01-02T02:30:00Z".parse()?));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod announce;
pub mod audit;
pub mod backlog;
pub mod bolt;
mod check;
mod choice;
mod cloud;
mod confirm;
mod continuity;
pub mod credentials_pod;
mod dry_run;
pub mod due;
mod encoding;
mod extra;
mod find;
mod flush;
mod flusher;
mod history;
pub mod in_pod;
mod job;
mod keys;
pub mod layout;
pub mod log;
mod origin;
mod past_state;
pub mod pod;
mod protection;
pub mod record;
pub mod recorder_state;
mod replay;
mod restore;
mod retention;
mod retry;
mod salvage;
pub mod schedule;
pub mod store;
mod supervise;
mod take;
pub mod target;
mod temporary_etcd;
pub mod timeline;
mod timeline_id;
mod verify;

pub use self::{
    announce::{announce, unannounced},
    check::{CheckPace, CheckRequest, Checked, announce_and_check, catalog, check_store},
    choice::{ChooseError, choose_timeline, newest_timeline},
    confirm::sources,
    dry_run::dry_run,
    encoding::Encoding,
    find::{Source, meant_timeline},
    flusher::Flusher,
    job::{Job, Outcome, Periods},
    keys::{Identities, KeyError},
    origin::{Fetched, Origin, RestoreError, SelectError},
    past_state::PastState,
    protection::{ClusterCredentials, Protection},
    restore::{
        ClientAccess, Restored, Seed, SourceError, check,
        database::{
            cluster_version, database_revision, database_size, is_truncated, raft_index, stored_members,
        },
        restore,
    },
    retention::retained,
    salvage::{SalvageError, Salvaged, salvage},
    supervise::supervise,
    take::{BackupError, LiveCluster, source},
    temporary_etcd::{EtcdBinaries, TemporaryEtcd, ToolError, reserve_port},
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
