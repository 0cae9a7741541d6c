//! Takes down each member of the cluster `demo` as soon as that is permitted, the leader last. Every Pod gets a new
//! address, which a DNS cache hides from its peers.

use std::{path::PathBuf, sync::Arc};

use super::namespace::{TestNamespace, assert_load_is_exclusive};
use crate::{
    etcd::wait_until,
    load::{Load, RATE},
};

/// Who takes the members down.
#[derive(Debug, Clone, Copy)]
pub enum Disruption {
    /// `kubectl drain`, which only the PodDisruptionBudget holds up.
    Evictions,
    /// The operator.
    RollingRestart,
}

/// Runs the disruption on a cluster without TLS. Returns a load for each follower's new Pod, which has written only to
/// that Pod while the leader went down.
pub fn disrupt(namespace: &TestNamespace, how: Disruption) -> Vec<Load> {
    assert_load_is_exclusive();

    let leader = namespace.leader();
    let followers = Vec::from_iter(namespace.names().into_iter().filter(|name| *name != leader));
    let old_pods = namespace.pod_uids();
    let old_leader = namespace.pod_uid(&leader);

    match how {
        Disruption::Evictions => {
            for name in &followers {
                evict(namespace, name);
            }
        }
        Disruption::RollingRestart => {
            namespace.quorate(&["restart", "--all"]);
        }
    }

    let mut loads = Vec::new();
    for name in &followers {
        loads.push(load_on_new_pod(namespace, name, &old_pods));
    }

    if let Disruption::Evictions = how {
        evict(namespace, &leader);
    }
    wait_until("the leader has a new Pod", || {
        namespace.pod_uid(&leader).is_some_and(|uid| Some(uid) != old_leader) && namespace.pod_ready(&leader)
    });
    namespace.wait_ready("demo", 3);

    loads
}

fn evict(namespace: &TestNamespace, name: &str) {
    wait_until("the eviction is granted", || namespace.evict(name).ok);
}

/// Waits for a follower's new Pod, and starts a load that writes only to that Pod.
fn load_on_new_pod(namespace: &TestNamespace, name: &str, old_pods: &[Option<String>]) -> Load {
    wait_until("the follower is back", || {
        let is_new = namespace.pod_uid(name).is_some_and(|uid| !old_pods.contains(&Some(uid)));
        is_new && namespace.pod_ready(name)
    });

    let url = format!("http://{}:2379", namespace.address(name));
    Load::secured(Arc::new(move || vec![url.clone()]), PathBuf::new(), RATE)
}
