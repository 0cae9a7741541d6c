//! The kinds of calls to a member, and their deadlines.

use std::{fmt, time::Duration};

/// How long to wait for a peer that is expected to respond. TCP needs 3 s to replace two lost SYN packets, and the handshakes
/// and the request take three round trips, or 0.9 s between continents.
pub const SLOW_PEER_TIMEOUT: Duration = Duration::from_secs(4);

/// A call to one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Call {
    /// Maintenance.Status.
    Status,
    /// `GET /readyz` at the metrics or client URL, excluding the check for the CORRUPT alarm.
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
    UnconfirmedMembers,
    /// Maintenance.Hash.
    Hash,
    /// Maintenance.HashKV.
    HashKv,
    /// `GET /version` at the client URL.
    Version,
    /// `GET /metrics`, for the number of raft snapshots.
    RaftSnapshots,
    /// `GET /metrics`, for member state that no other call provides or when other calls are unavailable.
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
    /// KV.Txn and Lease calls, to replay the change log or to restore a prefix.
    Replay,
    /// KV.Txn and Lease calls for coordination, such as the agents' leader election and cluster state.
    Coordinate,
    /// The Auth calls that modify the auth store.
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
        Call::UnconfirmedMembers,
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

    /// Returns a stable name for metrics and logs.
    pub fn name(self) -> &'static str {
        self.properties().name
    }

    /// Returns whether the call modifies state. If its response is lost, the outcome is unknown.
    pub fn changes(self) -> bool {
        self.properties().changes
    }

    /// Returns how long the call may wait for a response.
    ///
    /// Every call has a deadline, because several never return without a quorum, and MoveLeader never returns
    /// if the target is stopped. The short ones bound how long a member that is known to be down delays a reconcile pass, or fit
    /// three attempts into an agent's lease. [`with_long_deadlines`](crate::MemberClient::with_long_deadlines) extends them.
    pub fn deadline(self) -> Duration {
        Duration::from_millis(self.properties().deadline)
    }

    fn properties(self) -> Properties {
        match self {
            Call::Status => read("status", "read the status", 1_500),
            Call::Ready => read("ready", "check readiness", 1_500),
            Call::Alarms => read("alarms", "read the alarms", 1_500),
            Call::Leases => read("leases", "list the leases", 5_000),
            Call::LeaseTime => read("lease_time", "read the TTL of a lease", 5_000),
            Call::Members => read("members", "read the member list", 2_000),
            Call::UnconfirmedMembers => read("hearsay", "read the member list from the peer endpoint", 1_500),
            // These two read the whole database.
            Call::Hash => read("hash", "read the database", 30_000),
            Call::HashKv => read("hash_kv", "hash the keys", 30_000),
            Call::Version => read("version", "read the cluster version", 1_500),
            Call::RaftSnapshots => read("raft_snapshots", "read the number of raft snapshots", 1_500),
            Call::Metrics => read("metrics", "read the metrics", 1_500),
            // The deadline applies to each message of the stream.
            Call::Snapshot => read("snapshot", "take a snapshot", 30_000),
            // The deadline applies to each message of the stream.
            Call::Watch => read("watch", "watch the keys", 30_000),
            Call::Get => read("get", "read a key", 1_200),
            Call::Scan => read("scan", "read the keys", 10_000),
            Call::ReadAuth => read("read_auth", "read the users and roles", 5_000),
            Call::ChangeAuth => change("change_auth", "change a user or a role", 5_000),
            Call::Compact => change("compact", "compact the history", 30_000),
            // Takes about 10 s for each gigabyte in use. The member continues after the call times out.
            Call::Defragment => change("defragment", "defragment the database", 600_000),
            Call::Coordinate => change("coordinate", "change a key or a lease", 1_200),
            Call::AddLearner => change("add_learner", "add a learner", 5_000),
            Call::Promote => change("promote", "promote a learner", 5_000),
            Call::Remove => change("remove", "remove a member", 5_000),
            Call::UpdatePeerUrl => change("update_peer_url", "update a peer URL", 5_000),
            // A successful transfer takes about 100 ms. A stuck transfer blocks writes.
            Call::MoveLeader => change("move_leader", "transfer leadership", 2_000),
            Call::Downgrade => change("downgrade", "enable or cancel a downgrade", 5_000),
            Call::Disarm => change("disarm", "disarm an alarm", 5_000),
            // One revision can contain many thousands of keys.
            Call::Replay => change("replay", "write keys or leases", 60_000),
        }
    }
}

/// The static properties of a call.
struct Properties {
    name: &'static str,
    /// A verb phrase that follows "cannot" in error messages.
    action: &'static str,
    changes: bool,
    /// In milliseconds.
    deadline: u64,
}

fn read(name: &'static str, action: &'static str, deadline: u64) -> Properties {
    Properties { name, action, changes: false, deadline }
}

fn change(name: &'static str, action: &'static str, deadline: u64) -> Properties {
    Properties { name, action, changes: true, deadline }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.properties().action)
    }
}
