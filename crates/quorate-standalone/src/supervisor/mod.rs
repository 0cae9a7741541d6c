//! Runs the etcd members in a directory as child processes: all members in local mode, or the single member of a host.
//!
//! The supervisor touches only that directory and the processes of its members. Members outlive it.
//! The next supervisor finds each process by its working directory and either its PID and start time or the member
//! name on its command line.

#![deny(clippy::disallowed_methods)]

pub(crate) mod added_format;
#[expect(clippy::disallowed_methods, reason = "an address that is not found is only left out")]
pub(crate) mod addresses;
pub(crate) mod applied;
pub mod backups;
#[expect(clippy::disallowed_methods, reason = "a binary that cannot be inspected cannot be run either")]
pub mod binaries;
mod certificates;
mod child;
pub mod cluster_dir;
mod error;
mod failures;
pub mod first_member;
mod launch;
pub mod leftovers;
pub mod lock;
pub(crate) mod log_tail;
pub mod logins;
mod members;
pub(crate) mod network;
pub(crate) mod observe;
pub mod own_files;
pub(crate) mod ports;
pub(crate) mod preparation;
mod process_state;
pub mod requests;
pub(crate) mod spec;
pub mod state;
pub(crate) mod survivor;
pub mod tls;
pub mod work_dir;

pub(crate) use self::{certificates::Names, launch::InitialCheck, preparation::required_space};
pub use self::{error::SupervisorError, failures::Failures, members::Members};

/// Returns whether a field has its default value, and so is omitted from a file.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
