//! No Pod is deleted whose successor could not start, and mutating admission causes no endless replacements.

use quorate_test::tag;

use crate::{
    admission::{Policy, REFUSAL},
    helpers::{cluster, linger, wait_for},
    members::moves::wait_until_replaced,
    storage,
};

const WITH_SETTINGS: &str = "size: 3
podTemplate:
  spec:
    volumes: [{name: settings, configMap: {name: settings}}]
    containers:
    - name: etcd
      volumeMounts: [{name: settings, mountPath: /settings}]
      env: [{name: TOKEN, valueFrom: {secretKeyRef: {name: token, key: value}}}]";

#[tag(soak)]
#[test]
fn an_update_waits_for_its_secrets_its_configmaps_admission_and_quota() {
    let namespace = cluster("quorate-prepared", "size: 3");
    let pods = namespace.pod_uids();
    let kubectl = |line: &str| namespace.kubectl.must(&Vec::from_iter(line.split(' ')), "");
    let stops = |cause| {
        wait_for(&namespace, "SpecApplied", &["RolloutStopped", cause]);
        assert_eq!(namespace.pod_uids(), pods);
    };
    // The label alone would be applied in place, and the members would store a template that yields no Pod.
    namespace.apply(
        "demo",
        "size: 3\npodTemplate: {metadata: {labels: {a: b}}, spec: {containers: [{name: ectd}]}}",
    );
    stops("image: Required value");
    let policy = Policy::refusing(&namespace, "true");
    kubectl("create quota team --hard=pods=3,requests.cpu=89m");
    namespace.apply("demo", WITH_SETTINGS);
    stops("Secret token, which spec.podTemplate refers to, is missing");
    kubectl("create secret generic token");
    stops("lacks the key value");
    kubectl(r#"patch secret token --patch={"stringData":{"value":"a"}}"#);
    stops("ConfigMap settings");
    kubectl("create configmap settings");
    stops(REFUSAL);
    policy.delete(&namespace);
    stops("exceeded quota: team");
    // The quota is still full, but each old Pod frees what the new Pod needs.
    kubectl(r#"patch quota team --patch={"spec":{"hard":{"requests.cpu":"90m"}}}"#);
    namespace.wait_applied();
    assert!(namespace.pod_uids().iter().all(|uid| !pods.contains(uid)));

    kubectl("delete configmap settings");
    namespace.delete_pod(&namespace.follower());
    wait_for(&namespace, "Degraded", &["its Pod has not started", "ConfigMap settings"]);
}

#[tag(soak)]
#[test]
fn a_member_is_not_removed_for_a_successor_whose_pod_would_be_refused() {
    let namespace = cluster("quorate-successor", "size: 3");
    let (member, policy) = (namespace.follower(), Policy::refusing(&namespace, "true"));
    namespace
        .kubectl
        .must(&["create", "quota", "team", "--hard=persistentvolumeclaims=3"], "");
    namespace
        .kubectl
        .must(&["annotate", "etcdmember", &member, "quorate.dev/replace-requested=true"], "");
    wait_for(&namespace, "Progressing", &["its successor could not start", REFUSAL]);
    assert!(namespace.pod_ready(&member));
    policy.delete(&namespace);
    wait_until_replaced(&namespace, &[member]);
}

#[tag(soak)]
#[test]
fn altered_pvcs_and_etcdmembers_are_reported_instead_of_being_replaced_forever() {
    let namespace = cluster("quorate-mutated", &storage::spec("standard", "1Gi"));
    let (member, pvcs) = (namespace.follower(), namespace.pvcs());
    let policy = Policy::mutating(&namespace, "etcdmembers", "/spec/imagePullPolicy", "'Never'");
    namespace
        .kubectl
        .must(&["annotate", "etcdmember", &member, "quorate.dev/replace-requested=true"], "");
    wait_for(&namespace, "Progressing", &["the API server alters its spec (imagePullPolicy"]);
    assert_eq!(namespace.pvcs(), pvcs);

    let pause = |paused: bool| {
        let patch = format!(r#"--patch={{"spec":{{"paused":{paused}}}}}"#);
        namespace.kubectl.must(&["patch", "etcd", "demo", "--type=merge", &patch], "")
    };
    pause(true);
    policy.delete(&namespace);
    Policy::mutating(&namespace, "persistentvolumeclaims", "/spec/accessModes", "['ReadWriteMany']");
    pause(false);
    wait_for(&namespace, "SpecApplied", &["the API server altered the PVC", "ReadWriteMany"]);
    crate::migration::adoption::until(
        "the move has finished",
        || namespace.pvcs(),
        |pvcs| !pvcs.contains(&member),
    );
    linger();
    assert_eq!(namespace.members().iter().map(|member| member.spec.serial).max(), Some(4));
}

#[tag(soak)]
#[test]
fn a_member_that_is_removed_first_gets_a_successor_without_the_rejected_edit() {
    let namespace = cluster("quorate-rejected", "size: 3");
    let member = namespace.follower();
    namespace.kubectl.must(&["create", "quota", "team", "--hard=pods=3"], "");
    namespace.apply("demo", &format!("{WITH_SETTINGS}\n      resources: {{limits: {{memory: 1Gi}}}}"));
    wait_for(&namespace, "SpecApplied", &["Secret token", "the edit (podTemplate) is rejected"]);

    namespace.quorate(&["replace", &member, "--wait"]);

    let pods = namespace.pod_uids();
    assert!(
        namespace
            .members()
            .iter()
            .all(|member| !format!("{:?}", member.spec.pod_template).contains("TOKEN"))
    );
    namespace.apply("demo", "size: 3");
    namespace.wait_applied();
    assert!(!namespace.names().contains(&member));
    assert_eq!(namespace.pod_uids(), pods);
}
