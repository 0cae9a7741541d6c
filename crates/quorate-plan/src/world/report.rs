//! What etcd says: of one member, and of who the members are.

use crate::{
    name::{ClusterId, MemberId, MemberName},
    version::Minor,
};

/// What a member says of itself: the answer to Status, with its health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Its own ID.
    pub id: MemberId,
    /// The cluster it belongs to.
    pub cluster_id: ClusterId,
    /// The leader it knows.
    pub leader: Option<MemberId>,
    /// Its raft term; 0 where etcd's authentication keeps it from the operator.
    pub term: u64,
    /// Whether it calls itself a learner.
    pub learner: bool,
    /// The last raft entry it has.
    pub raft_index: u64,
    /// The last raft entry it applied.
    pub applied_index: u64,
    /// The size of its database file, in bytes.
    pub db_size: i64,
    /// The part of it in use, in bytes.
    pub db_size_in_use: i64,
    /// The version of its binary.
    pub version: String,
    /// The minor version that its data has the form of: it follows the cluster version. etcd 3.5 does not tell it.
    pub storage: Option<Minor>,
    /// The minor version to which the cluster may go down, while such a downgrade is enabled.
    pub downgrade: Option<Minor>,
    /// The cluster version; asked only while the minor version is about to change.
    pub cluster_version: Option<Minor>,
    /// How many raft snapshots its process took; asked only before an upgrade that needs them.
    pub raft_snapshots: Option<u64>,
    /// The revision of its key space.
    pub revision: i64,
    /// The alarms raised for it, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// Whether it serves linearizable reads as a voter: its own `/readyz`.
    pub ready: bool,
}

/// The member list of etcd.
#[derive(Debug, Clone)]
pub enum Membership {
    /// Read linearizably, from the cluster that is recorded.
    Known(Vec<Listed>),
    /// Nobody could confirm it.
    Unknown {
        /// Why, in words.
        why: String,
        /// What some member said without a quorum. For people to read; no membership is changed upon it.
        hearsay: Vec<Listed>,
    },
}

/// One entry of etcd's member list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its ID.
    pub id: MemberId,
    /// Its name; empty until it started for the first time.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether it is a learner.
    pub learner: bool,
}

impl Listed {
    /// Whether its name, or the host of a peer URL, is one that Quorate gives to members of this cluster.
    pub fn is_named_for(&self, cluster: &str) -> bool {
        let hosts =
            self.peer_urls.iter().filter_map(|url| url.split_once("://")?.1.split(['.', ':', '/']).next());
        hosts.chain([self.name.as_str()]).any(|name| MemberName::is_of(cluster, name))
    }
}

/// A member that others run.
#[derive(Debug, Clone)]
pub struct OldMember {
    /// Where it is asked.
    pub client_url: String,
    /// What it says of itself, if it answered in this pass.
    pub report: Option<Report>,
    /// Whether it has not yet reached the learner that runs now.
    pub misses_learner: bool,
}
