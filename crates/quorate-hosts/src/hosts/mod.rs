//! The platform for several Linux hosts: an [`agent`] on each keeps that host's member running, and one of them runs the engine.
//!
//! The cluster's own etcd coordinates the agents. Members can only change while it has a quorum, and then a key can be written too;
//! without one there is nothing to coordinate, and each agent just keeps its member running.
//!
//! ```text
//! admin ── ssh ──► installs programs and the agents' authority, and nothing else
//!   │ Wish
//!   ▼
//! the agent that holds /quorate/leader ──► /quorate/register
//!   │ Order, with the register
//!   ▼
//! every agent ──► its copy of the register, its member
//! ```
//!
//! Silence is never evidence: only a person gives a host up. The data of a removed member is set aside, not deleted.

pub mod admin;
pub mod agent;
mod authority;
mod client;
mod election;
mod error;
pub mod folder;
mod observe;
mod platform;
pub mod protocol;
pub mod register;
#[cfg(test)]
mod tests;
mod wish;

pub use self::{error::HostsError, wish::Wish};
