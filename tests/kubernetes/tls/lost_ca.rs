//! Loss and corruption of a CA that the operator manages.

use k8s_openapi::api::core::v1::Secret;
use kube::{ResourceExt, api::ObjectMeta};
use quorate_kubernetes::labels;
use quorate_test::{
    keys::assert_no_key_is_exposed,
    kubernetes::namespace::{TestNamespace, secret},
    tag,
};

use super::{
    MANAGED, eventually, restarts, secrets::without_any_secret_no_pod_is_deleted_and_the_advice_works,
};
use crate::helpers::cluster;

#[tag(gate, slow)]
#[test]
fn a_cluster_outlasts_the_loss_of_a_ca_and_of_all_secrets() {
    let namespace = cluster("quorate-tls-authority", MANAGED);

    a_lost_or_corrupt_ca_is_reported_and_not_regenerated(&namespace);
    without_any_secret_no_pod_is_deleted_and_the_advice_works(&namespace);
}

/// Deletes one CA and corrupts the other, and puts each back.
fn a_lost_or_corrupt_ca_is_reported_and_not_regenerated(namespace: &TestNamespace) {
    let before = restarts(namespace);
    let ready = |expected: &str| {
        let status = namespace.status("demo");
        status
            .condition("CertificatesReady")
            .is_some_and(|item| item.status == expected)
    };
    let mut stored = namespace.wait_for(namespace.api::<Secret>().get("demo-peer-ca")).unwrap();
    namespace.kubectl.must(&["delete", "secret", "demo-peer-ca"], "");
    eventually("the lost CA is reported", || ready("False"));
    assert!(secret(namespace, "demo-peer-ca").is_none(), "the CA must not be regenerated");
    assert!(namespace.status("demo").is("Available"));

    // The Secret comes back as `quorate backup credentials` prints it.
    let cluster_uid = stored.labels()[labels::CLUSTER_UID].clone();
    stored.metadata = ObjectMeta { name: Some("demo-peer-ca".into()), ..ObjectMeta::default() };
    stored.labels_mut().insert(labels::CLUSTER.into(), "demo".into());
    stored.labels_mut().insert(labels::CLUSTER_UID.into(), "from-backup".into());
    namespace
        .wait_for(namespace.api::<Secret>().create(&Default::default(), &stored))
        .unwrap();
    let label = format!("{}={cluster_uid}", labels::CLUSTER_UID);
    namespace
        .kubectl
        .must(&["label", "secret", "demo-peer-ca", "--overwrite", &label], "");
    eventually("the condition clears after the Secret is restored", || ready("True"));

    let stored = secret(namespace, "demo-client-ca").unwrap();
    let authority = format!("{}.crt", stored["issuer"].trim());
    let write = |text: &str| {
        let change = serde_json::json!({ "stringData": { (authority.as_str()): text } }).to_string();
        let patch = ["patch", "secret", "demo-client-ca", "--type=merge", "--patch", &change];
        namespace.kubectl.must(&patch, "");
    };
    write("garbage");
    eventually("the corrupt CA is reported", || {
        let status = namespace.status("demo");
        status.condition("CertificatesReady").is_some_and(|condition| {
            condition.status == "False" && condition.message.contains("Secret demo-client-ca")
        })
    });
    assert_eq!(
        secret(namespace, "demo-client-ca").unwrap()[&authority],
        "garbage",
        "the CA must not be regenerated"
    );
    assert!(namespace.status("demo").is("Available"));
    write(&stored[&authority]);
    eventually("the condition clears after the Secret is fixed", || ready("True"));
    assert_eq!(restarts(namespace), before, "no member may be restarted");
    assert_no_key_is_exposed(&namespace.kubectl, "quorate-system");
}
