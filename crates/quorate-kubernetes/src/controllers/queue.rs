//! Routes object changes to the member controller, the cluster controller, or both.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use crate::cache::{
    store::{Identity, Key},
    watch::Watched,
};

/// The queue of clusters and members that need reconciling.
#[derive(Debug)]
pub(crate) struct WorkQueue {
    passes: Mutex<HashMap<Key, Arc<Notify>>>,
    clusters: mpsc::UnboundedSender<Key>,
    members: mpsc::UnboundedSender<Key>,
}

impl WorkQueue {
    /// Creates a queue that sends the keys of clusters and members to their controllers. The receivers live
    /// until the process exits.
    pub(crate) fn new(clusters: mpsc::UnboundedSender<Key>, members: mpsc::UnboundedSender<Key>) -> Self {
        Self { passes: Mutex::default(), clusters, members }
    }

    /// Returns the notification that wakes a cluster's task.
    pub(crate) fn notify_of(&self, cluster: &Key) -> Arc<Notify> {
        Arc::clone(self.passes.lock().entry(cluster.clone()).or_default())
    }

    /// Drops the notification of a cluster whose task has exited.
    pub(crate) fn forget(&self, cluster: &Key) {
        self.passes.lock().remove(cluster);
    }

    /// Enqueues the work for a changed object. A member's object goes first to the member controller, which
    /// is fast, and then wakes the cluster's task.
    pub(crate) fn enqueue(&self, watched: Watched, identity: &Identity) {
        match watched {
            Watched::Cluster => _ = self.clusters.send(identity.key()),
            Watched::OfMember => self.enqueue_member(identity.key()),
            Watched::OfCluster => {}
        }

        if let Some(cluster) = &identity.cluster {
            self.wake(&Key::new(&identity.namespace, cluster));
        }
    }

    /// Enqueues a member.
    pub(crate) fn enqueue_member(&self, key: Key) {
        let _ = self.members.send(key);
    }

    /// Wakes a cluster's task for a reconcile pass.
    pub(crate) fn wake(&self, cluster: &Key) {
        if let Some(pass) = self.passes.lock().get(cluster) {
            pass.notify_one();
        }
    }
}
