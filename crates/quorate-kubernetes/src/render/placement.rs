//! Renders the rules that spread the members' Pods over nodes and zones.

use serde_json::{Value, json};

use super::meta;
use crate::labels;

const ZONE: &str = "topology.kubernetes.io/zone";
pub(super) const NODE: &str = "kubernetes.io/hostname";

/// Prefers a different node for each member. This is not required, because sharing a node beats not running.
///
/// The predecessor of a successor repels it from the only node that a zone may have. A successor therefore avoids the
/// zones of the other members just as strongly.
pub(super) fn affinity(cluster: &str, is_successor: bool) -> Value {
    let term = |key| {
        let term = json!({"labelSelector": {"matchLabels": meta::selector(cluster)}, "topologyKey": key});
        json!({"weight": 100, "podAffinityTerm": term})
    };

    let mut terms = vec![term(NODE)];
    if is_successor {
        terms.push(term(ZONE));
    }

    json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}})
}

/// Spreads the members evenly over zones and nodes where possible.
pub(super) fn spread_constraints(cluster: &str) -> [Value; 2] {
    [ZONE, NODE].map(|key| {
        json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": meta::selector(cluster)},
        })
    })
}

/// Excludes a member from the anti-affinity and spread rules of its successor's Pod, including the user's rules.
/// Otherwise the zone that the member leaves would look as full as the others.
pub(super) fn ignore_predecessor(pod: &mut Value, predecessor: &str) {
    let exclusion = json!({"key": labels::MEMBER, "operator": "NotIn", "values": [predecessor]});

    for (list, selector) in [
        ("/spec/topologySpreadConstraints", "/labelSelector"),
        ("/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution", "/labelSelector"),
        (
            "/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution",
            "/podAffinityTerm/labelSelector",
        ),
    ] {
        let rules = pod.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for selector in rules.filter_map(|rule| rule.pointer_mut(selector)?.as_object_mut()) {
            match selector.entry("matchExpressions").or_insert(Value::Null) {
                Value::Array(expressions) => expressions.push(exclusion.clone()),
                absent => *absent = json!([exclusion]),
            }
        }
    }
}
