//! Deciding, and nothing else: a [`World`] goes in, a [`Decision`] comes out.
//!
//! This module may touch nothing: no I/O, no clock, no randomness, no type of Kubernetes, Docker or gRPC. Time comes in
//! as a value. So every rule here can be put into a table, model-checked and explained to a person.

mod answers;
pub mod auth;
pub mod backups;
pub mod certificates;
mod changes;
pub mod comparison;
mod decision;
pub mod divergence;
pub mod evidence;
pub mod hosts;
pub mod join;
pub mod maintenance;
mod name;
pub mod options;
mod policy;
mod quorum;
mod rules;
pub mod status;
mod step;
pub mod transport;
pub mod version;
mod view;
mod world;

#[cfg(test)]
mod tests;

use jiff::Timestamp;

pub use answers::{MissingRole, OPERATOR, Silence};
pub use changes::timing::joining;
pub use decision::{Decision, Operation, OperationKind};
pub use name::{CLUSTER_NAME_LIMIT, ClusterId, MemberId, MemberName};
pub use options::EtcdOptions;
pub use policy::Policy;
pub use quorum::{ClusterSize, SizeError, quorum};
pub use rules::{RULES, Rule, Ruling, apply_rules, auth::changes as auth_changes};
pub use step::Step;
pub use transport::{PeerDomain, Scheme, Side, Sides, Transport};
pub use version::EtcdVersion;
pub use world::{
    Admission, CLOCKS_DIFFER, ClusterState, Data, Desired, Draining, Incarnation, Listed, Membership,
    OldMember, Peer, Process, Recipe, Record, Report, Snapshot, SnapshotState, Successor, World, elapsed,
};

/// What to do now. At most one step of the answer takes a voter away from a cluster, and only through the gate.
pub fn decide(world: &World, now: Timestamp) -> Decision {
    rules::apply_rules(world, now).decision
}
