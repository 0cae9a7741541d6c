//! Finds what keeps a member's Pod unready besides the operator's readiness gate, which hides that in the `Ready` condition.

use jiff::Timestamp;

use super::partial_types::{Condition, Pod};
use crate::labels;

/// Returns since when a Pod with a running etcd container would be unready even with its gate open, by the node's clock.
pub(super) fn obstructed_since(pod: &Pod) -> Option<Timestamp> {
    let etcd = pod
        .status
        .container_statuses
        .iter()
        .find(|status| status.name == labels::CONTAINER)?;
    let started = etcd.state.running.as_ref()?.started_at?;

    let other_gates = pod
        .spec
        .readiness_gates
        .iter()
        .filter(|gate| gate.condition_type != labels::IN_SERVICE)
        .filter_map(|gate| match condition(pod, &gate.condition_type) {
            Some(condition) if condition.status == "True" => None,
            unmet => Some(unmet.and_then(|condition| condition.last_transition_time).unwrap_or(started)),
        });

    let since = other_gates.chain(containers_unready_since(pod)).min()?;
    Some(since.max(started))
}

/// The etcd container alone counts only if it was unready before a drain. A start or a defragmentation is no obstacle.
fn containers_unready_since(pod: &Pod) -> Option<Timestamp> {
    let containers_ready = condition(pod, "ContainersReady")?;
    if containers_ready.status == "True" {
        return None;
    }
    let since = containers_ready.last_transition_time?;

    let mut containers = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    let has_unready_sidecar = containers.any(|status| status.name != labels::CONTAINER && !status.ready);
    let precedes_drain = condition(pod, labels::IN_SERVICE)
        .is_some_and(|gate| gate.status == "False" && Some(since) < gate.last_transition_time);

    (has_unready_sidecar || precedes_drain).then_some(since)
}

fn condition<'p>(pod: &'p Pod, kind: &str) -> Option<&'p Condition> {
    pod.status.conditions.iter().find(|condition| condition.kind == kind)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_drain_neither_is_an_obstacle_nor_hides_one() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let drained = (labels::IN_SERVICE, "False", 50);
        let balanced = ("example.org/balanced", "True", 20);
        let unready = |second| ("ContainersReady", "False", second);

        for (case, unready_container, conditions, expected) in [
            ("only drained", "", vec![drained, balanced, ("ContainersReady", "True", 20)], None),
            ("a sidecar", "beside", vec![drained, balanced, unready(60)], Some(60)),
            ("a native sidecar", "native", vec![drained, balanced, unready(30)], Some(30)),
            ("a sidecar that never started", "beside", vec![balanced, unready(5)], Some(10)),
            ("another gate", "", vec![drained, (balanced.0, "False", 30)], Some(30)),
            ("another gate that was never set", "", vec![drained], Some(10)),
            ("etcd is starting", "etcd", vec![balanced, unready(5)], None),
            ("etcd is being defragmented", "etcd", vec![drained, balanced, unready(60)], None),
            ("etcd's probe failed before the drain", "etcd", vec![drained, balanced, unready(30)], Some(30)),
        ] {
            let container = |name: &str| json!({"name": name, "ready": name != unready_container, "state": {"running": {"startedAt": at(10)}}});
            let conditions: Vec<_> = conditions
                .into_iter()
                .map(|(kind, status, since)| json!({"type": kind, "status": status, "lastTransitionTime": at(since)}))
                .collect();
            let pod = json!({
                "spec": {"readinessGates": [{"conditionType": labels::IN_SERVICE}, {"conditionType": balanced.0}]},
                "status": {
                    "conditions": conditions,
                    "initContainerStatuses": [container("native")],
                    "containerStatuses": [container("etcd"), container("beside")],
                },
            });

            assert_eq!(obstructed_since(&serde_json::from_value(pod).unwrap()), expected.map(at), "{case}");
        }
    }
}
