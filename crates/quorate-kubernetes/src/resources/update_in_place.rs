//! Applies changes of `spec.podTemplate` to running Pods where this is possible without a restart.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{EtcdCluster, EtcdMember};
use serde_json::{Map, Value, json};
use tracing::info;

use crate::{
    api_server::{cluster::ClusterObjects, patch},
    cache::{
        cached::{MemberView, PodView},
        partial_types::Pod,
    },
    error::KubernetesError,
    labels,
    render::{self, InPlaceFields, RenderContext},
};

/// Updates running Pods in place, and remembers rejected updates by member name. A restarted operator tries
/// each rejected update once more.
#[derive(Debug, Default)]
pub struct InPlaceUpdates(Mutex<BTreeMap<String, Refusal>>);

/// An update that cannot be applied to a running Pod.
#[derive(Debug)]
struct Refusal {
    /// The UID of the Pod.
    pod: String,
    /// The fields of the rejected update.
    desired: InPlaceFields,
    /// The API server's error, or why the update would have no effect.
    reason: String,
}

impl InPlaceUpdates {
    /// Updates the Pods of members whose template differs from the spec only in fields that can change in
    /// place.
    ///
    /// An EtcdMember gets the new template only after its Pod has accepted the update. A template from which
    /// no Pod can be created is thus left to a rolling update, where it affects only one member. The
    /// exception is a member whose Pod cannot be created from its current template (`has_no_pod`), which is
    /// updated at once.
    pub(crate) async fn apply(
        &self,
        objects: &ClusterObjects,
        cluster: &EtcdCluster,
        context: &RenderContext,
        has_no_pod: impl Fn(&MemberView) -> bool,
    ) -> Result<(), KubernetesError> {
        let template = cluster.spec.pod_template.as_ref();
        if template.is_some_and(|template| render::check(template).is_err()) {
            // The SpecApplied condition reports the invalid template.
            return Ok(());
        }
        let desired = InPlaceFields::of(template);
        for member in objects.members().iter().filter(|member| !member.object.spec.discarded) {
            let source = member.object.spec.pod_template.as_ref();
            let in_place = source == template || render::differ_in_place(source, template);
            let is_owned = |pod: &Arc<PodView>| {
                !pod.identity.deleting && pod.owner.as_ref() == Some(&member.identity.uid)
            };
            let Some(pod) = objects.pod(&member.identity.name).filter(is_owned) else {
                if in_place && has_no_pod(member) {
                    update_member_template(objects, member, template).await?;
                }
                continue;
            };
            if !in_place
                || resize_needs_new_pod(member, &pod, cluster)
                || self.refusal(member, &pod, &desired).is_some()
            {
                continue;
            }
            let current = InPlaceFields::read(pod.in_place.as_deref());
            if current != desired {
                let refused = match desired.read_once(&current) {
                    Some(key) => Some(format!("{key} takes effect only when a Pod is created")),
                    None => {
                        match change_pod(objects, cluster, context, member, &pod, &desired, &current).await {
                            Err(KubernetesError::Call(error)) if error.refused() => Some(error.to_string()),
                            result => {
                                result?;
                                None
                            }
                        }
                    }
                };
                if let Some(reason) = refused {
                    let refusal = Refusal { pod: pod.identity.uid.clone(), desired: desired.clone(), reason };
                    self.0.lock().insert(member.identity.name.clone(), refusal);
                    continue;
                }
            }
            update_member_template(objects, member, template).await?;
        }
        Ok(())
    }

    /// Returns why a member's Pod must be recreated for a change that is normally applied in place.
    pub(crate) fn unchangeable(
        &self,
        objects: &ClusterObjects,
        member: &MemberView,
        pod: &PodView,
        cluster: &EtcdCluster,
    ) -> Option<String> {
        // The container may also have been killed between the resize and the kubelet's reaction to it.
        let missed_resize = objects.pod_resources(pod).resized
            && is_down_with_volume(member, pod)
            && pod.container.oom_killed().is_some();
        if missed_resize || resize_needs_new_pod(member, pod, cluster) {
            return Some(
                "podTemplate: the CPU and memory of a container that is down change only in a new Pod".into(),
            );
        }
        let infeasible = pod
            .unresized
            .as_ref()
            .filter(|(reason, _)| reason == "Infeasible")
            .map(|(_, reason)| reason.clone());
        let desired = InPlaceFields::of(cluster.spec.pod_template.as_ref());
        let reason = self.refusal(member, pod, &desired).or(infeasible)?;
        Some(format!("podTemplate cannot be applied to the running Pod: {reason}"))
    }

    fn refusal(&self, member: &MemberView, pod: &PodView, desired: &InPlaceFields) -> Option<String> {
        let all = self.0.lock();
        let known = all.get(&member.identity.name)?;
        (known.pod == pod.identity.uid && known.desired == *desired).then(|| known.reason.clone())
    }
}

/// Returns whether the spec has other CPU or memory settings than the operator has given the Pod.
pub(crate) fn needs_resize(pod: &PodView, cluster: &EtcdCluster) -> bool {
    let current = InPlaceFields::read(pod.in_place.as_deref());
    !InPlaceFields::of(cluster.spec.pod_template.as_ref()).resized(&current).is_empty()
}

/// Kubernetes accepts the resize of a container that is down, but does not raise the limit of the Pod's cgroup
/// (kubernetes/kubernetes#138760).
fn resize_needs_new_pod(member: &MemberView, pod: &PodView, cluster: &EtcdCluster) -> bool {
    is_down_with_volume(member, pod) && needs_resize(pod, cluster)
}

/// Returns whether the etcd container is not running, and its data would survive in a new Pod.
fn is_down_with_volume(member: &MemberView, pod: &PodView) -> bool {
    let storage = member.object.spec.storage.as_ref();
    pod.container.running.is_none()
        && !pod.identity.deleting
        && storage.is_none_or(|storage| storage.empty_dir.is_none())
}

async fn update_member_template(
    objects: &ClusterObjects,
    member: &MemberView,
    template: Option<&Value>,
) -> Result<(), KubernetesError> {
    let source = member.object.spec.pod_template.as_ref();
    if source == template {
        return Ok(());
    }
    let change = patch::replacing(&json!(source), json!(template));
    let change = json!({ "spec": { "podTemplate": change } });
    Ok(objects.writer.change::<EtcdMember>(&member.identity, change).await?)
}

async fn change_pod(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    context: &RenderContext,
    member: &MemberView,
    pod: &PodView,
    desired: &InPlaceFields,
    current: &InPlaceFields,
) -> Result<(), KubernetesError> {
    let mut object = member.object.clone();
    object.spec.pod_template.clone_from(&cluster.spec.pod_template);
    let rendered = render::pod(&object, true, context)?;
    let resized = desired.resized(current);
    if !resized.is_empty() {
        objects.writer.resize_pod(&pod.identity, resources(&rendered, &resized, current)).await?;
    }
    objects.writer.change::<Pod>(&pod.identity, metadata_patch(&rendered, desired, current)).await?;
    info!(member = member.identity.name, "applied spec.podTemplate to the running Pod");
    Ok(())
}

/// Returns the resize patch that gives the named containers the CPU and memory of the rendered Pod.
///
/// Values that the template no longer sets are null, because the patch would otherwise keep them. Kubernetes
/// refuses to remove a limit from a running Pod, in which case the Pod is recreated.
fn resources(rendered: &v1::Pod, names: &[String], current: &InPlaceFields) -> Vec<Value> {
    let containers = rendered.spec.iter().flat_map(|spec| &spec.containers);
    let changed = containers.filter(|container| names.contains(&container.name));
    let resources = |container: &v1::Container| {
        let v1::ResourceRequirements { limits, requests, .. } =
            container.resources.clone().unwrap_or_default();
        let desired =
            json!({ "limits": limits.unwrap_or_default(), "requests": requests.unwrap_or_default() });
        patch::replacing(&current.resources(&container.name), desired)
    };
    changed.map(|container| json!({ "name": container.name, "resources": resources(container) })).collect()
}

/// Returns the patch that sets the labels and annotations of the rendered Pod, and removes those that the
/// template no longer has.
fn metadata_patch(rendered: &v1::Pod, desired: &InPlaceFields, current: &InPlaceFields) -> Value {
    let (labels, annotations) = desired.without(current);
    let gone = |names: Vec<String>| names.into_iter().map(|name| (name, Value::Null));
    let is_kept = |entries: &std::collections::BTreeMap<String, String>| {
        entries.iter().map(|(name, value)| (name.clone(), json!(value))).collect::<Vec<_>>()
    };
    let labels: Map<_, _> = gone(labels).chain(is_kept(rendered.labels())).collect();
    let mut annotations: Map<_, _> = gone(annotations).chain(is_kept(rendered.annotations())).collect();
    // The fingerprint records what the Pod was created from, so it must not change.
    annotations.remove(labels::FINGERPRINT);
    annotations.insert(labels::CHANGED_IN_PLACE.to_owned(), json!(desired.written()));
    if !desired.resized(current).is_empty() {
        annotations.insert(labels::RESIZED.to_owned(), json!("true"));
    }
    json!({ "metadata": { "labels": labels, "annotations": annotations } })
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn the_patch_sets_new_values_and_removes_old_ones() {
        let template = |text: &str| yaml::from_str::<Value>(text).unwrap();
        let current = InPlaceFields::of(Some(&template(
            "{metadata: {labels: {old: x, kept: x}, annotations: {old: x}}}",
        )));
        let desired =
            InPlaceFields::of(Some(&template("{metadata: {labels: {kept: y}, annotations: {new: y}}}")));
        let rendered: v1::Pod = serde_json::from_value(json!({
            "metadata": {
                "labels": { "quorate.dev/cluster": "demo", "kept": "y" },
                "annotations": { labels::FINGERPRINT: "1", "new": "y", labels::CHANGED_IN_PLACE: "stale" },
            },
            "spec": { "containers": [
                { "name": "etcd", "resources": { "limits": { "memory": "1Gi" } } }, { "name": "other" },
            ] },
        }))
        .unwrap();
        let change = metadata_patch(&rendered, &desired, &current);
        assert_eq!(
            change["metadata"]["labels"],
            json!({ "old": null, "kept": "y", "quorate.dev/cluster": "demo" })
        );
        let annotations = change["metadata"]["annotations"].as_object().unwrap();
        assert_eq!((&annotations["old"], &annotations["new"]), (&Value::Null, &json!("y")));
        assert_eq!(annotations[labels::CHANGED_IN_PLACE], json!(desired.written()));
        assert!(!annotations.contains_key(labels::FINGERPRINT));
        let previous = "{spec: {containers: [{name: etcd, resources: {limits: {memory: 2Gi, cpu: 1}, requests: {cpu: 1}}}]}}";
        let changed =
            resources(&rendered, &["etcd".to_owned()], &InPlaceFields::of(Some(&template(previous))));
        let desired = json!({ "limits": { "memory": "1Gi", "cpu": null }, "requests": { "cpu": null } });
        assert_eq!(changed, [json!({ "name": "etcd", "resources": desired })], "removed values are null");
    }
}
