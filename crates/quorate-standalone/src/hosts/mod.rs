//! The platform for several Linux hosts. An [`agent`] on each host keeps that host's member running, and the
//! leading agent runs the reconciler.
//!
//! The agents coordinate through the cluster's own etcd. Membership can only change while etcd has a quorum,
//! and with a quorum the agents can also write their keys. Without a quorum there is nothing to coordinate,
//! and each agent only keeps its member running.
//!
//! ```text
//! admin ── ssh ──► installs only the binaries and the agent CA
//!   │ request (Change)
//!   ▼
//! the agent that holds /quorate/leader ──► cluster state in /quorate/register
//!   │ Order, with the cluster state
//!   ▼
//! every agent ──► its copy of the cluster state, its member
//! ```
//!
//! An unreachable host is never assumed to be lost: only an administrator can remove it. The data of a
//! removed member is moved aside, not deleted.

mod access;
pub mod admin;
pub mod agent;
mod authority;
mod change_request;
pub mod changes;
mod client;
mod election;
mod extras;
mod gate;
pub mod host_dir;
mod listen;
pub mod logs;
mod observe;
pub mod own_ca;
mod password;
mod platform;
pub(crate) mod protocol;
pub(crate) mod share;
pub mod stored_state;
#[cfg(test)]
mod tests;

pub use self::change_request::ChangeRequest;
pub use crate::error::HostsError;
