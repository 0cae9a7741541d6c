//! Tracks terminating namespaces. The API server rejects every create in them, so the controllers back off.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a namespace is skipped after a rejected create. Its objects are deleted in the meantime, and a
/// new namespace with the same name is not delayed for long.
pub(crate) const SKIP_DURATION: Duration = Duration::from_secs(10);

/// The time of the last rejected create in each terminating namespace.
#[derive(Debug, Default)]
pub(crate) struct TerminatingNamespaces(Mutex<BTreeMap<String, Instant>>);

impl TerminatingNamespaces {
    /// Records that a create was rejected because the namespace is terminating.
    pub(crate) fn refused(&self, namespace: &str) {
        let mut rejections = self.0.lock();
        rejections.retain(|_, at| at.elapsed() < SKIP_DURATION);
        rejections.insert(namespace.to_owned(), Instant::now());
    }

    /// Returns the remaining backoff for a namespace, if any.
    pub(crate) fn backoff(&self, namespace: &str) -> Option<Duration> {
        let rejections = self.0.lock();
        let remaining = SKIP_DURATION.saturating_sub(rejections.get(namespace)?.elapsed());
        if remaining.is_zero() { None } else { Some(remaining) }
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
