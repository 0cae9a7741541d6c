//! The planner: [`decide`] takes a [`World`], which is one observation of a cluster, and returns the next
//! [`Decision`].
//!
//! This crate is pure. It has no I/O, clock or randomness, and the current time is an argument. Every rule in
//! [`RULES`] can therefore be tested from a table, run in the simulator and explained to a user. The front
//! page of `quorate-reconciler` shows how a `World` is built.
//!
//! ```
//! use quorate_plan::{ClusterSize, quorum};
//!
//! // Five members keep their quorum when two fail. An even size is rejected.
//! let size = ClusterSize::new(5)?;
//! assert_eq!(size.get() - quorum(size.get()), 2);
//! assert!(ClusterSize::new(4).is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod advice;
pub mod advisories;
pub mod auth;
pub mod backlog;
pub mod backups;
pub mod certificates;
mod changes;
pub mod comparison;
pub mod configuration;
pub mod creations;
mod decision;
pub mod defragmentation;
pub mod divergence;
pub mod evidence;
mod gate;
pub mod gateway;
pub mod hosts;
pub mod initial_check;
pub mod join;
pub mod links;
pub mod lockout;
pub mod maintenance;
mod name;
mod named;
pub mod options;
pub mod outage;
mod passwords;
mod policy;
mod presence;
mod probe_errors;
mod quorum;
pub mod quota;
pub mod reading;
mod reason;
pub mod recovery;
pub mod restore;
pub mod retries;
mod review;
mod revocation;
mod rules;
pub mod security;
pub mod seed;
pub mod server_only;
mod space;
pub mod status;
mod step;
mod stored_options;
mod timing;
mod tls_migration;
pub mod transport;
mod trust;
pub mod version;
mod view;
mod voters;
mod world;

#[cfg(any(test, feature = "fixtures"))]
#[allow(missing_docs, clippy::unwrap_used, reason = "only tests and benchmarks use this module")]
pub mod fixtures;
#[cfg(test)]
mod tests;

use jiff::Timestamp;

pub use decision::{Decision, Operation, OperationKind, WaitingOn};
pub use gate::may_take_down;
pub use name::{CLUSTER_NAME_LIMIT, ClusterId, MemberId, MemberName};
pub use options::EtcdOptions;
pub use policy::Policy;
pub use probe_errors::{Login, MissingRole, OPERATOR, ProbeError};
pub use quorum::{ClusterSize, quorum};
pub use review::{Review, review};
pub use rules::{
    Phase, RULES, Rule, RuleDecision, adopt::outdated_revision, apply_rules, auth::changes as auth_changes,
};
pub use space::VOLUME_OVERHEAD;
pub use step::Step;
pub use timing::joining;
pub use transport::{PeerDomain, Scheme, Side, Sides, Transport};
pub use version::EtcdVersion;
pub use world::{
    Admission, Attempts, AwaitedCredentials, BackupReach, Blocker, CLOCKS_DIFFER, Change, ClusterState,
    Configuration, ConfigurationRecord, Contents, Data, Deferral, Desired, Draining, Drift, DriftCause,
    Eviction, Failure, FormerCluster, InPlace, InPlaceChange, Member, MemberConfig, MemberListEntry,
    MemberTemplate, Membership, Peer, PlatformKind, PodSettings, ProblemKind, Process, Record, Report,
    Resources, SecurityRecord, Shortage, Snapshot, SnapshotState, SourceMember, Space, SpecProblem, Stall,
    Successor, Trial, TrialError, Trials, World, elapsed,
};

/// Returns the next action for a cluster. At most one step of the decision takes a voter down, and only if
/// the remaining healthy voters form a quorum.
pub fn decide(world: &World, now: Timestamp) -> Decision {
    rules::apply_rules(world, now).decision
}
