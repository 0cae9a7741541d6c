//! The calls that are made to a member, and how long each may take.

use std::{fmt, time::Duration};

/// A call to one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Call {
    /// Maintenance.Status.
    Status,
    /// `GET /readyz` at the metrics or client URL, without its check of the alarm CORRUPT.
    Ready,
    /// Maintenance.Alarm with the action GET.
    Alarms,
    /// Lease.LeaseLeases.
    Leases,
    /// Lease.LeaseTimeToLive.
    LeaseTime,
    /// Cluster.MemberList, linearizable.
    Members,
    /// `GET /members` at the peer URL.
    Hearsay,
    /// Maintenance.Hash.
    Hash,
    /// Maintenance.HashKV.
    HashKv,
    /// `GET /version` at the client URL.
    Version,
    /// `GET /metrics`, for the number of raft snapshots.
    RaftSnapshots,
    /// `GET /metrics`, for what a member says of itself where it answers no other call.
    Metrics,
    /// Maintenance.Snapshot.
    Snapshot,
    /// Watch.Watch.
    Watch,
    /// KV.Range of one key.
    Get,
    /// KV.Range of many keys.
    Scan,
    /// Auth.AuthStatus, and the calls that list and get users and roles.
    ReadAuth,
    /// Cluster.MemberAdd as a learner.
    AddLearner,
    /// Cluster.MemberPromote.
    Promote,
    /// Cluster.MemberRemove.
    Remove,
    /// Cluster.MemberUpdate.
    UpdatePeerUrl,
    /// Maintenance.MoveLeader.
    MoveLeader,
    /// Maintenance.Downgrade.
    Downgrade,
    /// Maintenance.Alarm with the action DEACTIVATE.
    Disarm,
    /// KV.Txn, Lease.LeaseGrant and Lease.LeaseKeepAlive, to do again what was recorded.
    Replay,
    /// KV.Txn and the calls of Lease, by which agents elect one of them and keep their register.
    Coordinate,
    /// The calls of Auth that change something.
    ChangeAuth,
    /// KV.Compact.
    Compact,
    /// Maintenance.Defragment.
    Defragment,
}

impl Call {
    /// All calls, reads first.
    pub const ALL: [Call; 29] = [
        Call::Status,
        Call::Ready,
        Call::Alarms,
        Call::Leases,
        Call::LeaseTime,
        Call::Members,
        Call::Hearsay,
        Call::Hash,
        Call::HashKv,
        Call::Version,
        Call::RaftSnapshots,
        Call::Metrics,
        Call::Snapshot,
        Call::Watch,
        Call::Get,
        Call::Scan,
        Call::ReadAuth,
        Call::AddLearner,
        Call::Promote,
        Call::Remove,
        Call::UpdatePeerUrl,
        Call::MoveLeader,
        Call::Downgrade,
        Call::Disarm,
        Call::Replay,
        Call::Coordinate,
        Call::ChangeAuth,
        Call::Compact,
        Call::Defragment,
    ];

    /// A stable name, for metrics and logs.
    pub fn name(self) -> &'static str {
        self.facts().name
    }

    /// Whether the call changes something, so that a lost answer leaves open whether it did.
    pub fn changes(self) -> bool {
        self.facts().changes
    }

    /// After how long without an answer the call counts as failed.
    ///
    /// Several calls never answer without a quorum, and MoveLeader to a stopped voter never does, so there is no call
    /// without one.
    pub fn deadline(self) -> Duration {
        Duration::from_millis(self.facts().deadline)
    }

    fn facts(self) -> Facts {
        match self {
            Call::Status => read("status", "read the status", 1_500),
            Call::Ready => read("ready", "read the readiness", 1_500),
            Call::Alarms => read("alarms", "read the alarms", 1_500),
            Call::Leases => read("leases", "list the leases", 5_000),
            Call::LeaseTime => read("lease_time", "read the time of a lease", 5_000),
            Call::Members => read("members", "read the member list", 2_000),
            Call::Hearsay => read("hearsay", "read the peers' member list", 1_500),
            // These two read the whole database.
            Call::Hash => read("hash", "read the database", 30_000),
            Call::HashKv => read("hash_kv", "hash the keys", 30_000),
            Call::Version => read("version", "read the cluster version", 1_500),
            Call::RaftSnapshots => read("raft_snapshots", "read the number of raft snapshots", 1_500),
            Call::Metrics => read("metrics", "read the metrics", 1_500),
            // This is how long it may come to a halt.
            Call::Snapshot => read("snapshot", "take a snapshot", 30_000),
            // This is how long it may be silent.
            Call::Watch => read("watch", "watch the keys", 30_000),
            Call::Get => read("get", "read a key", 1_200),
            Call::Scan => read("scan", "read the keys", 10_000),
            Call::ReadAuth => read("read_auth", "read the users and roles", 5_000),
            Call::ChangeAuth => change("change_auth", "change a user or a role", 5_000),
            Call::Compact => change("compact", "compact the history", 30_000),
            // A gigabyte in use takes some ten seconds, and the member goes on when the caller gives up.
            Call::Defragment => change("defragment", "defragment the database", 600_000),
            Call::Coordinate => change("coordinate", "change a key or a lease", 1_200),
            Call::AddLearner => change("add_learner", "add a learner", 5_000),
            Call::Promote => change("promote", "promote a learner", 5_000),
            Call::Remove => change("remove", "remove a member", 5_000),
            Call::UpdatePeerUrl => change("update_peer_url", "change a peer URL", 5_000),
            // One that works takes a tenth of a second; one that doesn't costs writes meanwhile.
            Call::MoveLeader => change("move_leader", "move the leadership", 2_000),
            Call::Downgrade => change("downgrade", "change the downgrade", 5_000),
            Call::Disarm => change("disarm", "disarm an alarm", 5_000),
            // One revision may be many thousand keys.
            Call::Replay => change("replay", "do again what was recorded", 60_000),
        }
    }
}

/// What there is to know of a call.
struct Facts {
    name: &'static str,
    /// What it does, to stand after "cannot".
    action: &'static str,
    changes: bool,
    /// In milliseconds.
    deadline: u64,
}

fn read(name: &'static str, action: &'static str, deadline: u64) -> Facts {
    Facts { name, action, changes: false, deadline }
}

fn change(name: &'static str, action: &'static str, deadline: u64) -> Facts {
    Facts { name, action, changes: true, deadline }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.facts().action)
    }
}
