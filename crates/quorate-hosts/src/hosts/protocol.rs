//! What an agent is asked, and what it answers: JSON in a `POST`, under mutual TLS. Each answer is a `Result`.

use std::{net::SocketAddr, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    Data, EtcdVersion, MemberName, Process, Recipe, Sides, Snapshot, certificates::Leaf,
    status::ClusterStatus, version::Minor,
};
use serde::{Deserialize, Serialize};

use super::{
    register::{AgentId, Replica},
    wish::Wish,
};

/// The port of an agent.
pub(super) const PORT: u16 = 2384;
/// The path of a [`Request`].
pub(super) const REQUESTS: &str = "/v1";
/// The path of a part of a snapshot, with its offset behind it.
pub(super) const PARTS: &str = "/v1/snapshot/";
/// The largest body, in bytes.
pub(super) const BODY_LIMIT: usize = 2 << 20;

/// What an agent is asked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Request {
    /// Answered by a [`HostReport`].
    Report,
    /// Answered by what it [knows](Known).
    Known,
    /// For this agent alone, which keeps the replica, and refuses one of an engine that another has taken over from. Answered by a
    /// [`HostReport`].
    Order(AgentId, Box<Replica>, Order),
    /// For the leading agent; answered by the register.
    Wish(Wish),
    /// The flags of its member, if that has any.
    Flags(MemberName),
    /// Listen on etcd's ports for a moment, or end that; answered by those that are taken.
    Listen(bool),
    /// Connect to these; answered by those that can't be reached.
    Dial(Vec<SocketAddr>),
    /// Keep the member stopped, or run it again.
    Down(bool),
    /// Delete all data, and leave the cluster.
    Wipe,
    /// Make the snapshot for [`Self::Seed`] from the data of its member; answered by the revision.
    Salvage(MemberName),
    /// Make the data of a first member from the snapshot; answered by what came back.
    Seed(SeedOrder),
}

/// What the engine tells an agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Order {
    /// Nothing but to follow the register.
    Follow,
    /// The same, and it is an error if the replica does not get onto the disk.
    Keep,
    /// Start the member for the first time.
    Start(MemberName),
    /// Stop the member, which is then started again.
    Restart(MemberName),
    /// The same, with another recipe.
    Recreate(MemberName, Box<Recipe>),
    /// Begin the snapshot before a change of the minor version.
    Snapshot(MemberName, Minor),
}

/// The first member of a cluster with other data, as in [`Seed`](quorate_backup::Seed).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SeedOrder {
    pub name: MemberName,
    pub version: EtcdVersion,
    pub peer_url: String,
    pub token: String,
    pub seen: Option<i64>,
}

impl Request {
    pub(super) fn deadline(&self) -> Duration {
        match self {
            // Each look waits this long for a host that is off.
            Self::Report | Self::Known | Self::Order(.., Order::Follow) => Duration::from_millis(800),
            Self::Flags(_) | Self::Listen(_) | Self::Dial(_) | Self::Order(.., Order::Keep) => {
                Duration::from_secs(5)
            }
            // etcd gets ten seconds to end.
            Self::Order(..) | Self::Wish(_) | Self::Down(_) | Self::Wipe => Duration::from_secs(30),
            // The whole database is copied. A host that dies meanwhile is noticed by TCP.
            Self::Salvage(_) | Self::Seed(_) => Duration::from_secs(3600),
        }
    }
}

/// What an agent knows of its cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Known {
    pub replica: Option<Replica>,
    /// The status, if it runs the engine.
    pub status: Option<ClusterStatus>,
    /// Why it could not be elected.
    pub unelected: Option<String>,
}

/// What an agent says of its host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HostReport {
    /// Which agent it is.
    pub agent: AgentId,
    /// What time it is there. All moments in here are of that clock.
    pub now: Timestamp,
    /// What keeps it from its work.
    pub trouble: Option<String>,
    /// The versions of etcd that it has.
    pub versions: Vec<EtcdVersion>,
    /// Its member, once the folder of that is made.
    pub member: Option<MemberReport>,
    /// The certificates in use there.
    pub leaves: Sides<Vec<Leaf>>,
    /// The snapshots from before changes of the minor version.
    pub snapshots: Vec<Snapshot>,
}

/// What an agent says of its member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its name.
    pub name: MemberName,
    /// What it is made from, and the address that it advertises; `None` when its folder can't be read.
    pub made: Option<(Recipe, std::net::IpAddr)>,
    /// What its process does.
    pub process: Process,
    /// What its data folder holds.
    pub data: Data,
}
