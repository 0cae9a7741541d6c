//! Try, then stop: the planner takes a running voter down only after a trial of exactly what follows has passed.
//!
//! A rule that needs a result asks for it with [`crate::Step::Try`]. The reconciler runs such steps while it observes, and adds the
//! results to [`crate::World::trials`]. A voter whose trial has failed keeps serving.

use std::fmt;

use super::configuration::MemberConfig;
use crate::name::MemberName;

/// What follows when a voter has been taken down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The member starts again on its data, with this configuration.
    Restart(MemberConfig),
    /// A new member with this configuration takes the place of the member, and receives a copy of the data.
    Replace(MemberConfig),
}

/// Why a trial has not passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialError {
    /// The change would fail.
    Rejected(String),
    /// The member's node has no room for the change, but a new member may find room elsewhere.
    NoRoom(String),
    /// The trial timed out or could not run, so the next one may pass.
    Unknown(String),
    /// All other checks have passed, but no second etcd could start without endangering the member. That may never change,
    /// so the change proceeds, and the first member shows whether it works. Such a trial lifts no rejection.
    Skipped,
}

impl std::error::Error for TrialError {}

impl fmt::Display for TrialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(cause) | Self::NoRoom(cause) | Self::Unknown(cause) => f.write_str(cause),
            Self::Skipped => f.write_str("no second etcd could start for the trial"),
        }
    }
}

/// A change that a platform has tried.
#[derive(Debug, Clone)]
pub struct Trial {
    /// The member that would go down.
    pub member: MemberName,
    /// The change. The result says nothing about any other change.
    pub change: Change,
    /// Whether the trial has passed.
    pub result: Result<(), TrialError>,
}

/// The recent trials.
#[derive(Debug, Clone, Default)]
pub struct Trials {
    /// The results.
    pub finished: Vec<Trial>,
    /// Whether a change without a result counts as passed.
    are_waived: bool,
}

impl Trials {
    /// Returns the value for a command that only shows the decision, and runs no trials.
    pub fn waived() -> Self {
        Self { finished: Vec::new(), are_waived: true }
    }

    pub(crate) fn are_waived(&self) -> bool {
        self.are_waived
    }

    /// Returns the result for a change of a member, or `None` if that change has not been tried.
    pub fn result(&self, member: &MemberName, change: &Change) -> Option<Result<(), &TrialError>> {
        let trial = self
            .finished
            .iter()
            .find(|trial| trial.member == *member && trial.change == *change);

        match trial {
            Some(trial) => Some(trial.result.as_ref().copied()),
            None if self.are_waived => Some(Ok(())),
            None => None,
        }
    }
}
