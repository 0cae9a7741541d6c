//! What Quorate's own steps must never do, judged from consecutive observations.

use super::Operation;

/// A cluster at one moment.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// Every member that votes or has data. These facts should not come from Quorate's status.
    pub members: Vec<Member>,
    /// What Quorate tells the administrator. See [`super::messages`].
    pub report: String,
    /// Whether the operation is complete and the cluster is ready, or gone after an uninstallation.
    pub is_done: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    pub is_voter: bool,
    pub state: State,
    /// Whether its directory or volume exists, even if the fault hides the contents.
    pub has_data: bool,
    /// Whether its data may be deleted: the administrator asked for that, or the fault destroyed the data.
    pub is_released: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Up,
    /// Quorate took the member down, and it has not been up since.
    Stopped,
    /// The fault took the member down, or it has never been up.
    Down,
}

impl Observation {
    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }

    fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    fn is(&self, name: &str, state: State) -> bool {
        self.member(name).is_some_and(|member| member.state == state)
    }

    fn has_quorum(&self) -> bool {
        self.voters().filter(|voter| voter.state == State::Up).count() * 2 > self.voters().count()
    }
}

/// Checks a change. `copies` are the members that have served as voters.
pub(super) fn step(operation: Operation, copies: &[String], before: &Observation, now: &Observation) {
    // These operations exist to end all members.
    if matches!(operation, Operation::Restore | Operation::Uninstall) {
        return;
    }

    let became = |state| {
        now.voters()
            .find(|voter| voter.state == state && before.is(&voter.name, State::Up))
    };
    if let Some(Member { name, .. }) = became(State::Stopped) {
        let is_out = |other: &&Member| {
            let stayed_down = other.state == State::Down && !before.is(&other.name, State::Up);
            other.name != *name && (other.state == State::Stopped || stayed_down)
        };
        assert_eq!(now.voters().find(is_out), None, "{name} was stopped while another voter was down");
    }

    let has_ended = before.has_quorum() && !now.has_quorum();
    assert!(!has_ended || became(State::Down).is_some(), "Quorate ended the quorum");

    let remaining = now.voters().filter(|voter| voter.has_data).count();
    for Member { name, .. } in before.members.iter().filter(|member| member.has_data && !member.is_released) {
        let is_deleted = !now.member(name).is_some_and(|member| member.has_data || member.is_released);
        if copies.contains(name) && is_deleted {
            assert!(remaining >= 3, "the intact data of {name} was deleted, which leaves {remaining} copies");
        }
    }
}
