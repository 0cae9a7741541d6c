//! `deploy/`: the manifest, and the overlays over the same objects.

use quorate::api;
use serde_json::{Value, json};

use crate::common::{
    kubectl,
    tree::{Objects, objects, only, path, read, run, said},
};

#[test]
fn the_definitions_are_those_of_the_types_in_a_file_of_their_own() {
    let all = objects(&read("deploy/crds.yaml"));
    assert!(all.keys().all(|(kind, ..)| kind == "CustomResourceDefinition"));
    for definition in api::crds::definitions().unwrap() {
        let name = definition.metadata.name.clone().unwrap();
        let key = ("CustomResourceDefinition".to_owned(), String::new(), name);
        // Through text, since the definitions leave out what is empty.
        let wanted: Value = serde_json::from_str(&serde_json::to_string(&definition).unwrap()).unwrap();
        assert!(all[&key] == wanted, "{} is out of date: run make crds, then make deploy", key.2);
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
    ];
    assert_eq!(kinds, expected);
}

/// What an overlay makes.
fn overlay(name: &str) -> Objects {
    let folder = path(&format!("deploy/overlays/{name}"));
    objects(&said(&run(&kubectl::program(), &["kustomize", folder.to_str().unwrap()])).unwrap())
}

#[test]
fn the_default_overlay_makes_the_operator_and_takes_no_definition_along_when_it_is_deleted() {
    let made = overlay("default");
    let manifest = objects(&read("deploy/quorate.yaml"));
    assert_eq!(made.keys().collect::<Vec<_>>(), manifest.keys().collect::<Vec<_>>());
    for (key, object) in &manifest {
        assert!(made[key] == *object, "{key:?} differs:\n{}\n{object}", made[key]);
    }
}

#[test]
fn the_namespaced_overlay_binds_the_rights_in_one_namespace() {
    let made = overlay("namespaced");
    let bindings: Vec<_> = made.keys().filter(|(kind, ..)| kind.ends_with("Binding")).collect();
    let wanted = [
        ("ClusterRoleBinding", "", "quorate-reads"),
        ("RoleBinding", "default", "quorate"),
        ("RoleBinding", "quorate-system", "quorate"),
    ];
    let bindings: Vec<_> =
        bindings.iter().map(|(kind, space, name)| (kind.as_str(), space.as_str(), name.as_str())).collect();
    assert_eq!(bindings, wanted);
    let container = &only(&made, "Deployment")["spec"]["template"]["spec"]["containers"][0];
    let names = container["env"].as_array().unwrap().iter().find(|one| one["name"] == "QUORATE_NAMESPACES");
    assert_eq!(names.unwrap()["value"], "default");
    let own = only(&made, "Role")["rules"].as_array().unwrap();
    assert_eq!(
        own[1],
        json!({"apiGroups": ["events.k8s.io"], "resources": ["events"], "verbs": ["create", "patch"]})
    );
}

#[test]
fn the_high_availability_overlay_keeps_replicas_apart() {
    let made = overlay("high-availability");
    let spec = &only(&made, "Deployment")["spec"];
    assert_eq!(spec["replicas"], 3);
    let pod = &spec["template"]["spec"];
    let priority = only(&made, "PriorityClass");
    assert_eq!(priority["metadata"]["name"], pod["priorityClassName"]);
    assert!(priority["value"].as_i64() <= Some(1_000_000_000), "the rest is Kubernetes' own");
    let required = &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
    // A selector that fits no Pod would keep nothing apart.
    for selector in [required, &pod["topologySpreadConstraints"][0]] {
        assert_eq!(selector["labelSelector"]["matchLabels"], spec["selector"]["matchLabels"]);
    }
    assert_eq!(only(&made, "PodDisruptionBudget")["spec"]["minAvailable"], 1);
}
