//! The phases that group the rules.

/// A group of consecutive rules with a common purpose. Phases are ordered as they are evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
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
