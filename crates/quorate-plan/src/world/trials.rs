//! Try, then stop: the planner takes a running voter down only after a trial of exactly what follows has passed.
//!
//! A rule that needs a result asks for it with [`crate::Step::Try`]. The reconciler runs such steps while it observes, and adds the
//! results to [`crate::World::trials`]. A voter whose trial has failed keeps serving.

use super::incarnation::MemberTemplate;
use crate::name::MemberName;

/// What follows when a voter has been taken down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The member starts again on its data, with this template.
    Restart(MemberTemplate),
    /// A new member with this template takes the place of the member, and receives a copy of the data.
    Replace(MemberTemplate),
}

/// A change that a platform has tried.
#[derive(Debug, Clone)]
pub struct Trial {
    /// The member that would go down.
    pub member: MemberName,
    /// The change. The result says nothing about any other change.
    pub change: Change,
    /// Why the change would fail, if it would.
    pub result: Result<(), String>,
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
    /// Returns the value for a caller that cannot run trials: a program that uses the released library, or a command that
    /// only shows the decision.
    pub fn waived() -> Self {
        Self { finished: Vec::new(), are_waived: true }
    }

    /// Returns the result for a change of a member, or `None` if that change has not been tried.
    pub fn result(&self, member: &MemberName, change: &Change) -> Option<Result<(), &str>> {
        match self.finished.iter().find(|trial| trial.member == *member && trial.change == *change) {
            Some(trial) => Some(trial.result.as_ref().copied().map_err(String::as_str)),
            None => self.are_waived.then_some(Ok(())),
        }
    }
}
