//! Applies changes of `spec.podTemplate` to running Pods where this is possible without a restart.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::InPlace;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::{
    api_server::{cluster::ClusterObjects, patch},
    cache::{
        cached::{MemberView, PodView},
        partial_types::Pod,
    },
    error::KubernetesError,
    labels,
    render::{self, InPlaceFields, RenderContext, ResourceDefaults},
};

/// The pause after an update whose outcome is unknown. A webhook that times out must not hold up repairs.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// Updates running Pods in place.
///
/// An EtcdMember gets the new template only when its Pod runs with it. A template with which no Pod can be created or
/// scheduled is thus left to a rolling update, where it affects only one member.
#[derive(Debug, Default)]
pub struct InPlaceUpdates {
    /// The rejected updates, by member name. A restarted operator tries each once more.
    refusals: Mutex<BTreeMap<String, Refusal>>,
    last_failure: Mutex<Option<(Instant, String)>>,
}

/// An update that cannot be applied to a running Pod.
#[derive(Debug)]
struct Refusal {
    /// The UID of the Pod.
    pod: String,
    /// The fields of the rejected update.
    desired: InPlaceFields,
    /// The API server's error.
    reason: String,
}

impl InPlaceUpdates {
    /// Observes a member. `has_no_pod` is whether its Pod cannot be created from its current template.
    pub(crate) fn observe(
        &self,
        objects: &ClusterObjects,
        cluster: &EtcdCluster,
        member: &MemberView,
        has_no_pod: bool,
    ) -> InPlace {
        let recorded = member.object.annotations().get(labels::UPDATED_IN_PLACE);
        let changed = recorded.and_then(|time| time.parse().ok());
        let stored = InPlaceFields::of(member.object.spec.pod_template.as_ref());
        let pod = own_pod(objects, member);
        let current =
            pod.as_ref().map_or_else(|| stored.clone(), |pod| InPlaceFields::read(pod.in_place.as_deref()));
        let desired = InPlaceFields::of(cluster.spec.pod_template.as_ref());
        let is_possible = |pod: &Arc<PodView>| {
            !resize_needs_new_pod(member, pod, cluster) && self.refusal(member, pod, &desired).is_none()
        };
        let is_due = current != desired
            && needs_no_restart(member, cluster)
            && pod.as_ref().map_or(has_no_pod, is_possible)
            && self.failure().is_none();
        InPlace {
            due: is_due
                .then(|| render::in_place_change(ResourceDefaults::of([&member.object]), &current, &desired)),
            changed: if current == desired && current != stored { Some(Timestamp::now()) } else { changed },
        }
    }

    /// Updates a member's Pod, or its template if it has no Pod. If the Pod cannot be updated, the member is
    /// [recreated](Self::unchangeable) instead.
    pub(crate) async fn apply(
        &self,
        objects: &ClusterObjects,
        cluster: &EtcdCluster,
        context: &RenderContext,
        member: &MemberView,
    ) -> Result<(), KubernetesError> {
        let result = match own_pod(objects, member) {
            Some(pod) => match change_pod(objects, cluster, context, member, &pod).await {
                Err(KubernetesError::Call(error)) if error.refused() => {
                    let desired = InPlaceFields::of(cluster.spec.pod_template.as_ref());
                    let refusal =
                        Refusal { pod: pod.identity.uid.clone(), desired, reason: error.to_string() };
                    self.refusals.lock().insert(member.identity.name.clone(), refusal);
                    Ok(())
                }
                result => result,
            },
            None => record(objects, cluster, member).await,
        };
        result.inspect_err(|error| {
            let message = format!("cannot update {} in place: {error}", member.identity.name);
            *self.last_failure.lock() = Some((Instant::now(), message));
        })
    }

    /// Returns the error because of which no update is due for a while.
    pub(crate) fn failure(&self) -> Option<String> {
        let (at, message) = self.last_failure.lock().clone()?;
        (at.elapsed() < RETRY_INTERVAL).then_some(message)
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
        let desired = InPlaceFields::of(cluster.spec.pod_template.as_ref());
        let reason = self.refusal(member, pod, &desired).or_else(|| missing_room(pod, cluster))?;
        Some(format!("podTemplate cannot be applied to the running Pod: {reason}"))
    }

    fn refusal(&self, member: &MemberView, pod: &PodView, desired: &InPlaceFields) -> Option<String> {
        if let Some(key) = desired.read_once(&InPlaceFields::read(pod.in_place.as_deref())) {
            return Some(format!("{key} takes effect only when a Pod is created"));
        }
        let all = self.refusals.lock();
        let known = all.get(&member.identity.name)?;
        (known.pod == pod.identity.uid && known.desired == *desired).then(|| known.reason.clone())
    }
}

/// Copies the spec's template into each EtcdMember whose Pod already runs with it.
pub(crate) async fn record_applied(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
) -> Result<(), KubernetesError> {
    let template = cluster.spec.pod_template.as_ref();
    let is_applied = |pod: Arc<PodView>| {
        InPlaceFields::read(pod.in_place.as_deref()) == InPlaceFields::of(template)
            && objects.pod_resources(&pod).pending_resize.is_none()
    };
    for member in objects.members() {
        if member.object.spec.pod_template.as_ref() != template
            && needs_no_restart(&member, cluster)
            && own_pod(objects, &member).is_some_and(is_applied)
        {
            record(objects, cluster, &member).await?;
        }
    }
    Ok(())
}

/// Returns the kubelet's reason why the CPU and memory of the spec do not fit on the Pod's node.
pub(crate) fn missing_room(pod: &PodView, cluster: &EtcdCluster) -> Option<String> {
    pod.unresized.as_ref().filter(|_| !needs_resize(pod, cluster)).map(|(_, message)| message.clone())
}

/// Returns whether the spec's template is valid, and equals the member's in all fields that need a new Pod.
fn needs_no_restart(member: &MemberView, cluster: &EtcdCluster) -> bool {
    let (source, template) = (member.object.spec.pod_template.as_ref(), cluster.spec.pod_template.as_ref());
    !member.object.spec.discarded
        && (source == template || render::differ_in_place(source, template))
        && template.is_none_or(|template| render::check(template).is_ok())
}

fn own_pod(objects: &ClusterObjects, member: &MemberView) -> Option<Arc<PodView>> {
    let pod = objects.pod(&member.identity.name)?;
    (!pod.identity.deleting && pod.owner.as_ref() == Some(&member.identity.uid)).then_some(pod)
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

async fn record(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    member: &MemberView,
) -> Result<(), KubernetesError> {
    let template =
        patch::replacing(&json!(member.object.spec.pod_template), json!(cluster.spec.pod_template));
    let annotations = json!({ labels::UPDATED_IN_PLACE: format!("{:.3}", Timestamp::now()) });
    let change = json!({ "metadata": { "annotations": annotations }, "spec": { "podTemplate": template } });
    Ok(objects.writer.change::<EtcdMember>(&member.identity, change).await?)
}

async fn change_pod(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    context: &RenderContext,
    member: &MemberView,
    pod: &PodView,
) -> Result<(), KubernetesError> {
    let desired = &InPlaceFields::of(cluster.spec.pod_template.as_ref());
    let current = &InPlaceFields::read(pod.in_place.as_deref());
    let mut object = member.object.clone();
    object.spec.pod_template.clone_from(&cluster.spec.pod_template);
    let rendered = render::pod(&object, true, context)?;
    let resized = desired.resized(current);
    if !resized.is_empty() {
        objects.writer.resize_pod(&pod.identity, resources(&rendered, &resized, current)).await?;
    }
    Ok(objects.writer.change::<Pod>(&pod.identity, metadata_patch(&rendered, desired, current)).await?)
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
