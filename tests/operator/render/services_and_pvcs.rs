//! Tests of a cluster's PVCs, Services and PodDisruptionBudget.

use quorate_kubernetes::{labels, render};
use quorate_plan::transport::Listen;
use serde_json::json;

use super::{cluster, member, named, pod};

#[test]
fn a_pvc_has_an_owner_only_with_deletion_policy_delete() {
    let pvc = render::pvc(&member("{size: 3}")).unwrap();
    let spec = serde_json::to_value(pvc.spec.unwrap()).unwrap();
    assert_eq!(
        spec,
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}})
    );
    assert_eq!((pvc.metadata.name.as_deref(), pvc.metadata.owner_references), (Some("demo-x4k2p"), None));
    assert_eq!(
        pvc.metadata.annotations.unwrap(),
        [("quorate.dev/serial".into(), "3".into()), ("quorate.dev/version".into(), "3.6.18".into())].into()
    );
    let labels = pvc.metadata.labels.unwrap();
    assert_eq!(labels[labels::MEMBER], "demo-x4k2p");
    assert!(!labels.contains_key(labels::APP_INSTANCE), "Argo CD would delete it: {labels:?}");

    let chosen = "{size: 3, deletionPolicy: Delete, storage: {volumeClaimTemplate: {spec: {storageClassName: fast, \
                  accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}}}}}}";
    let pvc = render::pvc(&member(chosen)).unwrap();
    let spec = serde_json::to_value(pvc.spec.unwrap()).unwrap();
    assert_eq!(
        spec,
        json!({"accessModes": ["ReadWriteOncePod"], "storageClassName": "fast", "resources": {"requests": {"storage": "1Gi"}}})
    );
    let owner = &pvc.metadata.owner_references.unwrap()[0];
    assert_eq!(
        (&*owner.kind, &*owner.name, &*owner.uid),
        ("EtcdCluster", "demo", "6d1c0f2e-0000-4000-8000-000000000001")
    );

    let memory = "{size: 3, storage: {emptyDir: {medium: Memory, sizeLimit: 1Gi}}}";
    assert_eq!(render::pvc(&member(memory)), None);
    assert_eq!(
        named(&pod(memory)["spec"]["volumes"], "data")["emptyDir"],
        json!({"medium": "Memory", "sizeLimit": "1Gi"})
    );
    assert_eq!(
        named(&pod("{size: 3, storage: {emptyDir: {}}}")["spec"]["volumes"], "data")["emptyDir"],
        json!({})
    );
}

#[test]
fn services_and_budget_select_the_members() {
    let demo = cluster("{size: 3}");
    let peers = serde_json::to_value(render::peer_service(&demo)).unwrap();
    assert_eq!(
        (&peers["metadata"]["name"], &peers["spec"]["clusterIP"]),
        (&json!("demo-peers"), &json!("None"))
    );
    assert_eq!(peers["spec"]["publishNotReadyAddresses"], true);
    let clients = serde_json::to_value(render::client_service(&demo, &[]).unwrap()).unwrap();
    assert_eq!(clients["metadata"]["name"], "demo");
    for service in [&peers, &clients] {
        assert_eq!(service["spec"]["selector"], json!({"quorate.dev/cluster": "demo"}));
        assert_eq!(named(&service["spec"]["ports"], "client")["port"], 2379);
        assert_eq!(service["metadata"]["ownerReferences"][0]["kind"], "EtcdCluster");
    }
    for (size, voters, least) in [(3, 0, 2), (3, 3, 2), (3, 5, 3), (5, 3, 3), (9, 9, 5), (5, 4, 3), (3, 4, 3)]
    {
        let mut formed = cluster(&format!("{{size: {size}}}"));
        formed.metadata.annotations = Some([(labels::FORMED.to_owned(), "1/1".to_owned())].into());
        let budget = render::budget(&formed, voters);
        let spec = serde_json::to_value(budget.spec.unwrap()).unwrap();
        let expected =
            json!({"minAvailable": least, "selector": {"matchLabels": {"quorate.dev/cluster": "demo"}}});
        assert_eq!(spec, expected, "size {size}, {voters} voters");
    }
}

#[test]
fn members_without_data_do_not_block_a_drain() {
    let policy = |cluster| render::budget(&cluster, 3).spec.unwrap().unhealthy_pod_eviction_policy;
    assert_eq!(
        policy(cluster("{size: 3}")).as_deref(),
        Some("AlwaysAllow"),
        "the cluster has not formed yet"
    );
    assert_eq!(policy(cluster("{size: 3, bootstrap: {adopt: true}}")), None, "adopted volumes hold data");
    let mut formed = cluster("{size: 3}");
    formed.status = Some(serde_json::from_value(json!({ "clusterId": "1a" })).unwrap());
    assert_eq!(policy(formed), None);
}

#[test]
fn the_client_service_targets_a_port_that_every_member_listens_on() {
    use Listen::{Both, Plain, Tls};
    let demo = cluster("{size: 3}");
    for (listens, usual, second) in [
        (&[][..], "client", false),
        (&[Plain, Plain, Plain], "client", false),
        (&[Plain, Both, Plain], "client", false),
        (&[Both, Both, Both], "client", true),
        (&[Tls, Both, Both], "client-tls", true),
        (&[Tls, Tls, Tls], "client-tls", true),
    ] {
        let service = serde_json::to_value(render::client_service(&demo, listens).unwrap()).unwrap();
        let ports = service["spec"]["ports"].as_array().unwrap();
        assert_eq!(
            (&ports[0]["port"], &ports[0]["targetPort"]),
            (&json!(2379), &json!(usual)),
            "{listens:?}"
        );
        assert_eq!(ports.len() == 2, second, "{listens:?}");
        if second {
            assert_eq!(
                (&ports[1]["port"], &ports[1]["targetPort"]),
                (&json!(2384), &json!("client-tls")),
                "{listens:?}"
            );
        }
    }
}

#[test]
fn the_client_service_accepts_a_template() {
    let spec = "{size: 3, services: {client: {metadata: {annotations: {lb: internal}, labels: {quorate.dev/cluster: x}}, spec: {\
                type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8], selector: {a: b}, \
                ports: [{port: 2379, nodePort: 32379, name: x}, {port: 2381, name: metrics}]}}}}";
    let balanced = cluster(spec);
    let service = serde_json::to_value(render::client_service(&balanced, &[]).unwrap()).unwrap();
    assert_eq!(
        (&service["spec"]["type"], &service["metadata"]["annotations"]["lb"]),
        (&json!("LoadBalancer"), &json!("internal"))
    );
    assert_eq!(service["spec"]["selector"], json!({"quorate.dev/cluster": "demo"}));
    let client =
        json!({"name": "client", "port": 2379, "nodePort": 32379, "protocol": "TCP", "targetPort": "client"});
    assert_eq!(named(&service["spec"]["ports"], "client"), &client);
    assert_eq!(named(&service["spec"]["ports"], "metrics")["port"], 2381);
    let ignored = render::not_applied(&balanced.spec);
    let field_paths = [
        "client.metadata.labels.quorate.dev/cluster is",
        "client.spec.selector is",
        "client.spec.ports[x].name is",
    ];
    assert_eq!(ignored.len(), field_paths.len(), "{ignored:?}");
    assert!(
        ignored
            .iter()
            .zip(field_paths)
            .all(|(message, location)| message.contains(location)),
        "{ignored:?}"
    );
    let away =
        cluster("{size: 3, services: {client: {spec: {type: ExternalName, externalName: x, typ: y}}}}");
    let error = render::client_service(&away, &[]).unwrap_err().to_string();
    assert_eq!(
        error,
        "invalid spec.services.client for Service demo: unknown field spec.typ; fix it in the EtcdCluster"
    );
}
