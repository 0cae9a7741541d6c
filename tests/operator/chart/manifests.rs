//! Tests of the manifests and Kustomize overlays in `deploy/`.

use quorate_api as api;
use quorate_test::{
    kubectl, tag,
    tree::{Objects, objects, only, output_text, path, read, run},
};
use serde_json::{Value, json};

#[test]
fn the_crds_match_the_types_and_have_their_own_file() {
    let all = objects(&read("deploy/crds.yaml"));
    assert!(all.keys().all(|(kind, ..)| kind == "CustomResourceDefinition"));
    for crd in api::crds::all_crds().unwrap() {
        let name = crd.metadata.name.clone().unwrap();
        let key = ("CustomResourceDefinition".to_owned(), String::new(), name);
        // Round-trip through JSON text, because serialization omits empty fields.
        let expected: Value = serde_json::from_str(&serde_json::to_string(&crd).unwrap()).unwrap();
        assert!(all[&key] == expected, "{} is out of date: run make crds, then make deploy", key.2);
    }
    let all = objects(&read("deploy/quorate.yaml"));
    let mut kinds: Vec<_> = all.keys().map(|(kind, ..)| kind.as_str()).collect();
    kinds.dedup();
    let expected = [
        "ClusterRole",
        "ClusterRoleBinding",
        "Deployment",
        "Namespace",
        "PodDisruptionBudget",
        "Role",
        "RoleBinding",
        "Service",
        "ServiceAccount",
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionPolicyBinding",
    ];
    assert_eq!(kinds, expected);
}

/// Returns the objects that an overlay renders.
fn overlay(name: &str) -> Objects {
    let dir = path(&format!("deploy/overlays/{name}"));
    objects(&output_text(&run(&kubectl::kubectl_path(), &["kustomize", dir.to_str().unwrap()])).unwrap())
}

#[tag(kubectl)]
#[test]
fn the_default_overlay_contains_the_operator_but_no_crds() {
    let rendered = overlay("default");
    let manifest = objects(&read("deploy/quorate.yaml"));
    assert_eq!(rendered.keys().collect::<Vec<_>>(), manifest.keys().collect::<Vec<_>>());
    for (key, object) in &manifest {
        assert!(rendered[key] == *object, "{key:?} differs:\n{}\n{object}", rendered[key]);
    }
}

#[tag(kubectl)]
#[test]
fn the_namespaced_overlay_binds_permissions_in_one_namespace() {
    let rendered = overlay("namespaced");
    let bindings: Vec<_> = rendered.keys().filter(|(kind, ..)| kind.ends_with("RoleBinding")).collect();
    let expected = [
        ("ClusterRoleBinding", "", "quorate-reads"),
        ("RoleBinding", "default", "quorate"),
        ("RoleBinding", "quorate-system", "quorate"),
        ("RoleBinding", "quorate-system", "quorate-lease"),
    ];
    let bindings: Vec<_> = bindings
        .iter()
        .map(|(kind, space, name)| (kind.as_str(), space.as_str(), name.as_str()))
        .collect();
    assert_eq!(bindings, expected);
    let container = &only(&rendered, "Deployment")["spec"]["template"]["spec"]["containers"][0];
    let names = container["env"]
        .as_array()
        .unwrap()
        .iter()
        .find(|variable| variable["name"] == "QUORATE_NAMESPACES");
    assert_eq!(names.unwrap()["value"], "default");
    let role = ("Role".to_owned(), "quorate-system".to_owned(), "quorate".to_owned());
    let own = rendered[&role]["rules"].as_array().unwrap();
    assert_eq!(
        own[1],
        json!({"apiGroups": ["events.k8s.io"], "resources": ["events"], "verbs": ["create", "patch"]})
    );
}

#[tag(kubectl)]
#[test]
fn the_high_availability_overlay_keeps_replicas_apart() {
    let rendered = overlay("high-availability");
    let spec = &only(&rendered, "Deployment")["spec"];
    assert_eq!(spec["replicas"], 3);
    let pod = &spec["template"]["spec"];
    let priority = only(&rendered, "PriorityClass");
    assert_eq!(priority["metadata"]["name"], pod["priorityClassName"]);
    assert!(priority["value"].as_i64() <= Some(1_000_000_000), "higher values are reserved by Kubernetes");
    let required = &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
    // A selector that matches no Pod would not spread the replicas.
    for selector in [required, &pod["topologySpreadConstraints"][0]] {
        assert_eq!(selector["labelSelector"]["matchLabels"], spec["selector"]["matchLabels"]);
    }
    assert_eq!(only(&rendered, "PodDisruptionBudget")["spec"]["minAvailable"], 1);
}
