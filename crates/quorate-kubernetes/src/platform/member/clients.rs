//! Determines whether Kubernetes routes clients to a member, from the readiness gate that the operator sets
//! and the Pod readiness that the kubelet reports.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_plan::{Draining, elapsed};

use super::Facts;
use crate::cache::cached::Readiness;

/// How long to wait for a drained member's Pod to become unready. An unreachable kubelet never reports it.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns when the member's drain began and when it took effect, or `None` if the member is not draining.
///
/// The operator closes the readiness gate, the kubelet marks the Pod unready, and the Pod is removed from the
/// Service endpoints. On a busy node, each step takes time.
pub(crate) fn draining(facts: &Facts<'_>) -> Option<Draining> {
    let since: Timestamp = facts.member.object.spec.draining.as_deref()?.parse().ok()?;
    let propagated = match facts.pod.filter(|pod| !pod.identity.deleting).map(|pod| &pod.ready) {
        Some(Readiness { is: true, .. }) => {
            since.checked_add(DRAIN_TIMEOUT).ok().filter(|limit| *limit <= facts.now)
        }
        Some(Readiness { since: Some(unready), .. }) => Some(transition_time(facts, *unready, since)),
        Some(Readiness { since: None, .. }) | None => Some(since),
    };

    Some(Draining { since, propagated_at: propagated })
}

/// Returns when clients were last routed to the member, either for the first time or after a drain.
pub(crate) fn returned(facts: &Facts<'_>) -> Option<Timestamp> {
    let reopened: Option<Timestamp> =
        facts.member.object.spec.returned.as_deref().and_then(|text| text.parse().ok());
    let open_pod = facts.pod.filter(|pod| !pod.identity.deleting && pod.in_service == Some(true));

    match open_pod.map(|pod| &pod.ready) {
        Some(Readiness { is: true, since: Some(since), .. }) => match reopened {
            Some(reopened) => Some(transition_time(facts, *since, reopened)),
            None => Some(to_operator_clock(facts, *since)),
        },
        // The Pod is not ready yet, so the earliest possible time is the present.
        Some(Readiness { is: false, .. }) => Some(facts.now),
        Some(Readiness { is: true, since: None, .. }) | None => reopened,
    }
}

/// How long a Pod may stay unready for another cause than its readiness gate before this is reported.
const READY_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Returns why a Pod is unready regardless of its readiness gate, for example because of another container or another
/// gate.
pub(crate) fn closed(facts: &Facts<'_>) -> Option<String> {
    let pod = facts.pod.filter(|pod| !pod.identity.deleting)?;
    let Readiness { is: is_ready, since, reason } = &pod.ready;

    let obstructed_since = facts.obstructed_since.map(|since| to_operator_clock(facts, since));
    let unready_with_open_gate = match pod.in_service {
        Some(true) => (*since).max(pod.in_service_since),
        Some(false) | None => None,
    };
    let closed_at = obstructed_since.into_iter().chain(unready_with_open_gate).min()?;
    if *is_ready || elapsed(closed_at, facts.now) < READY_GRACE_PERIOD {
        return None;
    }

    // Kubernetes gives no message when it marks the Pods of a failed node.
    let separator = if reason.is_empty() { "" } else { ": " };
    Some(format!("its Pod is not ready{separator}{reason}"))
}

/// Converts a timestamp from the node's clock to the operator's clock.
pub(crate) fn to_operator_clock(facts: &Facts<'_>, node_time: Timestamp) -> Timestamp {
    // The guard reports whole seconds, so a small offset is only noise.
    let ahead = facts.clock_offset.filter(|ahead| ahead.abs() > SignedDuration::from_secs(2));
    ahead.and_then(|ahead| node_time.checked_sub(ahead).ok()).unwrap_or(node_time)
}

/// Returns the time by which the Pod reached its current readiness state in response to `cause`.
///
/// Kubernetes records the transition in whole seconds, so this is the end of that second unless the operator
/// observed the transition earlier.
fn transition_time(facts: &Facts<'_>, second: Timestamp, cause: Timestamp) -> Timestamp {
    let second = to_operator_clock(facts, second);
    match second.checked_add(Duration::from_secs(1)) {
        Ok(end) if second > cause => facts.readiness_observed_at.map_or(end, |seen| end.min(seen.max(cause))),
        _ => cause,
    }
}
