//! The suite `oldest` repeats tests of `make e2e`, and counts as passed only on the oldest supported Kubernetes.

use quorate_test::kubernetes::namespace::TestNamespace;

#[test]
fn the_api_server_and_the_kubelet_are_of_kubernetes_1_33() {
    let kubectl = &TestNamespace::new("quorate-oldest").kubectl;
    assert!(kubectl.must(&["get", "--raw", "/version"], "").contains("v1.33."));
    let kubelets =
        kubectl.must(&["get", "nodes", "--output=jsonpath={.items[*].status.nodeInfo.kubeletVersion}"], "");
    assert!(kubelets.split(' ').all(|version| version.starts_with("v1.33.")), "{kubelets}");
}
