//! Renders the readiness and liveness probes of a member.

use quorate_member::guard::protocol::GUARD_PORT;
use serde_json::{Value, json};

/// Returns the readiness probe, which passes while etcd reports that it serves linearizable reads.
///
/// etcd must respond within three seconds, after which clients would give up. The guard queries etcd, and
/// delays its first response until etcd is serving. The kubelet probes once a second, so a restarted member
/// would otherwise become ready half a second later on average.
pub(super) fn readiness() -> Value {
    json!({
        "httpGet": {"path": "/ready", "port": GUARD_PORT, "scheme": "HTTP"},
        "periodSeconds": 1,
        "timeoutSeconds": 3,
        "successThreshold": 1,
        "failureThreshold": 2,
    })
}

/// Returns the liveness probe, which restarts the container only if the guard is stuck.
///
/// It never checks etcd's health. A restart fixes none of the usual causes (no quorum, no space, a slow disk)
/// and takes one more member down.
///
/// A member can therefore load a large database or wait for a snapshot without a startup probe, which would
/// delay the first readiness probe by a second. A guard on an overloaded node has two minutes to start.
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
