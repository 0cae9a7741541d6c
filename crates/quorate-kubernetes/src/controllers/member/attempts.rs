//! How soon the next Pod of a member may take the place of its last one. The kubelet may refuse each of them at once, and others
//! may delete them, for as long as the cause is there.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{cache::store::Key, controllers::backoff::BackOff};

/// From the making of a Pod that never gets ready to that of the next one.
const PAUSES: BackOff = BackOff { first: Duration::from_secs(1), longest: Duration::from_secs(60) };
/// A Pod that was made longer ago says nothing of the next one.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);

/// The Pods of members that have not been ready yet. The next operator counts anew.
#[derive(Debug, Default)]
pub struct Attempts(Mutex<BTreeMap<Key, Attempt>>);

#[derive(Debug, Clone, Copy)]
struct Attempt {
    /// When the last Pod was made.
    made: Instant,
    /// How many were made in a row.
    count: u32,
}

impl Attempts {
    /// A Pod of the member was made.
    pub fn made(&self, member: Key, now: Instant) {
        let mut all = self.0.lock();
        all.retain(|_, last| now.duration_since(last.made) < REMEMBERED_FOR);
        let count = all.get(&member).map_or(0, |last| last.count) + 1;
        all.insert(member, Attempt { made: now, count });
    }

    /// Its Pod got ready, so another one may follow it at once.
    pub fn succeeded(&self, member: &Key) {
        self.0.lock().remove(member);
    }

    /// How long the member's next Pod has to wait yet.
    pub fn pause(&self, member: &Key, now: Instant) -> Option<Duration> {
        let Attempt { made, count } = *self.0.lock().get(member)?;
        PAUSES.after(count, member).checked_sub(now.duration_since(made)).filter(|left| !left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_that_never_get_ready_follow_each_other_more_and_more_slowly() {
        let (attempts, member) = (Attempts::default(), Key::new("ns", "demo-a"));
        let start = Instant::now();
        assert_eq!(attempts.pause(&member, start), None, "the first one is made at once");
        let (mut now, mut made) = (start, 0);
        while now.duration_since(start) < Duration::from_secs(600) {
            attempts.made(member.clone(), now);
            made += 1;
            now += attempts.pause(&member, now).expect("the kubelet refused it at once");
            assert_eq!(attempts.pause(&member, now), None);
        }
        assert!((14..=20).contains(&made), "{made} Pods in ten minutes");
        assert!(attempts.pause(&Key::new("ns", "demo-b"), now).is_none(), "others are made at once");
        attempts.succeeded(&member);
        attempts.made(member.clone(), now);
        assert!(attempts.pause(&member, now).is_some_and(|pause| pause <= PAUSES.first));
        let later = now + REMEMBERED_FOR;
        attempts.made(member.clone(), later);
        assert!(attempts.pause(&member, later).is_some_and(|pause| pause <= PAUSES.first));
    }
}
