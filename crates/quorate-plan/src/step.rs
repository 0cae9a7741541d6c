//! The steps that a decision can consist of.
//!
//! Whatever can keep a member from serving is a step. These other effects on members and their traffic need none:
//!
//! * Recording the known-good configuration or a rejection: `plan::review` runs before the rules, and only
//!   changes what their steps carry.
//! * Creating a missing Pod or PVC, restoring their labels, restarting an exited process: The member gets its
//!   own template, not the spec.
//! * Copying `podTemplate` into an EtcdMember: Its Pod already runs with that template.
//! * Expanding a PVC, extending tolerations, the PodDisruptionBudget: These add room or prevent evictions.
//! * Raising the requests of a Pod on a local volume, in the trial of its next Pod: This only reserves room on
//!   the node.
//! * Renewing a certificate: It is verified first, and a change of the CA is a step.
//! * The peer Service: It takes nothing from the spec.
//! * The client Service: There is only one. Its selector is reserved, and its ports follow the members'
//!   templates.
//! * Readiness gates: They follow etcd's member list and the step `Drain`.
//! * Marking a Pod as not ready: Its node is not ready, and neither etcd nor the guard responds. The kubelet
//!   undoes the mark.
//! * Restarting a learner whose client port hangs: A learner has no vote and no clients.
//! * A trial: It has its own data, ports and cluster.

use super::{
    auth::AuthChange,
    join::Join,
    name::{ClusterId, MemberId, MemberName},
    restore::Withdrawal,
    transport::{CaId, Side, Transport},
    version::Minor,
    world::{Admission, Change, MemberConfig},
};

/// A single effect on the platform or on etcd. A decision has no other effects.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Step {
    /// Reserve a name, addresses and empty storage for a new member, without starting it.
    Reserve {
        name: MemberName,
        /// The serial of the name. It is recorded first, so that the name is never reused.
        serial: u64,
        /// What the member is built from.
        config: Box<MemberConfig>,
        /// The bootstrap configuration, on platforms where member addresses are known in advance.
        admission: Option<Admission>,
        /// The voter that the member is going to replace. The platform places the member as if that voter were gone.
        predecessor: Option<MemberName>,
    },
    /// Create a member on a volume that a previous cluster with this name left behind.
    Adopt {
        /// The member name, taken from the volume.
        name: MemberName,
        /// Whether this is the only remaining volume. If so, the member drops all other members from its
        /// member list at its next start.
        is_sole_volume: bool,
        /// The listeners and trusted CAs of the member.
        transport: Transport,
    },
    /// Give a reserved member its initial cluster configuration, which allows it to start.
    Admit { name: MemberName, admission: Admission },
    /// Start a member's process with its existing data.
    Start {
        name: MemberName,
        /// Whether to run etcd's initial corruption check.
        check: bool,
    },
    /// Record that the cluster has formed. Clients are admitted after this step.
    RecordFormed { cluster_id: ClusterId },
    /// Add a learner to etcd's member list.
    AddLearner {
        name: MemberName,
        /// The peer URL, which identifies the learner until it starts.
        peer_url: String,
    },
    /// Promote a learner to a voter.
    Promote { name: MemberName, id: MemberId },
    /// Stop routing clients to a member.
    Drain { name: MemberName },
    /// Resume routing clients to a member.
    Undrain { name: MemberName },
    /// Transfer leadership to another voter.
    MoveLeader {
        /// The current leader.
        from: MemberId,
        /// The new leader.
        to: MemberId,
        /// The name of the new leader.
        to_name: MemberName,
    },
    /// Remove a member from etcd's member list.
    Remove {
        id: MemberId,
        /// The member name. May be empty if the member never started.
        name: String,
    },
    /// Stop a member's process and keep its data.
    Stop { name: MemberName },
    /// Recreate a member from a new template and keep its data. A running process is stopped.
    Recreate {
        name: MemberName,
        /// What the member is built from.
        config: Box<MemberConfig>,
    },
    /// Try what would follow if a member went down, without disturbing the member.
    Try { name: MemberName, change: Box<Change> },
    /// Give a member the labels, annotations, CPU and memory of the spec, without a restart.
    UpdateInPlace { name: MemberName },
    /// Make a member dial a serving follower that it has marked as inactive.
    Reconnect {
        /// The follower.
        name: MemberName,
        /// The member that dials.
        peer: MemberId,
    },
    /// Take and keep a snapshot of the data before the first member changes its minor version.
    Snapshot {
        /// The member to take the snapshot from.
        name: MemberName,
        /// The minor version that the cluster is about to move to.
        to: Minor,
    },
    /// Enable a downgrade, which lowers the cluster version and the storage version by one minor version.
    EnableDowngrade { to: Minor },
    /// Cancel an enabled downgrade.
    CancelDowngrade,
    /// Append a few hundred no-op raft entries, to trigger the next raft snapshot sooner.
    AdvanceLog,
    /// Create a managed CA. The first CA of a side issues certificates immediately, and a later CA is only
    /// trusted at first.
    AddAuthority { side: Side },
    /// Make a CA that all members trust the issuing CA. Certificates from other CAs are then reissued.
    UseAuthority { side: Side, id: CaId },
    /// Stop trusting a CA whose certificates are no longer in use.
    DropAuthority { side: Side, id: CaId },
    /// Change a member's peer URL in etcd's member list.
    UpdatePeerUrl {
        name: MemberName,
        id: MemberId,
        /// The new peer URL, on which the member already listens.
        peer_url: String,
    },
    /// Start defragmenting the database of a member that is not the leader.
    Defragment { name: MemberName },
    /// Compact the history of the key space.
    Compact {
        /// The oldest revision to keep.
        revision: i64,
    },
    /// Disarm the NOSPACE alarm of every member.
    DisarmNospace,
    /// Change etcd's users or roles, or enable or disable authentication.
    Auth(AuthChange),
    /// Record the state of a migration.
    RecordJoin(Box<Join>),
    /// Remove a source member from etcd's member list. Its process exits on its own, and its data is kept.
    Retire { id: MemberId, name: String },
    /// Delete the key that prevents a second Quorate instance from migrating the cluster.
    ReleaseClaim,
    /// Delete a member and its data. This is used only after etcd has confirmed that it is not a member,
    /// before the cluster has formed, or during a restore, which keeps the data of the previous members.
    Discard { name: MemberName },
    /// Withdraw the request for a restore or recovery, so that it cannot take effect later.
    WithdrawRestore(Withdrawal),
}

impl Step {
    /// Returns a short, stable name for metric labels and log fields.
    pub fn kind(&self) -> &'static str {
        match self {
            Step::Reserve { .. } => "Reserve",
            Step::Adopt { .. } => "TakeUp",
            Step::Admit { .. } => "Admit",
            Step::Start { .. } => "Start",
            Step::RecordFormed { .. } => "RecordFormed",
            Step::AddLearner { .. } => "AddLearner",
            Step::Promote { .. } => "Promote",
            Step::Drain { .. } => "Drain",
            Step::Undrain { .. } => "Undrain",
            Step::MoveLeader { .. } => "MoveLeader",
            Step::Remove { .. } => "Remove",
            Step::Stop { .. } => "Stop",
            Step::Recreate { .. } => "Renew",
            Step::Try { .. } => "Try",
            Step::UpdateInPlace { .. } => "UpdateInPlace",
            Step::Reconnect { .. } => "Reconnect",
            Step::Snapshot { .. } => "Snapshot",
            Step::EnableDowngrade { .. } => "EnableDowngrade",
            Step::AdvanceLog => "AdvanceLog",
            Step::CancelDowngrade => "CancelDowngrade",
            Step::AddAuthority { .. } => "AddAuthority",
            Step::UseAuthority { .. } => "UseAuthority",
            Step::DropAuthority { .. } => "DropAuthority",
            Step::UpdatePeerUrl { .. } => "UpdatePeerUrl",
            Step::Defragment { .. } => "Defragment",
            Step::Compact { .. } => "Compact",
            Step::DisarmNospace => "DisarmNospace",
            Step::RecordJoin(_) => "RecordJoin",
            Step::Retire { .. } => "Retire",
            Step::ReleaseClaim => "ReleaseClaim",
            Step::Auth(change) => change.name(),
            Step::Discard { .. } => "Discard",
            Step::WithdrawRestore(_) => "WithdrawRestore",
        }
    }

    /// Returns the name of the affected member, or an empty string if the step affects the whole cluster.
    pub fn member(&self) -> &str {
        match self {
            Step::Reserve { name, .. }
            | Step::Adopt { name, .. }
            | Step::Admit { name, .. }
            | Step::Start { name, .. }
            | Step::AddLearner { name, .. }
            | Step::Promote { name, .. }
            | Step::Drain { name }
            | Step::Undrain { name }
            | Step::MoveLeader { to_name: name, .. }
            | Step::Stop { name }
            | Step::Defragment { name }
            | Step::Recreate { name, .. }
            | Step::Try { name, .. }
            | Step::UpdateInPlace { name }
            | Step::Reconnect { name, .. }
            | Step::Snapshot { name, .. }
            | Step::UpdatePeerUrl { name, .. }
            | Step::Discard { name } => &name.0,
            Step::Remove { name, .. } | Step::Retire { name, .. } => name,
            Step::RecordFormed { .. }
            | Step::EnableDowngrade { .. }
            | Step::CancelDowngrade
            | Step::AdvanceLog
            | Step::Compact { .. }
            | Step::DisarmNospace
            | Step::Auth(_)
            | Step::RecordJoin(_)
            | Step::ReleaseClaim
            | Step::WithdrawRestore(_)
            | Step::AddAuthority { .. }
            | Step::UseAuthority { .. }
            | Step::DropAuthority { .. } => "",
        }
    }
}
