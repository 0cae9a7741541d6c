//! Every effect there is.

use super::{
    auth::AuthChange,
    join::Join,
    name::{ClusterId, MemberId, MemberName},
    transport::{AuthorityId, Side, Transport},
    version::Minor,
    world::{Admission, Recipe},
};

/// One effect on the platform or on etcd. There are no others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Make a place for a new member: a name, addresses, an empty place for data. It does not start yet.
    Reserve {
        /// The name it gets.
        name: MemberName,
        /// The serial of that name, written down first so that the name never comes back.
        serial: u64,
        /// What it is made from.
        recipe: Box<Recipe>,
        /// What it is told at once, where the addresses of members are known before their places are.
        admission: Option<Admission>,
    },
    /// Make a member of a volume that a former cluster of this name left.
    Adopt {
        /// Its name, that of the volume.
        name: MemberName,
        /// Whether it goes on alone, because no other volume is left: it forgets the other members at its next start.
        alone: bool,
        /// How it is reached, and whom it trusts.
        transport: Transport,
    },
    /// Tell a reserved member how it enters the cluster; it may start then.
    Admit {
        /// Which one.
        name: MemberName,
        /// What it is told.
        admission: Admission,
    },
    /// Start a member's process, on the data it has.
    Start {
        /// Which one.
        name: MemberName,
        /// Whether it compares its data with its peers' before it serves.
        check: bool,
    },
    /// Write down that the cluster formed. Clients are let in after this.
    RecordFormed {
        /// The ID it has.
        cluster_id: ClusterId,
    },
    /// Ask etcd to add a learner.
    AddLearner {
        /// The member it will be.
        name: MemberName,
        /// By which it is known until it starts.
        peer_url: String,
    },
    /// Ask etcd to make a learner a voter.
    Promote {
        /// The member's name.
        name: MemberName,
        /// Its ID.
        id: MemberId,
    },
    /// Tell clients to leave a member.
    Drain {
        /// Which one.
        name: MemberName,
    },
    /// Tell clients that a member is there again.
    Undrain {
        /// Which one.
        name: MemberName,
    },
    /// Ask the leader to hand over.
    MoveLeader {
        /// The leader.
        from: MemberId,
        /// The voter that shall lead.
        to: MemberId,
        /// Its name.
        to_name: MemberName,
    },
    /// Ask etcd to remove a member.
    Remove {
        /// Its ID.
        id: MemberId,
        /// Its name; empty when it never had one.
        name: String,
    },
    /// Stop a member's process and keep its data.
    Stop {
        /// Which one.
        name: MemberName,
    },
    /// Make a member anew from another recipe, on the data it has. Its process ends, if it runs.
    Recreate {
        /// Which one.
        name: MemberName,
        /// What it is made from, from now on.
        recipe: Box<Recipe>,
    },
    /// Take a snapshot of the data and keep it, before the first member changes its minor version.
    Snapshot {
        /// The member that is asked for it.
        name: MemberName,
        /// The minor version that the cluster is about to get.
        to: Minor,
    },
    /// Ask etcd to bring the cluster version, and with it the form of the data, one minor version down.
    EnableDowngrade {
        /// To which one.
        to: Minor,
    },
    /// Ask etcd to give up a downgrade that was enabled.
    CancelDowngrade,
    /// Append some hundred raft entries that change nothing, so that the next raft snapshot comes sooner.
    AdvanceLog,
    /// Make a new authority of the cluster's own. The first of a side signs at once, a further one is only trusted yet.
    AddAuthority {
        /// Of which side.
        side: Side,
    },
    /// Let an authority that everybody trusts sign from now on: certificates of another one are made anew.
    UseAuthority {
        /// Of which side.
        side: Side,
        /// Which one.
        id: AuthorityId,
    },
    /// Trust an authority no more, once nothing is left that it signed.
    DropAuthority {
        /// Of which side.
        side: Side,
        /// Which one.
        id: AuthorityId,
    },
    /// Ask etcd to tell the members another URL of a member, where it listens already.
    UpdatePeerUrl {
        /// The member's name.
        name: MemberName,
        /// Its ID.
        id: MemberId,
        /// Where its peers reach it from now on.
        peer_url: String,
    },
    /// Have a member begin to write its database anew, without the free pages.
    Defragment {
        /// Which one; it does not lead.
        name: MemberName,
    },
    /// Ask etcd to forget history.
    Compact {
        /// The oldest revision that stays.
        revision: i64,
    },
    /// Ask etcd to disarm the alarm NOSPACE of every member.
    DisarmNospace,
    /// Change etcd's users or roles, or turn its authentication on or off.
    Auth(AuthChange),
    /// Write down how far a join is.
    RecordJoin(Box<Join>),
    /// Ask etcd to remove an old member, which ends by itself then. Its data stays.
    Retire {
        /// Its ID.
        id: MemberId,
        /// Its name.
        name: String,
    },
    /// Delete the key that keeps a second Quorate from joining.
    ReleaseClaim,
    /// Delete a member with its data. Only after etcd confirmed that it is not a member, or before the cluster formed.
    Discard {
        /// Which one.
        name: MemberName,
    },
}

impl Step {
    /// A short, stable name: a metric's label and a log field.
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
        }
    }

    /// The member it is about, as people call it.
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
            | Step::AddAuthority { .. }
            | Step::UseAuthority { .. }
            | Step::DropAuthority { .. } => "",
        }
    }
}
