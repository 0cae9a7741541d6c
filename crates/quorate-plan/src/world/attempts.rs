//! The members that were given up in a row, without a successor that lasted.

use jiff::Timestamp;

use crate::name::MemberName;

/// A member that is given up because it has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedMember {
    /// The member name.
    pub name: MemberName,
    /// How the member failed.
    pub failure: Failure,
}

/// How a member failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// Its data or its volume is lost or damaged, so it cannot recover.
    Data,
    /// It did not join in time, but still can.
    Timeout,
    /// It was placed on a node that is being drained, and can join if the drain is canceled.
    Placement,
}

/// A series of failed members. The reconciler keeps it in memory, because it only ever delays a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempts {
    /// The highest serial when the series began. Every later member is a successor.
    pub serial: u64,
    /// How many members were given up.
    pub count: u32,
    /// The last of those members.
    pub last: FailedMember,
    /// When the last member was given up.
    pub at: Timestamp,
}
