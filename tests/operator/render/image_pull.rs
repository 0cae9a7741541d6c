//! The operator's registry mirror and pull Secrets.

use jiff::Timestamp;
use quorate_api::EtcdMember;
use quorate_kubernetes::{
    labels,
    render::{self, ImagePull, StoreTask},
};
use serde_json::{Value, json};

use super::{cluster, member, render_context};

const MIRRORED: &str = "mirror.example:5000/etcd:v3.6.18";

/// Returns a member as the operator annotates it if it has a mirror and the pull Secret `registry`.
fn annotated(spec: &str) -> EtcdMember {
    let settings = ImagePull::new(Some("mirror.example:5000/etcd".into()), vec!["registry".into()]);
    let mut member = member(spec);
    member.metadata.annotations = Some([(labels::IMAGE_PULL.into(), settings.annotation().unwrap())].into());
    member
}

fn pod_of(member: &EtcdMember) -> Value {
    json!(render::pod(member, true, &render_context()).unwrap())
}

#[test]
fn only_images_of_the_default_repository_are_mirrored() {
    for (spec, expected) in [
        ("{size: 3}", MIRRORED),
        ("{size: 3, version: 3.7.5}", "mirror.example:5000/etcd:v3.7.5"),
        ("{size: 3, image: 'quay.io/coreos/etcd@sha256:01'}", "mirror.example:5000/etcd@sha256:01"),
        ("{size: 3, image: 'quay.io/coreos/etcd-fips:v1'}", "quay.io/coreos/etcd-fips:v1"),
        ("{size: 3, image: 'own.example/etcd:v1'}", "own.example/etcd:v1"),
    ] {
        let pod = pod_of(&annotated(spec));
        assert_eq!(pod["spec"]["containers"][0]["image"], expected, "{spec}");
        assert_eq!(pod["spec"]["initContainers"][0]["image"], "quorate:dev", "{spec}");
        assert_eq!(pod["spec"]["imagePullSecrets"], json!([{"name": "registry"}]), "{spec}");
    }
}

#[test]
fn a_template_adds_or_removes_pull_secrets() {
    for (secrets, expected) in [
        ("[{name: own}, {name: registry}]", json!([{"name": "registry"}, {"name": "own"}])),
        ("{$patch: delete}", Value::Null),
    ] {
        let member =
            annotated(&format!("{{size: 3, podTemplate: {{spec: {{imagePullSecrets: {secrets}}}}}}}"));
        assert_eq!(pod_of(&member)["spec"]["imagePullSecrets"], expected, "{secrets}");
    }
}

#[test]
fn the_settings_make_no_member_outdated() {
    let (before, after) = (member("{size: 3}"), annotated("{size: 3}"));
    assert_eq!(render::pod_fingerprint(&before), render::pod_fingerprint(&after));
    assert_eq!(render::difference(&after, &cluster("{size: 3}")), None);
}

#[test]
fn without_valid_settings_a_pod_is_unchanged() {
    assert_eq!(ImagePull::default().annotation(), None);
    let mut edited = member("{size: 3}");
    edited
        .metadata
        .annotations
        .get_or_insert_default()
        .insert(labels::IMAGE_PULL.into(), "{".into());
    assert_eq!(pod_of(&edited), pod_of(&member("{size: 3}")));
}

#[test]
fn backup_pods_pull_their_images_as_members_do() {
    let cluster = cluster("{size: 3, backup: {store: {claimName: a}, schedule: '@daily'}}");
    let (policy, around) = (cluster.spec.backup.as_ref().unwrap(), render_context());
    let backup = render::scheduled_backup(&cluster, policy, Timestamp::UNIX_EPOCH);
    let members = [&annotated("{size: 3, podTemplate: {spec: {imagePullSecrets: [{name: own}]}}}")];
    for pod in [
        render::backup_pod(&backup, &members, &around),
        render::recorder(&cluster, policy, &members, &around),
        render::store_pod(StoreTask::List { of: None }, &policy.store, None, &members, &around),
    ] {
        let pod = json!(pod.unwrap().unwrap());
        assert_eq!(pod["spec"]["containers"][0]["image"], MIRRORED);
        assert_eq!(pod["spec"]["imagePullSecrets"], json!([{"name": "registry"}, {"name": "own"}]));
    }
}
