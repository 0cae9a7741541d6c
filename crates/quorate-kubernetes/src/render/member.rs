//! Renders EtcdMembers. Each holds a copy of the cluster settings from which its Pod and PVC are created.

use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember, EtcdMemberSpec};
use quorate_plan::{Admission, ClusterState, EtcdVersion, MemberName, MemberTemplate, PodSettings};
use serde_json::Value;

use super::{in_place::fixed_part, meta, pull::REPOSITORY, requests::ResourceDefaults, restore::first_data};
use crate::labels;

/// The maximum number of differing Pod template paths that a message lists.
const MAX_PATHS: usize = 3;

/// Returns `spec.image`, or the default etcd image for `version`.
pub fn image(cluster: &EtcdCluster, version: EtcdVersion) -> String {
    cluster.spec.image.clone().unwrap_or_else(|| default_image(version))
}

fn default_image(version: EtcdVersion) -> String {
    format!("{REPOSITORY}:v{version}")
}

/// Returns the Pod settings that the spec asks for. Only the planner decides whether a member gets them.
pub(crate) fn desired_pod(cluster: &EtcdCluster, version: EtcdVersion) -> PodSettings {
    let spec = &cluster.spec;
    PodSettings {
        image: spec.image.clone().filter(|image| *image != default_image(version)),
        image_pull_policy: spec.image_pull_policy.clone(),
        template: spec.pod_template.as_ref().map(Value::to_string),
    }
}

/// Returns the Pod settings that a member was built from.
pub(crate) fn member_pod(spec: &EtcdMemberSpec) -> PodSettings {
    let has_custom_image = spec.image != default_image(spec.version);
    PodSettings {
        image: has_custom_image.then(|| spec.image.clone()),
        image_pull_policy: spec.image_pull_policy.clone(),
        template: spec.pod_template.as_ref().map(Value::to_string),
    }
}

/// Text that is not JSON stays a string, from which no Pod is rendered.
fn pod_template(pod: &PodSettings) -> Option<Value> {
    let text = pod.template.as_deref()?;
    Some(serde_json::from_str(text).unwrap_or_else(|_| text.into()))
}

/// Renders a new EtcdMember with the spec's Pod settings.
pub fn member_spec(
    cluster: &EtcdCluster,
    name: &MemberName,
    serial: u64,
    member_template: &MemberTemplate,
    admission: Option<Admission>,
) -> EtcdMember {
    let pod = desired_pod(cluster, member_template.version);
    new_member(cluster, name, serial, member_template, &pod, admission)
}

/// Renders a new EtcdMember, with the default resources of a new cluster.
pub(crate) fn new_member(
    cluster: &EtcdCluster,
    name: &MemberName,
    serial: u64,
    member_template: &MemberTemplate,
    pod: &PodSettings,
    admission: Option<Admission>,
) -> EtcdMember {
    // Only an initial member restores from a backup. Later members get the data from their peers.
    let is_initial_member = admission.as_ref().is_some_and(|admission| admission.state == ClusterState::New);
    let restores = if is_initial_member { first_data(cluster) } else { None };
    let seen_revision = match &cluster.status {
        Some(status) if restores.is_some() => status.revision,
        _ => None,
    };

    let spec = EtcdMemberSpec {
        cluster: cluster.name_any(),
        cluster_uid: meta::uid(cluster),
        serial: i64::try_from(serial).unwrap_or(i64::MAX),
        version: member_template.version,
        image: pod.image.clone().unwrap_or_else(|| default_image(member_template.version)),
        image_pull_policy: pod.image_pull_policy.clone(),
        options: member_template.options.clone(),
        transport: member_template.transport.clone(),
        storage: cluster.spec.storage.clone(),
        deletion_policy: cluster.spec.deletion_policy.clone(),
        pod_template: pod_template(pod),
        seen_revision,
        restores,
        admission,
        admitted: None,
        draining: None,
        returned: None,
        discarded: false,
    };

    let mut metadata = meta::for_cluster(name.0.clone(), cluster);
    metadata.owner_references = Some(vec![meta::blocking_owner(cluster)]);
    if is_initial_member && let Some(request) = cluster.annotations().get(labels::REPLACE_DATA) {
        metadata
            .annotations
            .get_or_insert_default()
            .insert(labels::REPLACE_DATA.to_owned(), request.clone());
    }

    let mut member = EtcdMember { metadata, spec, status: None };
    ResourceDefaults::Current.mark(&mut member);
    member
}

/// Returns whether a member forms a new etcd cluster, instead of joining one or adopting a volume.
pub(crate) fn is_initial_member(member: &EtcdMember) -> bool {
    member
        .spec
        .admission
        .as_ref()
        .is_some_and(|admission| admission.state == ClusterState::New)
}

/// Describes how a member's image and Pod template differ from the spec, or returns `None` if they match.
///
/// The planner compares the version and the etcd options. Storage is fixed for the life of a member, and
/// fields that can be changed in place do not count as differences.
pub fn difference(member: &EtcdMember, cluster: &EtcdCluster) -> Option<String> {
    pod_difference(&member.spec, &desired_pod(cluster, member.spec.version))
}

/// Like [`difference`], for any Pod settings.
pub(crate) fn pod_difference(old: &EtcdMemberSpec, new: &PodSettings) -> Option<String> {
    let mut differences = Vec::new();
    let desired = new.image.clone().unwrap_or_else(|| default_image(old.version));
    if old.image != desired {
        differences.push(format!("image: {} → {desired}", old.image));
    }
    if old.image_pull_policy != new.image_pull_policy {
        let display = |policy: &Option<String>| policy.clone().unwrap_or_else(|| "Kubernetes default".into());
        differences.push(format!(
            "imagePullPolicy: {} → {}",
            display(&old.image_pull_policy),
            display(&new.image_pull_policy)
        ));
    }

    let mut paths = Vec::new();
    let old_template = fixed_part(old.pod_template.as_ref());
    let new_template = fixed_part(pod_template(new).as_ref());
    compare("podTemplate", &old_template, &new_template, &mut paths);

    let has_more = paths.len() > MAX_PATHS;
    differences.extend(paths.into_iter().take(MAX_PATHS));
    if has_more {
        differences.push("and other podTemplate fields".into());
    }

    if differences.is_empty() {
        None
    } else {
        Some(differences.join(", "))
    }
}

/// Collects the paths at which two values differ, and includes the values if both are short.
fn compare(path: &str, old: &Value, new: &Value, differences: &mut Vec<String>) {
    if old == new {
        return;
    }

    match (old, new) {
        (Value::Object(before), Value::Object(after)) => {
            let names = before.keys().chain(after.keys().filter(|name| !before.contains_key(*name)));
            for name in names {
                let field =
                    |object: &serde_json::Map<String, Value>| object.get(name).cloned().unwrap_or_default();
                compare(&format!("{path}.{name}"), &field(before), &field(after), differences);
            }
        }
        (Value::Array(before), Value::Array(after)) if before.len() == after.len() => {
            for (index, (before, after)) in before.iter().zip(after).enumerate() {
                compare(&format!("{path}[{index}]"), before, after, differences);
            }
        }
        _ => differences.push(match (short_text(old), short_text(new)) {
            (Some(old), Some(new)) => format!("{path}: {old} → {new}"),
            _ => path.to_owned(),
        }),
    }
}

fn short_text(value: &Value) -> Option<String> {
    match value {
        Value::Null => Some("unset".into()),
        Value::String(text) if text.len() <= 60 => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}
