//! Manual changes to a running cluster's objects and to its EtcdCluster.

use quorate_test::{SECONDS, tag};
use serde_json::{Value, json};

use super::{
    crash_loop::CrashLoop,
    observation::Observation,
    scenario::{Scenario, TLS},
    script::Script,
};

/// Returns the reason and message of the `SpecApplied` condition.
fn spec_applied(observed: &Observation) -> String {
    let status = observed
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.status.clone())
        .unwrap_or_default();
    status
        .condition("SpecApplied")
        .map(|condition| format!("{}: {}", condition.reason, condition.message))
        .unwrap_or_default()
}

/// Deletes a Pod, and waits until it is recreated and ready.
fn recreate_pod(scenario: &Scenario, name: &str) {
    let uid = |observed: &Observation| {
        observed.pods.iter().find(|(pod, _)| pod == name).map(|(_, uid)| uid.clone())
    };
    let before = uid(&scenario.observe());
    scenario.namespace.delete_pod(name);
    scenario.until("the Pod is recreated", SECONDS(90), |observed| {
        uid(observed).is_some_and(|now| Some(now) != before) && scenario.namespace.pod_ready(name)
    });
}

#[tag(soak, no_operator)]
#[test]
fn members_stay_managed_after_manual_changes_to_their_objects() {
    let scenario = Scenario::under_tls("quorate-people");
    let _operator = scenario.operator(Script::default());
    scenario.settled(3, SECONDS(120));
    scenario.write();
    let name = scenario.namespace.follower();

    // The API server rejects this node port, which must not affect the members.
    let port = "services: {client: {spec: {type: NodePort, ports: [{port: 2379, nodePort: 1}]}}}";
    scenario.namespace.apply("demo", &format!("{TLS}\n{port}"));
    scenario.until("the invalid Service is reported", SECONDS(30), |observed| {
        spec_applied(observed).contains("nodePort")
    });
    recreate_pod(&scenario, &name);
    scenario.namespace.apply("demo", TLS);
    scenario.settled(3, SECONDS(60));
    scenario.report("recovered from an invalid Service");

    for kind in ["pod", "pvc", "etcdmember"] {
        scenario
            .namespace
            .kubectl
            .must(&["label", kind, &name, "quorate.dev/cluster-"], "");
        let label = [r"--output=jsonpath={.metadata.labels.quorate\.dev/cluster}"];
        scenario.until("the label is restored", SECONDS(60), |_| {
            scenario
                .namespace
                .kubectl
                .run(&[&["get", kind, &name], &label[..]].concat(), "")
                .out
                == "demo"
        });
        scenario.report(&format!("restored the label of the {kind}"));
    }
    recreate_pod(&scenario, &name);
    let before = scenario.settled(3, SECONDS(60));

    scenario
        .namespace
        .kubectl
        .must(&["delete", "etcd", "demo", "--cascade=orphan"], "");
    scenario.namespace.apply("demo", TLS);
    scenario.until("VolumesLeft is reported", SECONDS(30), |observed| {
        spec_applied(observed).starts_with("VolumesLeft")
    });
    scenario.namespace.apply("demo", &format!("{TLS}\nbootstrap: {{adopt: true}}"));
    let after = scenario.settled(3, SECONDS(60));
    assert_eq!((after.pods, after.members, after.pvcs), (before.pods, before.members, before.pvcs));
    scenario.report("adopted the orphaned objects");
    scenario.assert_nothing_lost();
}

#[tag(soak, no_operator)]
#[test]
fn an_exported_manifest_restores_its_cluster_despite_interruptions() {
    let scenario = Scenario::new("quorate-exported");
    let operator = scenario.operator(Script::default());
    scenario.settled(3, SECONDS(120));
    scenario.write();
    let manifest = scenario.namespace.kubectl.must(&["get", "etcd", "demo", "--output=json"], "");
    let mut manifest: Value = serde_json::from_str(&manifest).unwrap();
    // Remove the fields that the API server rejects on creation, as a user would.
    manifest["metadata"]
        .as_object_mut()
        .unwrap()
        .retain(|field, _| !["resourceVersion", "uid"].contains(&&**field));
    manifest["spec"]["bootstrap"] = json!({ "adopt": true });
    scenario.namespace.kubectl.must(&["delete", "etcd", "demo"], "");
    scenario.until("only the PVCs are left", SECONDS(60), |observed| {
        observed.pods.is_empty() && observed.members.is_empty() && observed.pvcs.len() == 3
    });
    operator.kill();

    // Adopt the volumes with an image that does not exist, and kill the operator after each write.
    manifest["spec"]["image"] = json!("localhost:1/none:v1");
    scenario
        .namespace
        .kubectl
        .must(&["apply", "--filename", "-"], &manifest.to_string());
    let mut crash_loop = CrashLoop::new(&scenario, |_| Script::kill_at(1, true));
    crash_loop.until("the Pods exist", |observed| observed.pods.len() == 3);
    drop(crash_loop);
    let _operator = scenario.operator(Script::default());
    manifest["spec"].as_object_mut().unwrap().remove("image");
    scenario
        .namespace
        .kubectl
        .must(&["apply", "--filename", "-"], &manifest.to_string());
    scenario.settled(3, SECONDS(120));
    scenario.report("recovered with the corrected image");
    scenario.assert_nothing_lost();
}
