//! A rule, and when it is evaluated.

use jiff::Timestamp;

use self::Decide::{AfterFormed, Always, BeforeFormed, Last, Urgent, WithQuorum, WithoutQuorum, Yielding};
use crate::{decision::Decision, view::View, world::World};

/// A planner rule, which returns a decision if it applies.
#[derive(Debug)]
pub struct Rule {
    /// The stable name of the rule.
    pub name: &'static str,
    /// The phase that the rule belongs to.
    pub phase: Phase,
    /// The rationale for the rule or for its position, in etcd and Kubernetes terms.
    pub reason: &'static str,
    pub(super) decide: Decide,
}

/// When a rule is evaluated, and its input. A confirmed member list is available only with quorum.
#[derive(Debug)]
pub(super) enum Decide {
    Always(fn(&World, Timestamp) -> Option<Decision>),
    BeforeFormed(fn(&World, Timestamp) -> Option<Decision>),
    AfterFormed(fn(&World, Timestamp) -> Option<Decision>),
    WithoutQuorum(fn(&World, Timestamp) -> Option<Decision>),
    WithQuorum(fn(&View<'_>) -> Option<Decision>),
    /// Like `WithQuorum`, but an `Urgent` rule overrides the decision if the second function returns `true`.
    Yielding(fn(&View<'_>) -> Option<Decision>, fn(&View<'_>) -> bool),
    /// Like `WithQuorum`, but also evaluated if an earlier rule yields.
    Urgent(fn(&View<'_>) -> Option<Decision>),
    /// Evaluated with quorum after all other rules, and may override their decision.
    Last(fn(&View<'_>, &Decision) -> Option<Decision>),
}

impl Rule {
    /// Describes when the rule is evaluated.
    pub fn when(&self) -> &'static str {
        match self.decide {
            Always(_) => "always",
            BeforeFormed(_) => "before the cluster has formed",
            AfterFormed(_) => "after the cluster has formed",
            WithoutQuorum(_) => "without quorum",
            WithQuorum(_) | Yielding(..) => "with quorum",
            Urgent(_) => "with quorum, even while a scale-out beyond three voters waits",
            Last(_) => "last, with quorum",
        }
    }

    /// Returns the rule's decision if the rule applies. `before` is the decision of the earlier rules.
    pub(crate) fn evaluate(
        &self,
        world: &World,
        view: Option<&View<'_>>,
        now: Timestamp,
        before: &Decision,
    ) -> Option<Decision> {
        let has_formed = world.record.cluster_id.is_some();
        match self.decide {
            Always(decide) => decide(world, now),
            BeforeFormed(decide) if !has_formed => decide(world, now),
            AfterFormed(decide) if has_formed => decide(world, now),
            WithoutQuorum(decide) if has_formed && view.is_none() => decide(world, now),
            BeforeFormed(_) | AfterFormed(_) | WithoutQuorum(_) => None,
            WithQuorum(decide) | Yielding(decide, _) | Urgent(decide) => decide(view?),
            Last(decide) => decide(view?, before),
        }
    }
}

/// A group of consecutive rules with a common purpose. Phases are ordered as they are evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Pauses, creates, hibernates or restores the cluster as a whole.
    Lifecycle,
    /// Starts stopped members, and waits while a majority is down or has lost its data.
    Start,
    /// Continues work in progress, and makes the changes that cannot wait for a repair.
    Continue,
    /// Replaces, removes or updates unhealthy voters, and otherwise waits for them.
    Repair,
    /// Adds missing voters, and replaces or retires voters that are still serving.
    Membership,
    /// Applies the remaining spec changes, and maintains the database.
    Update,
    /// Reviews the decision of the earlier phases, and may override it.
    Review,
}

impl Phase {
    /// Returns the name of the phase.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Lifecycle => "Lifecycle",
            Phase::Start => "Start",
            Phase::Continue => "Continue",
            Phase::Repair => "Repair",
            Phase::Membership => "Membership",
            Phase::Update => "Update",
            Phase::Review => "Review",
        }
    }
}
