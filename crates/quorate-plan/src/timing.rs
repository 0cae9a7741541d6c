//! Keeps heartbeat intervals and election timeouts compatible during a rolling update, so that no member
//! mistakes a live leader for a dead one.
//!
//! etcd requires an election timeout of at least five heartbeat intervals (`embed.Config.Validate`), but
//! checks each member in isolation. During a rolling update, the leader and its followers have different
//! settings. If the old and new settings are incompatible, all members first get the shorter heartbeat
//! interval and the longer election timeout, which are compatible with both.

use std::time::Duration;

use crate::options::{DEFAULT_ELECTION, DEFAULT_HEARTBEAT, EtcdOptions};

/// The minimum number of heartbeat intervals in an election timeout.
const HEARTBEATS: i64 = 5;

/// The heartbeat interval and election timeout of a member, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Timing {
    heartbeat: i64,
    election: i64,
}

impl Timing {
    fn from_options(options: &EtcdOptions) -> Self {
        Self {
            heartbeat: options.heartbeat_interval.unwrap_or(DEFAULT_HEARTBEAT),
            election: options.election_timeout.unwrap_or(DEFAULT_ELECTION),
        }
    }

    /// Returns whether either member can be the leader of the other.
    fn is_compatible_with(self, other: Self) -> bool {
        self.election >= HEARTBEATS * other.heartbeat && other.election >= HEARTBEATS * self.heartbeat
    }
}

/// Returns how long the members may need to elect a leader. An election takes up to two timeouts, and is
/// repeated after a split vote.
pub(crate) fn elections<'a>(members: impl Iterator<Item = &'a EtcdOptions>) -> Duration {
    let longest = members
        .map(|member| Timing::from_options(member).election)
        .max()
        .unwrap_or_default();
    Duration::from_millis(longest.unsigned_abs()) * 6
}

/// Returns the next options for a member that has the options `current`: the desired options, with timing that is
/// compatible with all other members.
pub(crate) fn next<'a>(
    current: &EtcdOptions,
    mut others: impl Iterator<Item = &'a EtcdOptions>,
    desired: &EtcdOptions,
) -> EtcdOptions {
    let old = Timing::from_options(current);
    let new = Timing::from_options(desired);
    if others.all(|other| Timing::from_options(other).is_compatible_with(new)) {
        return desired.clone();
    }

    EtcdOptions {
        heartbeat_interval: Some(old.heartbeat.min(new.heartbeat)),
        election_timeout: Some(old.election.max(new.election)),
        ..desired.clone()
    }
}

/// Returns the options for a joining member: the desired options, with timing that is compatible with all
/// existing members. The rolling update later gives it the desired timing, like every other member.
pub fn joining<'a>(present: impl Iterator<Item = &'a EtcdOptions>, desired: &EtcdOptions) -> EtcdOptions {
    let new = Timing::from_options(desired);
    let existing: Vec<_> = present.map(Timing::from_options).collect();
    if existing.iter().all(|timing| timing.is_compatible_with(new)) {
        return desired.clone();
    }

    let compatible = existing.into_iter().fold(new, |compatible, timing| Timing {
        heartbeat: compatible.heartbeat.min(timing.heartbeat),
        election: compatible.election.max(timing.election),
    });
    EtcdOptions {
        heartbeat_interval: Some(compatible.heartbeat),
        election_timeout: Some(compatible.election),
        ..desired.clone()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};
    use quorate_test_tag::tag;

    use super::*;

    fn options(heartbeat: i64, election: i64) -> EtcdOptions {
        EtcdOptions {
            heartbeat_interval: Some(heartbeat),
            election_timeout: Some(election),
            ..EtcdOptions::default()
        }
    }

    fn others(members: &[EtcdOptions], not: usize) -> impl Iterator<Item = &EtcdOptions> {
        members
            .iter()
            .enumerate()
            .filter(move |(at, _)| *at != not)
            .map(|(_, member)| member)
    }

    /// Returns whether every member can be the leader of every other member.
    fn all_compatible(members: &[EtcdOptions]) -> bool {
        let times: Vec<_> = members.iter().map(Timing::from_options).collect();
        times
            .iter()
            .all(|timing| times.iter().all(|other| timing.is_compatible_with(*other)))
    }

    /// Updates the next member that can move closer to `desired`, and returns whether there was such a member.
    fn step(members: &mut [EtcdOptions], desired: &EtcdOptions) -> bool {
        let due = (0..members.len()).find_map(|index| {
            let next = next(&members[index], others(members, index), desired);
            (next != members[index]).then_some((index, next))
        });
        due.map(|(at, next)| members[at] = next).is_some()
    }

    /// Updates three members one at a time, and returns the number of restarts.
    fn roll(from: (i64, i64), to: (i64, i64)) -> usize {
        let desired = options(to.0, to.1);
        let mut members = vec![options(from.0, from.1); 3];
        let mut restarts = 0;
        while step(&mut members, &desired) {
            assert!(all_compatible(&members), "{from:?} → {to:?}: {members:?}");
            restarts += 1;
            assert!(restarts < 10, "{from:?} → {to:?} never ends: {members:?}");
        }
        assert!(members.iter().all(|member| *member == desired), "{members:?}");
        restarts
    }

    #[test]
    fn compatible_timing_changes_in_one_round_and_incompatible_timing_in_two() {
        // The last of the three members gets the new timing directly, because the others are already
        // compatible.
        let table = [
            ((100, 1000), (100, 1000), 0),
            ((100, 1000), (200, 2000), 3),
            ((100, 1000), (100, 5000), 3),
            ((100, 1000), (500, 5000), 5),
            ((500, 5000), (100, 1000), 5),
            ((100, 500), (1000, 50_000), 5),
        ];
        for (from, to, restarts) in table {
            assert_eq!(roll(from, to), restarts, "{from:?} → {to:?}");
        }
    }

    #[test]
    fn a_joining_member_is_compatible_with_all_existing_members() {
        let table: &[(&[(i64, i64)], _, _)] = &[
            (&[], (500, 5000), (500, 5000)),
            (&[(100, 1000), (100, 1000)], (100, 1000), (100, 1000)),
            (&[(100, 1000), (100, 1000)], (200, 2000), (200, 2000)),
            (&[(100, 1000), (100, 1000)], (500, 5000), (100, 5000)),
            (&[(500, 5000), (500, 5000)], (100, 1000), (100, 5000)),
            // In the middle of a rolling update from (100, 1000) to (500, 5000).
            (&[(100, 1000), (100, 5000)], (500, 5000), (100, 5000)),
            (&[(100, 5000), (500, 5000)], (500, 5000), (500, 5000)),
        ];
        for (present, desired, expected) in table {
            let present: Vec<_> = present
                .iter()
                .map(|(heartbeat, election)| options(*heartbeat, *election))
                .collect();
            let joined = joining(present.iter(), &options(desired.0, desired.1));
            assert_eq!(joined, options(expected.0, expected.1), "{present:?} {desired:?}");
        }
    }

    /// What may happen to a cluster between two restarts.
    #[derive(Debug, Clone)]
    enum Event {
        /// The spec is edited.
        Edit(Box<EtcdOptions>),
        /// The rolling update advances by one member.
        Roll,
        /// A member joins.
        Join,
        /// A member leaves.
        Leave(Index),
    }

    fn times() -> impl Strategy<Value = EtcdOptions> {
        (1i64..=2_000, 5i64..=50).prop_map(|(heartbeat, factor)| {
            options(heartbeat, (heartbeat * factor).min(crate::options::ELECTION_TIMEOUT_LIMIT))
        })
    }

    fn event() -> impl Strategy<Value = Event> {
        prop_oneof![
            2 => times().prop_map(|times| Event::Edit(Box::new(times))),
            6 => Just(Event::Roll),
            2 => Just(Event::Join),
            1 => any::<Index>().prop_map(Event::Leave),
        ]
    }

    proptest! {
        #[tag(seeded)]
        #[test]
        fn timing_stays_compatible_and_the_update_finishes(first in times(), events in vec(event(), 0..60)) {
            let mut members = vec![first.clone(); 3];
            let mut wanted = first;
            for event in events {
                match event {
                    Event::Edit(options) => wanted = *options,
                    Event::Roll => {
                        step(&mut members, &wanted);
                    }
                    Event::Join if members.len() < 9 => members.push(joining(members.iter(), &wanted)),
                    Event::Leave(which) if members.len() > 2 => {
                        members.remove(which.index(members.len()));
                    }
                    Event::Join | Event::Leave(_) => {}
                }
                prop_assert!(all_compatible(&members), "{members:?}");
            }
            let mut restarts = 0;
            while step(&mut members, &wanted) {
                restarts += 1;
                prop_assert!(all_compatible(&members), "{members:?}");
                prop_assert!(restarts <= 2 * members.len(), "the roll never ends: {members:?}");
            }
            prop_assert!(members.iter().all(|member| *member == wanted), "{members:?} {wanted:?}");
        }
    }
}
