//! Decides what becomes of a batch of changes, from the answers of the members besides its source.
//!
//! | The other members | Undisputed changes | Changes that were disputed before |
//! | --- | --- | --- |
//! | One has the same changes | Store | Store |
//! | None answers | Store | Hold |
//! | One has other changes, and the rest do not answer | Hold | Hold |
//! | Several have other changes | Change the source | Change the source |
//!
//! Changes that are not stored count as disputed when they are read again.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

/// What is known of the changes before the members are asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Undisputed,
    Disputed,
}

/// What a member says about the changes. One that is slow or down gives no answer, and has not disagreed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    Same,
    Different,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Store,
    /// Nobody can tell which member is right.
    Hold,
    /// Read the changes from one of the members that have others.
    ChangeSource,
}

pub(super) fn decide(state: State, answers: &[Answer]) -> Action {
    if answers.contains(&Answer::Same) {
        return Action::Store;
    }

    match (answers.len(), state) {
        (0, State::Undisputed) => Action::Store,
        (0, State::Disputed) | (1, _) => Action::Hold,
        (_, _) => Action::ChangeSource,
    }
}

#[cfg(test)]
#[test]
fn only_a_member_that_disagrees_holds_changes_back() {
    use Action::{ChangeSource, Hold, Store};
    use Answer::{Different, Same};

    for (answers, if_undisputed, if_disputed) in [
        (&[][..], Store, Hold),
        (&[Same], Store, Store),
        (&[Different], Hold, Hold),
        (&[Different, Same], Store, Store),
        (&[Different, Different], ChangeSource, ChangeSource),
        (&[Different, Different, Same], Store, Store),
    ] {
        assert_eq!(decide(State::Undisputed, answers), if_undisputed, "{answers:?}");
        assert_eq!(decide(State::Disputed, answers), if_disputed, "{answers:?}");
    }
}
