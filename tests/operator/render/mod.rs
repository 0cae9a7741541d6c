//! Tests of the Kubernetes objects that the operator renders: one complete Pod, and tables of its variations.

mod backups;
mod image_pull;
mod outdated_pods;
mod requests;
mod services_and_pvcs;
mod template;
mod transport;

use k8s_openapi::api::core::v1::Pod;
use quorate_api::{EtcdCluster, EtcdMember, manifest, validate};
use quorate_kubernetes::render::{self, RenderContext};
use quorate_member::guard::protocol::Assignment;
use quorate_plan::{MemberName, PeerDomain, Scheme, Transport};
use quorate_util::yaml;
use serde_json::Value;

/// Returns an EtcdCluster as an API server would return it.
fn cluster(spec: &str) -> EtcdCluster {
    let text = format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\n\
         metadata: {{name: demo, namespace: tests, uid: 6d1c0f2e-0000-4000-8000-000000000001}}\nspec: {spec}\n"
    );
    yaml::from_str(&text).unwrap()
}

fn member(spec: &str) -> EtcdMember {
    let cluster = cluster(spec);
    let text = format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {spec}\n"
    );
    let read = manifest::read(&text).unwrap();
    let desired = validate::check(&read.name, &read.spec).unwrap();
    let name = MemberName("demo-x4k2p".into());
    let mut options = desired.options;
    options.set_server_only(desired.server_only);
    let template =
        quorate_plan::MemberTemplate { version: desired.version, options, transport: Transport::default() };
    let mut member = render::member_spec(&cluster, &name, 3, &template, None);
    member.metadata.uid = Some("6d1c0f2e-0000-4000-8000-000000000002".into());
    member
}

fn render_context() -> RenderContext {
    RenderContext {
        namespace: "tests".into(),
        cluster_domain: "cluster.local".into(),
        member_image: "quorate:dev".into(),
    }
}

fn pod(spec: &str) -> Value {
    serde_json::to_value(render::pod(&member(spec), false, &render_context()).unwrap()).unwrap()
}

fn with_template(template: &Value) -> Value {
    let mut member = member("{size: 3}");
    member.spec.pod_template = Some(template.clone());
    serde_json::to_value(render::pod(&member, false, &render_context()).unwrap()).unwrap()
}

fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    list.as_array()
        .unwrap()
        .iter()
        .find(|item| item["name"] == name)
        .unwrap_or(&Value::Null)
}

#[test]
fn the_demo_pod_matches_the_golden_file() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operator/golden/pod.yaml");
    // The version is fixed, so that a new default does not hide a change of the fingerprint.
    let demo = pod("{size: 3, version: 3.6.16}");
    // The golden file shows the release build, whose binary needs less space than a debug binary.
    let rendered = yaml::to_string(&demo).unwrap().replace("sizeLimit: 256Mi", "sizeLimit: 64Mi");
    let written = concat!(env!("CARGO_TARGET_TMPDIR"), "/pod.yaml");
    std::fs::write(written, &rendered).unwrap();
    let golden = std::fs::read_to_string(path).unwrap_or_default();
    assert!(golden == rendered, "the Pod differs from {path}; if that is intended, copy {written} there");
    // The rendered YAML must parse as a Pod.
    yaml::from_str::<Pod>(&rendered).unwrap();
}

#[test]
fn the_pod_passes_the_assignment_to_the_guard() {
    let spec = "{size: 3, version: 3.5.37, etcd: {snapshotCount: 7, extraArgs: {max-txn-ops: $(POD_IP)}, extraEnv: {A: $b}}}";
    let pod = render::pod(&member(spec), true, &render_context()).unwrap();
    let env = pod.spec.unwrap().containers[0].env.clone().unwrap();
    let names: Vec<_> = env.iter().map(|item| item.name.as_str()).collect();
    assert_eq!(names, ["QUORATE_MEMBER", "POD_IP", "QUORATE_GOMEMLIMIT_PERCENT", "A"]);
    assert_eq!(env[3].value.as_deref(), Some("$$b"));
    // Kubernetes unescapes `$$` to `$`.
    let text = env[0].value.as_ref().unwrap().replace("$$", "$");
    let assignment: Assignment = serde_json::from_str(&text).unwrap();
    let domain = render::peer_domain("demo", "tests", "cluster.local");
    assert_eq!(domain, "demo-peers.tests.svc.cluster.local");
    assert_eq!(assignment.peer_url, PeerDomain(domain.clone()).peer_url(&assignment.name, Scheme::Http));
    assert_eq!(assignment.client_url, format!("http://demo-x4k2p.{domain}:2379"));
    assert_eq!((assignment.peers, assignment.uid.as_str()), (domain, "6d1c0f2e-0000-4000-8000-000000000002"));
    assert_eq!((assignment.version.to_string(), assignment.started), ("3.5.37".into(), true));
    assert_eq!(assignment.options.extra_args["max-txn-ops"], "$(POD_IP)");
}

#[test]
fn a_template_cannot_move_a_backup_pod_to_another_namespace() {
    let template = "{metadata: {name: a, namespace: other, labels: {a: b}}, spec: {serviceAccountName: s3}}";
    let cluster = cluster(&format!(
        "{{size: 3, backup: {{store: {{claimName: a}}, schedule: x, podTemplate: {template}}}}}"
    ));
    let (policy, members) = (cluster.spec.backup.as_ref().unwrap(), [&member("{size: 3}")]);
    let backup = render::scheduled_backup(&cluster, policy, jiff::Timestamp::UNIX_EPOCH);
    for pod in [
        render::backup_pod(&backup, &members, &render_context()),
        render::recorder(&cluster, policy, &members, &render_context()),
    ] {
        let Pod { metadata, spec, .. } = pod.unwrap().unwrap();
        assert_eq!(metadata.namespace.as_deref(), Some("tests"));
        assert_ne!(metadata.name.as_deref(), Some("a"));
        assert_eq!(metadata.labels.unwrap()["a"], "b");
        assert_eq!(spec.unwrap().service_account_name.as_deref(), Some("s3"));
    }
}
