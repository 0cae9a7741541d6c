//! Applies changes of `spec.podTemplate` to running Pods where this is possible without a restart.
//!
//! If the API server refuses an update, or the kubelet does not confirm a resize in time, the rolling update gives the
//! member a new Pod. Resizes by others are left alone until the spec changes the resources of that container.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::{InPlace, elapsed};
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::{
    api_server::{cluster::ClusterObjects, patch},
    cache::{
        cached::{MemberView, PodView},
        partial_types::Pod,
        pod_resources::Resize,
    },
    error::{CallError, KubernetesError},
    labels,
    render::{self, InPlaceFields, RenderContext, ResourceDefaults},
};

/// The pause after an update whose outcome is unknown. A webhook that times out must not hold up repairs.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// How long the kubelet may take to confirm a resize.
pub(super) const RESIZE_TIMEOUT: Duration = Duration::from_secs(60);

/// Updates running Pods in place.
///
/// An EtcdMember gets the new template only when its Pod runs with it. A template with which no Pod can be created or
/// scheduled is thus left to a rolling update, where it affects only one member.
#[derive(Debug, Default)]
pub(crate) struct InPlaceUpdates {
    /// The rejected updates, by member name. A restarted operator tries each once more.
    refusals: Mutex<BTreeMap<String, Refusal>>,
    last_failure: Mutex<Option<(Instant, String)>>,
}

/// An update that cannot be applied to a running Pod.
#[derive(Debug, Clone)]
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
        let stored = InPlaceFields::from_template(member.object.spec.pod_template.as_ref());
        let desired = InPlaceFields::from_template(cluster.spec.pod_template.as_ref());
        let defaults = ResourceDefaults::from_members([&member.object]);
        let recorded = last_update(member);

        let Some(pod) = own_pod(objects, member) else {
            let is_due = has_no_pod && stored != desired && self.may_update(member, cluster);
            let due = is_due.then(|| render::in_place_change(defaults, &stored, &desired));
            return InPlace { due, changed: recorded };
        };

        let current = InPlaceFields::read(pod.in_place.as_deref());
        if current == desired {
            let is_applying = current != stored || has_open_resize(member, &pod);
            // The member may have got the change with a new Pod.
            let changed = if is_applying {
                Some(Timestamp::now())
            } else {
                recorded.max(pod.created)
            };
            return InPlace { due: None, changed };
        }

        let is_due = self.may_update(member, cluster)
            && !resize_needs_new_pod(member, &pod, cluster)
            && self.obstacle(member, &pod, &desired).is_none();
        let running = running_fields(member, &pod, &desired);
        InPlace {
            due: is_due.then(|| render::in_place_change(defaults, &running, &desired)),
            changed: recorded,
        }
    }

    fn may_update(&self, member: &MemberView, cluster: &EtcdCluster) -> bool {
        needs_no_restart(member, cluster) && self.failure().is_none()
    }

    /// Updates a member's Pod, or its template if it has no Pod. If the Pod cannot be updated, the member is
    /// [recreated](Self::recreate_reason) instead.
    pub(crate) async fn apply(
        &self,
        objects: &ClusterObjects,
        cluster: &EtcdCluster,
        context: &RenderContext,
        member: &MemberView,
    ) -> Result<(), KubernetesError> {
        let result = match own_pod(objects, member) {
            Some(pod) => match change_pod(objects, cluster, context, member, &pod).await {
                Err(KubernetesError::Call(error)) if error.is_refusal() => {
                    self.record_refusal(cluster, member, &pod, &error);
                    Ok(())
                }
                result => result,
            },
            None => record_template(objects, cluster, member, Timestamp::now()).await,
        };

        if let Err(error) = &result {
            let message = format!("cannot update {} in place: {error}", member.identity.name);
            *self.last_failure.lock() = Some((Instant::now(), message));
        }
        result
    }

    fn record_refusal(&self, cluster: &EtcdCluster, member: &MemberView, pod: &PodView, error: &CallError) {
        let refusal = Refusal {
            pod: pod.identity.uid.clone(),
            desired: InPlaceFields::from_template(cluster.spec.pod_template.as_ref()),
            reason: error.to_string(),
        };
        self.refusals.lock().insert(member.identity.name.clone(), refusal);
    }

    /// Returns the error because of which no update is due for a while.
    pub(crate) fn failure(&self) -> Option<String> {
        let (at, message) = self.last_failure.lock().clone()?;
        let is_recent = at.elapsed() < RETRY_INTERVAL;
        is_recent.then_some(message)
    }

    /// Returns why a member's Pod must be recreated for a change that is normally applied in place.
    pub(crate) fn recreate_reason(
        &self,
        member: &MemberView,
        pod: &PodView,
        cluster: &EtcdCluster,
    ) -> Option<String> {
        // The container may also have been killed between the resize and the kubelet's reaction to it.
        let missed_resize = pod.resources.resize.is_some()
            && is_down_with_volume(member, pod)
            && pod.container.oom_killed().is_some();
        if missed_resize || resize_needs_new_pod(member, pod, cluster) {
            return Some(
                "podTemplate: the CPU and memory of a container that is down change only in a new Pod".into(),
            );
        }

        let desired = InPlaceFields::from_template(cluster.spec.pod_template.as_ref());
        let reason = self
            .obstacle(member, pod, &desired)
            .or_else(|| overdue_resize(member, pod, cluster))?;
        Some(format!("podTemplate cannot be applied to the running Pod: {reason}"))
    }

    /// Returns why it is useless to request an update of this Pod.
    fn obstacle(&self, member: &MemberView, pod: &PodView, desired: &InPlaceFields) -> Option<String> {
        if let Some(key) = desired.read_once(&InPlaceFields::read(pod.in_place.as_deref())) {
            return Some(format!("{key} takes effect only when a Pod is created"));
        }

        self.refusal(member, pod, desired).map(|refusal| refusal.reason)
    }

    fn refusal(&self, member: &MemberView, pod: &PodView, desired: &InPlaceFields) -> Option<Refusal> {
        let refusals = self.refusals.lock();
        let refusal = refusals.get(&member.identity.name)?;
        let is_same_update = refusal.pod == pod.identity.uid && refusal.desired == *desired;
        is_same_update.then(|| refusal.clone())
    }
}

/// Copies the spec's template into each EtcdMember whose Pod already runs with it, which ends a resize.
pub(crate) async fn record_applied(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
) -> Result<(), KubernetesError> {
    let template = cluster.spec.pod_template.as_ref();
    for member in objects.members() {
        let Some(pod) = own_pod(objects, &member) else {
            continue;
        };

        let is_recorded =
            member.object.spec.pod_template.as_ref() == template && !has_open_resize(&member, &pod);
        if is_recorded || !needs_no_restart(&member, cluster) {
            continue;
        }

        let is_applied = InPlaceFields::read(pod.in_place.as_deref())
            == InPlaceFields::from_template(template)
            && unconfirmed_resize(&member, &pod).is_none();
        if is_applied {
            // An operator with a faster clock may have requested the resize.
            let requested = pod.resources.resize.and_then(|resize| resize.requested).unwrap_or_default();
            record_template(objects, cluster, &member, Timestamp::now().max(requested)).await?;
        }
    }

    Ok(())
}

/// Returns when the member's last update in place took effect.
fn last_update(member: &MemberView) -> Option<Timestamp> {
    member.object.annotations().get(labels::UPDATED_IN_PLACE)?.parse().ok()
}

/// Names the containers to which the operator has given other resources than their EtcdMember records.
fn unrecorded_containers(member: &MemberView, pod: &PodView) -> Vec<String> {
    let stored = InPlaceFields::from_template(member.object.spec.pod_template.as_ref());
    InPlaceFields::read(pod.in_place.as_deref()).resized(&stored)
}

/// Returns whether the operator has requested a resize whose end it has not recorded. At any other time, a pending
/// resize is someone else's.
fn has_open_resize(member: &MemberView, pod: &PodView) -> bool {
    let Some(resize) = pod.resources.resize else {
        return false;
    };
    resize.requested > last_update(member) || !unrecorded_containers(member, pod).is_empty()
}

/// Returns why the operator's own resize is not in effect yet.
pub(crate) fn unconfirmed_resize(member: &MemberView, pod: &PodView) -> Option<String> {
    let cause = pod.resources.unapplied.as_ref()?;
    has_open_resize(member, pod).then(|| cause.clone())
}

/// Returns why the resize to the spec's values was not confirmed within [`RESIZE_TIMEOUT`].
fn overdue_resize(member: &MemberView, pod: &PodView, cluster: &EtcdCluster) -> Option<String> {
    let is_recent = pod
        .resources
        .resize?
        .requested
        .is_some_and(|at| elapsed(at, Timestamp::now()) < RESIZE_TIMEOUT);
    if is_recent || needs_resize(pod, cluster) {
        return None;
    }

    unconfirmed_resize(member, pod)
}

/// Returns the fields that a Pod runs with. The containers that the update to `desired` resizes have their real resources.
pub(crate) fn running_fields(member: &MemberView, pod: &PodView, desired: &InPlaceFields) -> InPlaceFields {
    let mut fields = InPlaceFields::read(pod.in_place.as_deref());
    let resized = [desired.resized(&fields), unrecorded_containers(member, pod)].concat();

    for (container, resources) in &pod.resources.applied {
        if resized.contains(container) {
            fields.set_resources(container.clone(), json!(resources));
        }
    }

    fields
}

/// Returns whether the spec's template is valid, and equals the member's in all fields that need a new Pod.
fn needs_no_restart(member: &MemberView, cluster: &EtcdCluster) -> bool {
    if member.object.spec.discarded {
        return false;
    }

    let stored = member.object.spec.pod_template.as_ref();
    let desired = cluster.spec.pod_template.as_ref();
    let can_keep_pod = stored == desired || render::differ_in_place(stored, desired);
    can_keep_pod && desired.is_none_or(|template| render::check(template).is_ok())
}

fn own_pod(objects: &ClusterObjects, member: &MemberView) -> Option<Arc<PodView>> {
    let pod = objects.pod(&member.identity.name)?;
    if pod.identity.deleting || pod.owner.as_ref() != Some(&member.identity.uid) {
        return None;
    }
    Some(pod)
}

/// Returns whether the spec has other CPU or memory settings than the operator has given the Pod.
pub(crate) fn needs_resize(pod: &PodView, cluster: &EtcdCluster) -> bool {
    let current = InPlaceFields::read(pod.in_place.as_deref());
    let desired = InPlaceFields::from_template(cluster.spec.pod_template.as_ref());
    !desired.resized(&current).is_empty()
}

/// Kubernetes accepts the resize of a container that is down, but does not raise the limit of the Pod's cgroup
/// (kubernetes/kubernetes#138760).
fn resize_needs_new_pod(member: &MemberView, pod: &PodView, cluster: &EtcdCluster) -> bool {
    is_down_with_volume(member, pod) && needs_resize(pod, cluster)
}

/// Returns whether the etcd container is not running, and its data would survive in a new Pod.
fn is_down_with_volume(member: &MemberView, pod: &PodView) -> bool {
    let storage = member.object.spec.storage.as_ref();
    let is_persistent = storage.is_none_or(|storage| storage.empty_dir.is_none());
    pod.container.running.is_none() && !pod.identity.deleting && is_persistent
}

async fn record_template(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    member: &MemberView,
    applied: Timestamp,
) -> Result<(), KubernetesError> {
    let template =
        patch::replacing(&json!(member.object.spec.pod_template), json!(cluster.spec.pod_template));
    let annotations = json!({ labels::UPDATED_IN_PLACE: applied });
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
    let desired = &InPlaceFields::from_template(cluster.spec.pod_template.as_ref());
    let current = &InPlaceFields::read(pod.in_place.as_deref());

    let mut object = member.object.clone();
    object.spec.pod_template.clone_from(&cluster.spec.pod_template);
    let mut rendered = render::pod(&object, true, context)?;

    let resized = desired.resized(current);
    if !resized.is_empty() {
        let running = running_fields(member, pod, desired);
        let raises_limit = ["cpu", "memory"]
            .iter()
            .any(|kind| running.has_lower_limit(desired, labels::CONTAINER, kind));
        let resize = Resize { requested: Some(Timestamp::now()), raises_limit };
        rendered
            .annotations_mut()
            .insert(labels::RESIZED.to_owned(), json!(resize).to_string());

        let containers = resize_patch(&rendered, &resized, current);
        objects.writer.resize_pod(&pod.identity, containers).await?;
    }

    let change = metadata_patch(&rendered, desired, current);
    Ok(objects.writer.change::<Pod>(&pod.identity, change).await?)
}

/// Returns the resize patch that gives the named containers the CPU and memory of the rendered Pod.
///
/// Values that the template no longer sets are null, because the patch would otherwise keep them. Kubernetes
/// refuses to remove a limit from a running Pod, in which case the Pod is recreated.
fn resize_patch(rendered: &v1::Pod, names: &[String], current: &InPlaceFields) -> Vec<Value> {
    rendered
        .spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .filter(|container| names.contains(&container.name))
        .map(|container| container_patch(container, current))
        .collect()
}

fn container_patch(container: &v1::Container, current: &InPlaceFields) -> Value {
    let v1::ResourceRequirements { limits, requests, .. } = container.resources.clone().unwrap_or_default();
    let desired = json!({ "limits": limits.unwrap_or_default(), "requests": requests.unwrap_or_default() });

    let resources = patch::replacing(&current.resources(&container.name), desired);
    json!({ "name": container.name, "resources": resources })
}

/// Returns the patch that sets the labels and annotations of the rendered Pod, and removes those that the
/// template no longer has.
fn metadata_patch(rendered: &v1::Pod, desired: &InPlaceFields, current: &InPlaceFields) -> Value {
    let (removed_labels, removed_annotations) = desired.without(current);
    let labels = map_patch(removed_labels, rendered.labels());
    let mut annotations = map_patch(removed_annotations, rendered.annotations());

    // The fingerprint records what the Pod was created from, so it must not change.
    annotations.remove(labels::FINGERPRINT);
    annotations.insert(labels::CHANGED_IN_PLACE.to_owned(), json!(desired.written()));

    json!({ "metadata": { "labels": labels, "annotations": annotations } })
}

/// Returns the merge patch that sets `entries`, and deletes the other names in `removed`.
fn map_patch(removed: Vec<String>, entries: &BTreeMap<String, String>) -> Map<String, Value> {
    let deletions = removed.into_iter().map(|name| (name, Value::Null));
    let updates = entries.iter().map(|(name, value)| (name.clone(), json!(value)));
    deletions.chain(updates).collect()
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn the_patch_sets_new_values_and_removes_old_ones() {
        let template = |text: &str| yaml::from_str::<Value>(text).unwrap();
        let current = InPlaceFields::from_template(Some(&template(
            "{metadata: {labels: {old: x, kept: x}, annotations: {old: x}}}",
        )));
        let desired = InPlaceFields::from_template(Some(&template(
            "{metadata: {labels: {kept: y}, annotations: {new: y}}}",
        )));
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
        let changed = resize_patch(
            &rendered,
            &["etcd".to_owned()],
            &InPlaceFields::from_template(Some(&template(previous))),
        );
        let desired = json!({ "limits": { "memory": "1Gi", "cpu": null }, "requests": { "cpu": null } });
        assert_eq!(changed, [json!({ "name": "etcd", "resources": desired })], "removed values are null");
    }
}
