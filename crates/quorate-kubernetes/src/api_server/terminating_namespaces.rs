//! Tracks terminating namespaces. The API server rejects every create in them, so the controllers back off.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a namespace is skipped after a rejected create. Its objects are deleted in the meantime, and a
/// new namespace with the same name is not delayed for long.
pub const SKIP_DURATION: Duration = Duration::from_secs(10);

/// The time of the last rejected create in each terminating namespace.
#[derive(Debug, Default)]
pub struct TerminatingNamespaces(Mutex<BTreeMap<String, Instant>>);

impl TerminatingNamespaces {
    /// Records that a create was rejected because the namespace is terminating.
    pub fn refused(&self, namespace: &str) {
        let mut all = self.0.lock();
        all.retain(|_, at| at.elapsed() < SKIP_DURATION);
        all.insert(namespace.to_owned(), Instant::now());
    }

    /// Returns the remaining backoff for a namespace, if any.
    pub fn backoff(&self, namespace: &str) -> Option<Duration> {
        let all = self.0.lock();
        let rest = SKIP_DURATION.saturating_sub(all.get(namespace)?.elapsed());
        (!rest.is_zero()).then_some(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminating_namespace_is_skipped_temporarily() {
        let namespaces = TerminatingNamespaces::default();
        assert_eq!(namespaces.backoff("a"), None);
        namespaces.refused("a");
        assert!(namespaces.backoff("a").is_some_and(|rest| rest <= SKIP_DURATION));
        assert_eq!(namespaces.backoff("b"), None);
    }
}
