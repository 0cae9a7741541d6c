//! Chooses the revisions that are sent together, and the conditions that keep them in order.
//!
//! A transaction cannot compare the revision of the whole store, so each condition tests for the effect of the
//! revision before. Within its window, a condition is false in every earlier state.

use std::collections::{HashMap, HashSet};

use crate::Change;

/// The maximum size of a window. A larger one would exceed HTTP/2's initial flow-control window, and arrive in parts.
const MAX_BYTES: usize = 56 * 1024;
/// The approximate size of a change in a request, in addition to its key and value.
const OVERHEAD: usize = 64;

/// Keys, and the mod revision that each must have. That is 0 for a key that must not exist.
pub(super) type Condition<'a> = Vec<(&'a [u8], i64)>;

/// Returns a condition for each of the leading `revisions` that can be in flight together. They are numbered from
/// `first`, which is the member's next revision.
pub(super) fn conditions(first: i64, revisions: &[Vec<Change>]) -> Vec<Condition<'_>> {
    let mut conditions = Vec::new();
    let mut next = Condition::new();
    let mut bytes = 0;
    // The last put of each key in this window, and the keys that were deleted since.
    let mut puts = HashMap::new();
    let mut deleted = HashSet::new();

    for (revision, changes) in (first..).zip(revisions) {
        bytes += changes.iter().map(request_size).sum::<usize>();
        if bytes > MAX_BYTES {
            break;
        }
        let Some(last) = changes.last() else {
            break;
        };
        conditions.push(next);

        for Change { key, value, .. } in changes {
            if value.is_some() {
                puts.insert(key.as_slice(), revision);
                deleted.remove(key.as_slice());
            } else {
                deleted.insert(key.as_slice());
            }
        }

        let key = last.key.as_slice();
        next = if last.value.is_some() {
            vec![(key, revision)]
        } else if let Some(put) = puts.get(key) {
            // The key may also have been absent before its put, so another key has to show that the put is done.
            let witness = puts.iter().find(|(other, at)| *at >= put && !deleted.contains(*other));
            let Some((other, at)) = witness else {
                break;
            };
            vec![(key, 0), (*other, *at)]
        } else {
            vec![(key, 0)]
        };
    }

    conditions
}

fn request_size(change: &Change) -> usize {
    OVERHEAD + 2 * change.key.len() + change.value.as_ref().map_or(0, Vec::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries every history of four revisions on two keys, in which a revision has one or two changes.
    #[test]
    fn a_condition_first_holds_when_its_revision_is_next() {
        let mut full_windows = 0;
        'histories: for number in 0..20_usize.pow(4) {
            // The mod revisions of the keys, of which only one exists at first.
            let (mut states, mut revisions) = (vec![[1, 0]], Vec::new());
            for step in 0..4 {
                let choice = number / 20_usize.pow(step) % 20;
                let (mut state, mut changes) = (*states.last().unwrap(), Vec::new());
                for kind in [choice % 4, choice / 4].into_iter().filter(|kind| *kind < 4) {
                    let (key, is_put) = (kind % 2, kind < 2);
                    if !is_put && state[key] == 0 {
                        continue 'histories;
                    }
                    state[key] = if is_put { i64::from(step) + 2 } else { 0 };
                    changes.push(Change { key: vec![key as u8], value: is_put.then(Vec::new), lease: 0 });
                }
                states.push(state);
                revisions.push(changes);
            }
            let all = conditions(2, &revisions);
            full_windows += usize::from(all.len() == 4);
            for (index, condition) in all.iter().enumerate() {
                let holds =
                    |state: &[i64; 2]| condition.iter().all(|(key, at)| state[usize::from(key[0])] == *at);
                assert_eq!(states.iter().position(holds), Some(index), "{revisions:?}");
            }
        }
        assert!(full_windows > 1000);
    }

    #[test]
    fn a_window_ends_before_a_large_revision() {
        let put = |size| vec![Change { key: vec![1], value: Some(vec![0; size]), lease: 0 }];
        assert_eq!(conditions(2, &[put(1), put(1), put(MAX_BYTES), put(1)]).len(), 2);
    }
}
