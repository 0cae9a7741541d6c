//! Backoff for recreating a member's Pod. The kubelet may reject every new Pod immediately, or another client
//! may delete every new Pod, for as long as the cause persists. A Pod with another fingerprint may be the fix, so it
//! does not wait.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{cache::store::Key, controllers::backoff::BackOff};

/// The delays between creating a Pod that never becomes ready and creating the next Pod.
const BACKOFF: BackOff = BackOff { first: Duration::from_secs(1), longest: Duration::from_secs(60) };
/// Attempts older than this do not count toward the backoff.
const ATTEMPT_MAX_AGE: Duration = Duration::from_secs(300);

/// The attempts to create each member's Pod since it was last ready. An operator restart resets them.
#[derive(Debug, Default)]
pub(crate) struct Attempts(Mutex<BTreeMap<Key, Attempt>>);

#[derive(Debug)]
struct Attempt {
    /// The fingerprint of the last Pod.
    fingerprint: String,
    /// When the last Pod was created.
    created_at: Instant,
    /// The number of consecutive Pods created with that fingerprint.
    count: u32,
}

impl Attempts {
    /// Records that a Pod was created for the member.
    pub(crate) fn record_creation(&self, member: Key, fingerprint: &str, now: Instant) {
        let mut attempts = self.0.lock();
        attempts.retain(|_, last| now.duration_since(last.created_at) < ATTEMPT_MAX_AGE);

        let count = match attempts.get(&member) {
            Some(last) if last.fingerprint == fingerprint => last.count + 1,
            _ => 1,
        };
        attempts.insert(member, Attempt { fingerprint: fingerprint.to_owned(), created_at: now, count });
    }

    /// Resets the backoff because the member's Pod became ready.
    pub(crate) fn succeeded(&self, member: &Key) {
        self.0.lock().remove(member);
    }

    /// Returns the remaining delay before the member's next Pod may be created.
    pub(crate) fn remaining_delay(&self, member: &Key, fingerprint: &str, now: Instant) -> Option<Duration> {
        let attempts = self.0.lock();
        let last = attempts.get(member)?;
        if last.fingerprint != fingerprint {
            return None;
        }

        BACKOFF
            .after(last.count, member)
            .checked_sub(now.duration_since(last.created_at))
            .filter(|left| !left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_that_never_become_ready_are_recreated_with_backoff() {
        let (attempts, member) = (Attempts::default(), Key::new("ns", "demo-a"));
        let start = Instant::now();
        assert_eq!(
            attempts.remaining_delay(&member, "a", start),
            None,
            "the first Pod is created immediately"
        );
        let (mut now, mut created) = (start, 0);
        while now.duration_since(start) < Duration::from_secs(600) {
            attempts.record_creation(member.clone(), "a", now);
            created += 1;
            now += attempts
                .remaining_delay(&member, "a", now)
                .expect("the kubelet rejected the Pod immediately");
            assert_eq!(attempts.remaining_delay(&member, "a", now), None);
        }
        assert!((14..=20).contains(&created), "{created} Pods in ten minutes");
        assert!(
            attempts.remaining_delay(&Key::new("ns", "demo-b"), "a", now).is_none(),
            "other members are not delayed"
        );
        attempts.record_creation(member.clone(), "a", now);
        assert_eq!(attempts.remaining_delay(&member, "b", now), None, "another Pod may be the fix");

        attempts.succeeded(&member);
        attempts.record_creation(member.clone(), "a", now);
        assert!(
            attempts
                .remaining_delay(&member, "a", now)
                .is_some_and(|pause| pause <= BACKOFF.first)
        );
        let later = now + ATTEMPT_MAX_AGE;
        attempts.record_creation(member.clone(), "a", later);
        assert!(
            attempts
                .remaining_delay(&member, "a", later)
                .is_some_and(|pause| pause <= BACKOFF.first)
        );
    }
}
