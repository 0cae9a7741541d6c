//! Moving in: Quorate's members join an etcd that others run, and its old members are retired when a person says so.
//!
//! Until then the old members stay a quorum by themselves. Whatever becomes of Quorate or of the network to it, their clients go on.

use std::collections::BTreeSet;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    name::ClusterId,
    transport::{AuthorityId, Sides},
    version::EtcdVersion,
};

/// The key by which a second Quorate knows that this cluster is being joined.
pub const CLAIM: &str = "/quorate/join";
/// The key of the agent that runs the engine of a cluster over hosts. Such a cluster is not joined.
pub const LEADER: &str = "/quorate/leader";

/// What is recorded of a join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Join {
    /// The cluster. After a restore there is another one, which has no old members.
    #[schemars(with = "String")]
    pub cluster_id: ClusterId,
    /// How far it is: Joining, Retiring, Finished or Abandoned.
    #[schemars(with = "String")]
    pub phase: JoinPhase,
    /// Since when.
    #[schemars(with = "String")]
    pub since: Timestamp,
    /// A client URL of each old member.
    pub endpoints: Vec<String>,
    /// The version of the first members that join.
    #[schemars(with = "String")]
    pub version: EtcdVersion,
    /// Which sides the old members have under TLS.
    pub tls: Sides<bool>,
    /// Their authorities, which were taken over.
    #[schemars(with = "Vec<String>")]
    pub authorities: BTreeSet<AuthorityId>,
    /// Whether a user was made for the operator.
    pub made_admin: bool,
}

/// How far a join is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinPhase {
    /// All old members are there, and there is a way back.
    Joining,
    /// They are being removed.
    Retiring,
    /// They are gone.
    Finished,
    /// They go on alone.
    Abandoned,
}

/// How a person wants a join to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinRequest {
    /// All clients have moved.
    Finish,
    /// Quorate's members leave again.
    Abandon,
}

impl Join {
    /// Whether old members are to be reckoned with.
    pub fn is_open(&self) -> bool {
        matches!(self.phase, JoinPhase::Joining | JoinPhase::Retiring)
    }

    /// How many members of its own a cluster of this size has now. Fewer than three old ones outlive no failure, so all come.
    pub(super) fn wanted(&self, size: usize, old: usize, request: Option<JoinRequest>) -> usize {
        match (self.phase, request, old) {
            (JoinPhase::Joining, Some(JoinRequest::Abandon), 1..) | (JoinPhase::Abandoned, ..) => 0,
            (JoinPhase::Joining, None, 3..) => size.min(old - 1),
            (JoinPhase::Joining | JoinPhase::Retiring | JoinPhase::Finished, ..) => size,
        }
    }
}
