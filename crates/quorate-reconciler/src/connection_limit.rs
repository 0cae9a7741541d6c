//! Limits the member connections that stay open between reconcile passes.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A shared limit on the clusters that keep their member connections open between reconcile passes.
///
/// An operator may manage hundreds of clusters, and each connection uses 60 KiB.
#[derive(Debug, Clone)]
pub struct ConnectionLimit {
    busy: Arc<Semaphore>,
    settled: Arc<AtomicBool>,
}

impl ConnectionLimit {
    /// Creates a limit that lets up to `busy` unsettled clusters, and no settled cluster, keep connections.
    pub fn new(busy: usize) -> Self {
        Self { busy: Arc::new(Semaphore::new(busy)), settled: Arc::default() }
    }

    /// Sets whether settled clusters keep their connections. They do not count toward the limit.
    pub fn settled(&self, is_kept: bool) {
        self.settled.store(is_kept, Ordering::Relaxed);
    }
}

/// One cluster's share of a [`ConnectionLimit`].
#[derive(Debug, Default)]
pub(super) struct Connections {
    shared: Option<ConnectionLimit>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Connections {
    /// Creates the share of a cluster that competes with others for the limit.
    pub(super) fn sharing(shared: ConnectionLimit) -> Self {
        Self { shared: Some(shared), permit: None }
    }

    /// Returns whether the cluster keeps its connections. Without a shared limit, it keeps them until it
    /// settles.
    pub(super) fn keep_open(&mut self, settled: bool) -> bool {
        let Some(shared) = &self.shared else {
            return !settled;
        };

        if settled {
            self.permit = None;
            return shared.settled.load(Ordering::Relaxed);
        }

        if self.permit.is_none() {
            self.permit = Arc::clone(&shared.busy).try_acquire_owned().ok();
        }
        self.permit.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_kept_up_to_the_limit() {
        let limit = ConnectionLimit::new(1);
        let [mut first, mut second] = [(); 2].map(|()| Connections::sharing(limit.clone()));
        assert_eq!([first.keep_open(false), second.keep_open(false)], [true, false]);
        assert_eq!([first.keep_open(false), second.keep_open(false)], [true, false]);
        assert_eq!([first.keep_open(true), second.keep_open(false)], [false, true]);
        assert_eq!([first.keep_open(false), second.keep_open(false)], [false, true]);
        limit.settled(true);
        assert_eq!([first.keep_open(true), second.keep_open(true)], [true, true]);
        assert_eq!(
            [first.keep_open(false), second.keep_open(true)],
            [true, true],
            "settled clusters do not count"
        );
        let mut alone = Connections::default();
        assert_eq!([alone.keep_open(false), alone.keep_open(true)], [true, false]);
    }
}
