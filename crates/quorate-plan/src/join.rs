//! Migration of an existing etcd cluster. Quorate's members join the cluster, and its source members are
//! removed when an administrator finishes the migration.
//!
//! Until then, the source members keep a quorum on their own, so their clients are unaffected if Quorate or
//! the network to it fails.

use std::collections::BTreeSet;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    name::ClusterId,
    transport::{CaId, Sides},
    version::EtcdVersion,
};

/// The key that tells a second Quorate instance that this cluster is already being migrated.
pub const CLAIM_KEY: &str = "/quorate/join";
/// The key held by the leading agent of a cluster on hosts. Such a cluster cannot be the source of a
/// migration.
pub const LEADER: &str = "/quorate/leader";

/// The recorded state of a migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Join {
    /// The ID of the migrated cluster. A restore creates a cluster with a new ID and no source members.
    #[schemars(with = "String")]
    pub cluster_id: ClusterId,
    /// The phase of the migration: Joining, Retiring, Finished or Abandoned.
    #[schemars(with = "String")]
    pub phase: JoinPhase,
    /// When the current phase began.
    #[schemars(with = "String")]
    pub since: Timestamp,
    /// One client URL for each source member.
    pub endpoints: Vec<String>,
    /// The etcd version of the first members that join.
    #[schemars(with = "String")]
    pub version: EtcdVersion,
    /// Whether the source members use peer TLS and client TLS.
    pub tls: Sides<bool>,
    /// The fingerprints of the CAs that were imported from the source cluster.
    #[schemars(with = "Vec<String>")]
    pub authorities: BTreeSet<CaId>,
    /// Whether an etcd user was created for the operator.
    pub made_admin: bool,
}

/// The phase of a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinPhase {
    /// All source members are still present, and the migration can be abandoned.
    Joining,
    /// The source members are being removed.
    Retiring,
    /// All source members have been removed.
    Finished,
    /// Quorate's members have left, and the source members continue on their own.
    Abandoned,
}

/// An administrator's request to end a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinRequest {
    /// Remove the source members, because all clients have moved.
    Finish,
    /// Remove Quorate's members.
    Abandon,
}

impl Join {
    /// Returns whether the migration is in progress.
    pub fn is_open(&self) -> bool {
        matches!(self.phase, JoinPhase::Joining | JoinPhase::Retiring)
    }

    /// Returns how many of Quorate's members the cluster should have, given the spec's `size` and `old`
    /// source members. Fewer than three source members tolerate no failure anyway, so all new members are
    /// added then.
    pub(super) fn desired_size(&self, size: usize, old: usize, request: Option<JoinRequest>) -> usize {
        match (self.phase, request, old) {
            (JoinPhase::Joining, Some(JoinRequest::Abandon), 1..) | (JoinPhase::Abandoned, ..) => 0,
            (JoinPhase::Joining, None, 3..) => size.min(old - 1),
            (JoinPhase::Joining | JoinPhase::Retiring | JoinPhase::Finished, ..) => size,
        }
    }
}
