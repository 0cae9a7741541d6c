//! What Kubernetes asks a member, and what follows from the answer.

use quorate_member::guard::protocol::GUARD_PORT;
use serde_json::{Value, json};

/// When clients are sent to the member: while etcd itself says that it serves linearizable reads. It has to say so
/// within the three seconds after which clients would give up. The guard asks it, and holds its first answer back until
/// etcd serves: the kubelet asks once a second, and a member that is back would lose half of one on average.
pub(super) fn readiness() -> Value {
    json!({
        "httpGet": {"path": "/ready", "port": GUARD_PORT, "scheme": "HTTP"},
        "periodSeconds": 1,
        "timeoutSeconds": 3,
        "successThreshold": 1,
        "failureThreshold": 2,
    })
}

/// When the container is started again: when the guard is stuck. Never for etcd's own health, since a restart mends
/// nothing of what makes etcd unhealthy (no quorum, no space, a slow disk) and takes one more member away.
///
/// So a member that reads a large database or waits for a snapshot has all the time it needs without a startup probe,
/// after which the kubelet would need one more look, a second later, before it asks whether the member is ready. A guard
/// on a node under pressure has two minutes.
pub(super) fn liveness() -> Value {
    json!({
        "httpGet": {"path": "/state", "port": GUARD_PORT, "scheme": "HTTP"},
        "initialDelaySeconds": 60,
        "periodSeconds": 10,
        "timeoutSeconds": 5,
        "successThreshold": 1,
        "failureThreshold": 6,
    })
}
