//! What `quorate recover` shows and chooses. The platforms only observe, and [`crate::restore`] decides whether a
//! recovery is allowed.

mod store_end;
mod survivors;

pub use self::{
    store_end::{StoreEnd, StoreReading, store_end},
    survivors::{Choice, ChoiceError, Finding, NoSuchSurvivor, Position, Survivor, choose, narrow},
};

/// What is left of a cluster that has lost its quorum.
#[derive(Debug)]
pub struct RecoveryInputs<Data> {
    /// The members that may have usable data.
    pub survivors: Vec<Survivor<Data>>,
    /// A description of each lost member.
    pub lost: Vec<String>,
    /// The highest revision that the reconciler has observed.
    pub revision: Option<i64>,
    /// What a restore would return instead. `None` if the cluster has no backup store and no known backup.
    pub store: Option<StoreReading>,
}
