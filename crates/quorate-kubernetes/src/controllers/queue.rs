//! Which controller looks at what again: the member controller at a member, the cluster controller at a cluster, or both.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use crate::cache::{
    store::{Identity, Key},
    watch::Watched,
};

/// What waits to be looked at.
#[derive(Debug)]
pub struct WorkQueue {
    passes: Mutex<HashMap<Key, Arc<Notify>>>,
    clusters: mpsc::UnboundedSender<Key>,
    members: mpsc::UnboundedSender<Key>,
}

impl WorkQueue {
    /// A queue that sends the names of clusters and of members that have to be looked at. The receivers end with the process
    /// only.
    pub fn new(clusters: mpsc::UnboundedSender<Key>, members: mpsc::UnboundedSender<Key>) -> Self {
        Self { passes: Mutex::default(), clusters, members }
    }

    /// What wakes the task of one cluster.
    pub fn notify_of(&self, cluster: &Key) -> Arc<Notify> {
        Arc::clone(self.passes.lock().entry(cluster.clone()).or_default())
    }

    /// That cluster has no task any more.
    pub fn forget(&self, cluster: &Key) {
        self.passes.lock().remove(cluster);
    }

    /// Enqueues whatever a change of an object concerns. A member's objects concern the member controller first, which is fast, and then the
    /// task of its cluster.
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
    pub fn enqueue_member(&self, key: Key) {
        let _ = self.members.send(key);
    }

    /// Enqueues a member after a while.
    pub fn requeue_member_after(self: &Arc<Self>, key: Key, pause: Duration) {
        let queue = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            queue.enqueue_member(key);
        });
    }

    /// Has the task of a cluster make a pass.
    pub fn wake(&self, cluster: &Key) {
        if let Some(pass) = self.passes.lock().get(cluster) {
            pass.notify_one();
        }
    }
}
