//! Node pools that come and go, as labels on the existing nodes.

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;

use super::namespace::TestNamespace;

/// Selects the nodes that have a kubelet. Other tests create and delete fake nodes at any time.
const REAL_NODES: &str = "--selector=kubernetes.io/arch";

/// A label that only one test uses. It is removed from all nodes on drop.
pub struct Pool<'a> {
    namespace: &'a TestNamespace,
    label: String,
}

impl<'a> Pool<'a> {
    /// Returns a pool that has no nodes yet.
    pub fn new(namespace: &'a TestNamespace, name: &str) -> Self {
        Self { namespace, label: format!("{}-{name}", namespace.kubectl.name()) }
    }

    pub fn add_nodes(&self) {
        let label = format!("{}=member", self.label);
        self.namespace.kubectl.must(&["label", "nodes", REAL_NODES, &label], "");
    }

    /// Applies the cluster `demo` with three members that select this pool.
    pub fn select(&self) {
        let template = format!("{{spec: {{nodeSelector: {{{}: member}}}}}}", self.label);
        self.namespace.apply("demo", &format!("size: 3\npodTemplate: {template}"));
    }

    /// Counts the Pods that select this pool, whether they have a node or not.
    pub fn pods(&self) -> usize {
        let pods = self
            .namespace
            .wait_for(self.namespace.api::<Pod>().list(&ListParams::default()));
        let selectors = pods.unwrap().into_iter().filter_map(|pod| pod.spec?.node_selector);
        selectors.filter(|selector| selector.contains_key(&self.label)).count()
    }
}

impl Drop for Pool<'_> {
    fn drop(&mut self) {
        let removal = format!("{}-", self.label);
        self.namespace.kubectl.run(&["label", "nodes", REAL_NODES, &removal], "");
    }
}
