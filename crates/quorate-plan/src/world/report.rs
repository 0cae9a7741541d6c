//! What etcd reports: the status of each member, and the member list.

use crate::{
    name::{ClusterId, MemberId, MemberName},
    version::Minor,
};

/// A member's response to the Status RPC, together with its readiness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The member ID.
    pub id: MemberId,
    /// The cluster ID.
    pub cluster_id: ClusterId,
    /// The leader, if the member knows one.
    pub leader: Option<MemberId>,
    /// The raft term. 0 if the operator lacks permission to read it.
    pub term: u64,
    /// Whether the member reports itself as a learner.
    pub learner: bool,
    /// The raft index of the member.
    pub raft_index: u64,
    /// The index of the last applied raft entry.
    pub applied_index: u64,
    /// The size of the database file, in bytes.
    pub db_size: i64,
    /// The part of the database file that is in use, in bytes.
    pub db_size_in_use: i64,
    /// The version of the etcd binary.
    pub version: String,
    /// The storage version, which follows the cluster version. etcd 3.5 does not report it.
    pub storage: Option<Minor>,
    /// The target version of the enabled downgrade, if any.
    pub downgrade: Option<Minor>,
    /// The cluster version. Queried only during a minor version change.
    pub cluster_version: Option<Minor>,
    /// The number of raft snapshots that the process has taken. Queried only before an upgrade that needs
    /// them.
    pub raft_snapshots: Option<u64>,
    /// The current revision of the key space.
    pub revision: i64,
    /// The member's active alarms, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// Whether the member serves linearizable reads as a voter, according to its `/readyz` endpoint.
    pub ready: bool,
}

/// etcd's member list.
#[derive(Debug, Clone)]
pub enum Membership {
    /// The list was read linearizably from the recorded cluster.
    Known(Vec<MemberListEntry>),
    /// No quorum confirmed the list.
    Unknown {
        /// The error message.
        reason: String,
        /// The list that a member returned without quorum. It is only displayed, and never used for
        /// membership changes.
        unconfirmed_members: Vec<MemberListEntry>,
    },
}

/// An entry of etcd's member list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberListEntry {
    /// The member ID.
    pub id: MemberId,
    /// The member name. Empty until the member's first start.
    pub name: String,
    /// The member's peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether the member is a learner.
    pub learner: bool,
}

impl MemberListEntry {
    /// Returns whether the name, or the host of a peer URL, has the form of a member name of `cluster`.
    pub fn is_named_for(&self, cluster: &str) -> bool {
        let hosts = self
            .peer_urls
            .iter()
            .filter_map(|url| url.split_once("://")?.1.split(['.', ':', '/']).next());
        hosts.chain([self.name.as_str()]).any(|name| MemberName::is_of(cluster, name))
    }
}

/// A source member of a migration, which Quorate does not run.
#[derive(Debug, Clone)]
pub struct SourceMember {
    /// The URL at which the member is queried.
    pub client_url: String,
    /// The status that the member reported, if it responded in this pass.
    pub report: Option<Report>,
    /// Whether the member has yet to connect to the current learner.
    pub misses_learner: bool,
}
