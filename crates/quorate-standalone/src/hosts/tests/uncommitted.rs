//! Edits and repairs that are made while no agent leads.

use jiff::Timestamp;

use super::{Replica, StateVersion, StoredState, stored_state};

fn edited(mut state: StoredState, size: i64) -> StoredState {
    state.extras.uncommitted.edited_from.get_or_insert(state.cluster.generation);
    state.cluster.generation += 1;
    state.cluster.spec.size = size;
    state
}

#[track_caller]
fn merged(one: &StoredState, other: &StoredState) -> StoredState {
    let result = Replica::from(one.clone()).merged(other.clone().into());
    assert_eq!(result, Replica::from(other.clone()).merged(one.clone().into()));
    result.state
}

#[test]
fn an_edit_survives_until_a_leader_accepts_another_request_or_the_data_is_replaced() {
    let base = stored_state();
    let first = edited(base.clone(), 5);
    let second = edited(first.clone(), 7);
    assert_eq!(merged(&base, &first), first);
    assert_eq!(merged(&first, &second), second);

    for stamp in [StateVersion { number: 1, ..base.stamp }, StateVersion { term: 9, ..base.stamp }] {
        let mut committed = StoredState { stamp, ..base.clone() };
        committed.members.pop();
        assert_eq!(merged(&committed, &first), edited(committed.clone(), 5));

        committed.cluster.generation += 1;
        assert_eq!(merged(&committed, &second), committed);
    }

    let restored = StoredState { stamp: StateVersion { epoch: 1, ..base.stamp }, ..base };
    assert_eq!(merged(&restored, &second), restored);
}

#[test]
fn a_repair_supersedes_neither_an_edit_nor_a_commit() {
    let base = stored_state();
    let mut repaired = base.clone();
    repaired.members[0].draining = Some(Timestamp::UNIX_EPOCH);
    repaired.extras.uncommitted.repairs = 9;
    assert_eq!(merged(&repaired, &edited(base.clone(), 5)), edited(repaired.clone(), 5));

    let committed = StoredState { stamp: StateVersion { number: 1, ..base.stamp }, ..base };
    assert_eq!(merged(&repaired, &committed), committed);
}
