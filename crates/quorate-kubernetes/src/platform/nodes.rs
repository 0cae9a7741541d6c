//! Observes the nodes that members run on.
//!
//! Nodes are not watched, because a large cluster has thousands. Kubernetes marks the Pods of a failed node as not
//! ready, which starts a reconcile pass, and a node is read again only while a member on it is in doubt. If members move
//! with a drain, every pass reads their nodes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kube::{ResourceExt, api::ListParams};
use parking_lot::Mutex;
use quorate_plan::{
    Member,
    hosts::{Host, out_of_service},
};
use serde_json::Value;
use tracing::debug;

use crate::{
    api_server::writes::ApiWriter,
    cache::partial_types::{Node, Taint},
    error::CallError,
};

const ZONE: &str = "topology.kubernetes.io/zone";
/// The taints of a node that is about to be emptied: by `kubectl cordon` or `kubectl drain`, by the cluster autoscaler,
/// and by the current and earlier versions of Karpenter.
const DRAIN_TAINTS: [&str; 4] = [
    "node.kubernetes.io/unschedulable",
    "ToBeDeletedByClusterAutoscaler",
    "karpenter.sh/disrupted",
    "karpenter.sh/disruption",
];
/// How long a result is used while a change of the node matters.
const SHORT_TTL: Duration = Duration::from_secs(3);
/// How long the search for other nodes is valid, unless the cluster is idle.
const OTHERS_TTL: Duration = Duration::from_secs(120);
/// How long any other result is used.
const LONG_TTL: Duration = Duration::from_secs(600);
/// How many nodes are examined in the search for another node or zone.
const SAMPLE_SIZE: u32 = 20;

/// The result of a list request. `None` if the operator may not read nodes.
type NodeList = Option<Vec<Node>>;

/// Caches the node lists of one cluster by their selectors.
#[derive(Debug, Default)]
pub(crate) struct Nodes(Mutex<BTreeMap<String, (Instant, NodeList)>>);

impl Nodes {
    /// Returns the state of a member's node. `is_suspect` is whether the member shows signs of a node failure.
    pub(crate) async fn host(
        &self,
        writer: &ApiWriter,
        name: &str,
        is_suspect: bool,
        moves_on_drain: bool,
    ) -> Host {
        let ttl = |nodes: &[Node]| host_ttl(nodes, is_suspect, moves_on_drain);
        let nodes = self.list(writer, &by_name(name), ttl).await;

        let host = match nodes.as_deref() {
            Some([node, ..]) => Host { leaving: moves_on_drain && is_drained(node), ..host(node) },
            Some([]) if is_suspect => Host { problem: Some(deleted(name)), ..Host::default() },
            Some([]) | None => Host::default(),
        };
        Host { name: name.to_owned(), occupied: true, ..host }
    }

    /// Returns whether a node is known to be ready, and to have no taint that keeps away a Pod with this template.
    pub(super) async fn accepts(&self, writer: &ApiWriter, name: &str, template: Option<&Value>) -> bool {
        let Ok(Some(nodes)) = self.read(writer, &by_name(name), |_| SHORT_TTL).await else {
            return false;
        };

        nodes
            .iter()
            .any(|node| problem(node).is_none() && !is_drained(node) && tolerates(template, node))
    }

    /// Returns whether the API server confirms that a node is drained at this moment.
    pub(super) async fn is_still_drained(&self, writer: &ApiWriter, name: &str) -> bool {
        let Ok(Some(nodes)) = self.read(writer, &by_name(name), |_| Duration::ZERO).await else {
            return false;
        };

        nodes.iter().any(is_drained)
    }

    /// Returns whether a cloud provider runs a node that [`Self::host`] has read.
    pub(super) fn is_in_cloud(&self, name: &str) -> bool {
        let cache = self.0.lock();
        let nodes = cache.get(cache_key(&by_name(name))).and_then(|(_, nodes)| nodes.as_ref());
        nodes.into_iter().flatten().any(is_in_cloud)
    }

    /// Returns whether the API server has refused to list nodes.
    pub(super) fn is_forbidden(&self) -> bool {
        self.0.lock().values().any(|(_, nodes)| nodes.is_none())
    }

    /// Returns an unused node if all `members` share a node or a zone although they need not. The planner reports
    /// a shared node or zone only if it knows of another.
    pub(super) async fn alternative(
        &self,
        writer: &ApiWriter,
        used: &[Host],
        members: &[Member],
        is_idle: bool,
    ) -> Option<Host> {
        let first = used.first()?;
        let scheduled_members = members.iter().filter(|member| !member.node.is_empty()).count();
        if scheduled_members <= 1 {
            return None;
        }

        let params = match used {
            [only] => ListParams::default().fields(&format!("metadata.name!={}", only.name)),
            _ if !first.zone.is_empty() && used.iter().all(|host| host.zone == first.zone) => {
                ListParams::default().labels(&format!("{ZONE},{ZONE}!={}", first.zone))
            }
            _ => return None,
        };

        let own = self.list(writer, &by_name(&first.name), |_| LONG_TTL).await?;
        let others = self
            .list(writer, &params.limit(SAMPLE_SIZE), |_| if is_idle { LONG_TTL } else { OTHERS_TTL })
            .await?;

        others
            .iter()
            .find(|other| own.iter().any(|own| is_equivalent_node(other, own)))
            .map(host)
    }

    /// Like [`Self::read`], but after a failed request the last result stands. So the result is no proof.
    async fn list(
        &self,
        writer: &ApiWriter,
        params: &ListParams,
        ttl: impl Fn(&[Node]) -> Duration,
    ) -> NodeList {
        match self.read(writer, params, ttl).await {
            Ok(nodes) => nodes,
            Err(_) => self.0.lock().get(cache_key(params))?.1.clone(),
        }
    }

    /// Returns the cached list unless it is older than `ttl` says. A missing permission is no error.
    async fn read(
        &self,
        writer: &ApiWriter,
        params: &ListParams,
        ttl: impl Fn(&[Node]) -> Duration,
    ) -> Result<NodeList, CallError> {
        let key = cache_key(params);
        let cached = self.0.lock().get(key).cloned();
        if let Some((at, nodes)) = cached
            && at.elapsed() < nodes.as_deref().map_or(LONG_TTL, ttl)
        {
            return Ok(nodes);
        }

        let nodes = match writer.list_nodes(params).await {
            Ok(nodes) => Some(nodes.into_iter().map(trimmed).collect()),
            Err(error) if error.is_forbidden() => {
                debug!(%error, "cannot read nodes");
                None
            }
            Err(error) => return Err(error),
        };

        let mut cache = self.0.lock();
        cache.retain(|_, (at, _)| at.elapsed() < LONG_TTL);
        cache.insert(key.to_owned(), (Instant::now(), nodes.clone()));
        Ok(nodes)
    }
}

/// Returns how long a read of a member's node is used.
fn host_ttl(nodes: &[Node], is_suspect: bool, moves_on_drain: bool) -> Duration {
    // A drain that has been canceled must start no further step.
    if moves_on_drain && nodes.iter().any(is_drained) {
        return Duration::ZERO;
    }

    let has_problem = nodes.iter().any(|node| problem(node).is_some());
    if is_suspect || moves_on_drain || has_problem {
        SHORT_TTL
    } else {
        LONG_TTL
    }
}

fn by_name(node: &str) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={node}"))
}

fn cache_key(params: &ListParams) -> &str {
    let selector = params.field_selector.as_deref().or(params.label_selector.as_deref());
    selector.unwrap_or_default()
}

/// kind and k3s set a provider ID too, but add no nodes.
fn is_in_cloud(node: &Node) -> bool {
    node.spec
        .provider_id
        .split_once("://")
        .is_some_and(|(provider, _)| !["kind", "k3s"].contains(&provider))
}

fn is_drained(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| DRAIN_TAINTS.contains(&taint.key.as_str()))
}

/// Returns whether the taints of a node let the scheduler place a Pod with this template there.
fn tolerates(template: Option<&Value>, node: &Node) -> bool {
    let tolerations = template.and_then(|template| template.pointer("/spec/tolerations")?.as_array());
    let tolerations = tolerations.map_or(&[][..], Vec::as_slice);

    blocking_taints(node).all(|taint| tolerations.iter().any(|toleration| matches_taint(toleration, taint)))
}

/// Returns the taints that keep away a Pod without a toleration.
fn blocking_taints(node: &Node) -> impl Iterator<Item = &Taint> {
    node.spec.taints.iter().filter(|taint| taint.effect != "PreferNoSchedule")
}

/// Compares like the scheduler, for which an empty key or effect matches any.
fn matches_taint(toleration: &Value, taint: &Taint) -> bool {
    let field = |name| toleration.get(name).and_then(Value::as_str).unwrap_or_default();

    let matches_key = field("key").is_empty() || field("key") == taint.key;
    let matches_effect = field("effect").is_empty() || field("effect") == taint.effect;
    let matches_value = match field("operator") {
        "Exists" => true,
        "Equal" | "" => field("value") == taint.value,
        _ => false,
    };

    matches_key && matches_effect && matches_value
}

/// Drops the metadata and conditions that are never read, which take most of a node's memory.
fn trimmed(mut node: Node) -> Node {
    let labels = node.labels_mut().remove_entry(ZONE).map(|zone| [zone].into());
    node.metadata = kube::core::ObjectMeta { name: node.metadata.name, labels, ..Default::default() };
    node.status.conditions.retain(|condition| condition.kind == "Ready");
    node
}

fn host(node: &Node) -> Host {
    let zone = node.labels().get(ZONE).cloned().unwrap_or_default();
    Host { name: node.name_any(), zone, problem: problem(node), ..Host::default() }
}

/// Describes a node that is not ready, and what to do about it.
fn problem(node: &Node) -> Option<String> {
    let ready = node.status.conditions.iter().find(|condition| condition.kind == "Ready")?;
    if ready.status == "True" {
        return None;
    }

    let name = node.name_any();
    let since = ready
        .last_transition_time
        .map(|time| format!(" since {time:.0}"))
        .unwrap_or_default();
    let state = match ready.status.as_str() {
        "Unknown" => format!("unreachable{since}"),
        _ => format!("not ready{since} ({})", ready.message),
    };

    Some(format!(
        "node {name} has been {state}; if it is powered off and permanently lost, run `{}`",
        out_of_service(&name)
    ))
}

fn deleted(name: &str) -> String {
    format!("node {name} no longer exists; Kubernetes deletes its Pods within a minute")
}

/// Returns whether a Pod that runs on `own` can be expected to run on `other` too.
fn is_equivalent_node(other: &Node, own: &Node) -> bool {
    problem(other).is_none() && blocking_taints(other).all(|taint| own.spec.taints.contains(taint))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(ready: &str, taints: &[&str]) -> Node {
        let taints: Vec<_> = taints.iter().map(|key| json!({ "key": key })).collect();
        let conditions = json!([
            { "type": "DiskPressure", "status": "False" },
            { "type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T00:00:00Z", "message": "no runtime" },
        ]);
        let metadata = json!({ "name": "node2", "labels": { ZONE: "a", "other": "x" } });
        let node = json!({ "metadata": metadata, "spec": { "taints": taints }, "status": { "conditions": conditions } });
        trimmed(serde_json::from_value(node).unwrap())
    }

    #[test]
    fn an_unready_node_is_reported_with_the_command_that_declares_it_lost() {
        assert_eq!(
            host(&node("True", &[])),
            Host { name: "node2".into(), zone: "a".into(), ..Host::default() }
        );
        let advice = "if it is powered off and permanently lost, run `kubectl taint node node2 \
                      node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`";
        let problem = |ready| host(&node(ready, &[])).problem.unwrap();
        assert_eq!(
            problem("Unknown"),
            format!("node node2 has been unreachable since 2026-01-01T00:00:00Z; {advice}")
        );
        assert!(problem("False").contains("not ready since 2026-01-01T00:00:00Z (no runtime)"));
    }

    #[test]
    fn a_cordon_or_the_taint_of_an_autoscaler_is_a_drain() {
        assert!(is_drained(&node("True", &["etcd", "node.kubernetes.io/unschedulable"])));
        assert!(is_drained(&node("True", &["karpenter.sh/disrupted"])));
        assert!(!is_drained(&node("True", &["etcd", "DeletionCandidateOfClusterAutoscaler"])));
    }

    #[test]
    fn a_drain_that_moves_a_member_is_confirmed_in_every_pass() {
        let cordoned = [node("True", &["node.kubernetes.io/unschedulable"])];

        assert_eq!(host_ttl(&cordoned, false, true), Duration::ZERO);
        assert_eq!(host_ttl(&cordoned, false, false), LONG_TTL);
        assert_eq!(host_ttl(&[node("True", &[])], false, true), SHORT_TTL);
    }

    /// Returns a cache whose read of `node` is due again, and an API server that is overloaded.
    fn unconfirmed(node: Node) -> (Nodes, ApiWriter) {
        let key = cache_key(&by_name(&node.name_any())).to_owned();
        let read_at = Instant::now().checked_sub(SHORT_TTL).unwrap();
        let nodes = Nodes(Mutex::new([(key, (read_at, Some(vec![node])))].into()));

        let server = tower::service_fn(|_| async {
            let status = json!({ "status": "Failure", "reason": "ServiceUnavailable", "code": 503 });
            let body = kube::client::Body::from(status.to_string().into_bytes());
            axum::http::Response::builder().status(503).body(body)
        });
        (nodes, ApiWriter::new(kube::Client::new(server, "ns"), Default::default()))
    }

    #[tokio::test]
    async fn a_failed_read_continues_a_drain_but_does_not_confirm_it() {
        let (nodes, writer) = unconfirmed(node("True", &["node.kubernetes.io/unschedulable"]));

        assert!(nodes.host(&writer, "node2", false, true).await.leaving);
        assert!(!nodes.is_still_drained(&writer, "node2").await);
    }

    #[tokio::test]
    async fn a_node_that_cannot_be_read_again_accepts_no_successor() {
        let (nodes, writer) = unconfirmed(node("True", &[]));

        assert!(!nodes.accepts(&writer, "node2", None).await);
    }

    #[test]
    fn a_new_pod_needs_a_toleration_for_each_taint() {
        let template = |toleration| json!({ "spec": { "tolerations": [toleration] } });
        let (etcd, all) = (template(json!({ "key": "etcd" })), template(json!({ "operator": "Exists" })));
        assert!(tolerates(None, &node("True", &[])) && tolerates(Some(&etcd), &node("True", &["etcd"])));
        let retired = node("True", &["etcd", "retired"]);
        assert!(!tolerates(Some(&etcd), &retired) && tolerates(Some(&all), &retired));
    }

    #[test]
    fn a_toleration_must_match_the_value_and_the_effect() {
        let tainted = |effect: &str| {
            let mut node = node("True", &[]);
            node.spec.taints = vec![Taint { key: "pool".into(), value: "web".into(), effect: effect.into() }];
            node
        };

        for (toleration, expected) in [
            (json!({ "key": "pool", "value": "web", "effect": "NoSchedule" }), true),
            (json!({ "key": "pool", "operator": "Exists" }), true),
            (json!({ "key": "pool", "value": "etcd" }), false),
            (json!({ "key": "pool" }), false),
            (json!({ "key": "pool", "value": "web", "effect": "NoExecute" }), false),
            (json!({ "operator": "Exists", "effect": "NoExecute" }), false),
        ] {
            let template = json!({ "spec": { "tolerations": [toleration] } });
            assert_eq!(tolerates(Some(&template), &tainted("NoSchedule")), expected, "{template}");
        }

        assert!(tolerates(None, &tainted("PreferNoSchedule")));
    }

    #[test]
    fn a_node_with_another_taint_is_no_alternative() {
        let own = node("True", &["etcd"]);
        assert!(
            is_equivalent_node(&node("True", &[]), &own)
                && is_equivalent_node(&node("True", &["etcd"]), &own)
        );
        assert!(
            !is_equivalent_node(&node("True", &["control-plane"]), &own)
                && !is_equivalent_node(&node("Unknown", &[]), &own)
        );
    }
}
