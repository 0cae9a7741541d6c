//! Determines whether a local volume was lost with its nodes. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::cache::partial_types::{Node, NodeSelectorTerm, PersistentVolume};

/// What follows the slash in a label with which a driver pins a volume to one node, as in `kubernetes.io/hostname` and
/// `openebs.io/nodeid`. Other labels do not count, because a zone or a node pool without nodes can get new ones.
const NODE_LABEL_NAMES: [&str; 6] = ["hostname", "node", "nodename", "node-name", "nodeid", "node-id"];
/// The taint with which an administrator marks a node as permanently shut down:
/// <https://kubernetes.io/docs/concepts/cluster-administration/node-shutdown/#non-graceful-node-shutdown>.
pub(super) const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// A node label and its value. Nodes with this label can access the volume.
pub(super) type NodeLabel = (String, String);

/// Returns the node labels that a volume is pinned to. The set is empty if the volume is not node-local.
pub(super) fn node_labels(volume: &PersistentVolume) -> BTreeSet<NodeLabel> {
    let terms = &volume.spec.node_affinity.required.node_selector_terms;
    // A node has to match only one term, so every term must be node-specific.
    let labels_by_term: Option<Vec<_>> = terms.iter().map(node_labels_in_term).collect();
    labels_by_term.unwrap_or_default().into_iter().flatten().collect()
}

fn node_labels_in_term(term: &NodeSelectorTerm) -> Option<Vec<NodeLabel>> {
    let rule = term
        .match_expressions
        .iter()
        .find(|rule| is_node_label(&rule.key) && rule.operator == "In")?;
    Some(rule.values.iter().map(|value| (rule.key.clone(), value.clone())).collect())
}

fn is_node_label(key: &str) -> bool {
    key.split_once('/').is_some_and(|(_, name)| NODE_LABEL_NAMES.contains(&name))
}

/// Returns the zone label of a volume that can be attached in one zone only.
pub(super) fn zone_label(volume: &PersistentVolume) -> Option<NodeLabel> {
    let [term] = &volume.spec.node_affinity.required.node_selector_terms[..] else {
        return None;
    };
    let rule = term
        .match_expressions
        .iter()
        .find(|rule| rule.key.ends_with("/zone") && rule.operator == "In")?;
    let [zone] = &rule.values[..] else {
        return None;
    };

    Some((rule.key.clone(), zone.clone()))
}

pub(super) fn is_out_of_service(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE)
}

/// Returns why a node-local volume is lost, given the nodes that match each of its labels. Returns `None` if
/// any of these nodes exists and is not marked as out of service.
pub(super) fn lost_reason(nodes: &BTreeMap<NodeLabel, Vec<Node>>) -> Option<String> {
    if nodes.is_empty() {
        return None;
    }

    let mut reasons = Vec::new();
    for ((label, value), matching) in nodes {
        if matching.is_empty() {
            reasons.push(format!("{value}, which no longer exists (no node has the label {label}={value})"));
        } else if matching.iter().all(is_out_of_service) {
            reasons.push(format!("{value}, which has the taint {OUT_OF_SERVICE}"));
        } else {
            return None;
        }
    }

    Some(reasons.join("; "))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(taint: Option<&str>) -> Node {
        let taints = taint.map(|key| json!([{ "key": key, "effect": "NoExecute" }]));
        let node = json!({ "metadata": {}, "spec": { "taints": taints.unwrap_or(json!([])) } });
        serde_json::from_value(node).unwrap()
    }

    fn lost_reason_of(nodes: &[(&str, &[Node])]) -> Option<String> {
        let label = |name: &str| ("kubernetes.io/hostname".to_owned(), name.to_owned());
        lost_reason(&nodes.iter().map(|(name, nodes)| (label(name), nodes.to_vec())).collect())
    }

    #[test]
    fn a_volume_is_lost_with_all_its_nodes() {
        assert_eq!(lost_reason_of(&[]), None, "a volume that names no node may be anywhere");
        assert_eq!(lost_reason_of(&[("a", &[node(None)])]), None);
        assert_eq!(
            lost_reason_of(&[("a", &[node(Some("node.kubernetes.io/unreachable"))])]),
            None,
            "it may come back"
        );
        assert!(lost_reason_of(&[("a", &[])]).unwrap().contains("a, which no longer exists"));
        let out = || node(Some(OUT_OF_SERVICE));
        assert!(lost_reason_of(&[("a", &[out()])]).unwrap().contains("out-of-service"));
        assert_eq!(lost_reason_of(&[("a", &[out(), node(None)])]), None);
        assert_eq!(lost_reason_of(&[("a", &[]), ("b", &[node(None)])]), None);
        assert!(lost_reason_of(&[("a", &[]), ("b", &[out()])]).is_some());
    }

    fn placed(terms: Value) -> Vec<NodeLabel> {
        let volume = json!({ "metadata": {}, "spec": { "nodeAffinity": { "required": { "nodeSelectorTerms": terms } } } });
        node_labels(&serde_json::from_value(volume).unwrap()).into_iter().collect()
    }

    #[test]
    fn the_nodes_of_a_local_volume_are_read() {
        let on = |key: &str, values: &[&str]| json!({ "key": key, "operator": "In", "values": values });
        let label = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let zone = on("topology.kubernetes.io/zone", &["a"]);
        let host = on("kubernetes.io/hostname", &["node1"]);
        let term = |all: &[&Value]| json!({ "matchExpressions": all });
        assert_eq!(placed(json!([term(&[&host, &zone])])), [label("kubernetes.io/hostname", "node1")]);
        assert_eq!(placed(json!([term(&[&on("karpenter.sh/nodepool", &["b"])])])), []);
        for key in [
            "directpv.min.io/node",
            "topology.topolvm.io/node",
            "openebs.io/nodeid",
            "topology.localdisk.csi.acstor.io/node",
        ] {
            assert_eq!(placed(json!([term(&[&on(key, &["b"])])])), [label(key, "b")]);
        }
        assert_eq!(placed(json!([term(&[&zone])])), [], "a zone has other nodes, or gets some");
        assert_eq!(
            placed(json!([term(&[&host]), term(&[&zone])])),
            [],
            "the second term is enough for a node"
        );
        let not = json!({ "key": "kubernetes.io/hostname", "operator": "NotIn", "values": ["node1"] });
        assert_eq!(placed(json!([term(&[&not])])), []);
        assert_eq!(placed(json!([])), []);
    }
}
