//! Changes of `spec.podTemplate` that reach Pods while they run, so that no member is restarted for them.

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
    render::{self, InPlaceFields, Surroundings},
};

/// Changes Pods while they run, and knows which of them did not take a change, by member. The next operator tries those once
/// more.
#[derive(Debug, Default)]
pub struct InPlaceUpdates(Mutex<BTreeMap<String, Refusal>>);

/// A change that a Pod does not take while it runs.
#[derive(Debug)]
struct Refusal {
    /// The UID of the Pod.
    pod: String,
    /// What was wanted.
    wanted: InPlaceFields,
    /// What the API server said, or what it would not say.
    why: String,
}

impl InPlaceUpdates {
    /// Changes the Pods of members whose template differs from that of the spec in nothing else. The EtcdMember follows once
    /// the Pod has taken the change: a template that no Pod can be made from is to reach one member and not all, which is
    /// what a roll is for. A member whose Pod can't be made with the template that it has gets it at once: `has_no_pod` says of
    /// which one that is true.
    pub(crate) async fn apply(
        &self,
        objects: &ClusterObjects,
        cluster: &EtcdCluster,
        surroundings: &Surroundings,
        has_no_pod: impl Fn(&MemberView) -> bool,
    ) -> Result<(), KubernetesError> {
        let template = cluster.spec.pod_template.as_ref();
        if template.is_some_and(|template| render::check(template).is_err()) {
            // The condition says so.
            return Ok(());
        }
        let wanted = InPlaceFields::of(template);
        for member in objects.members().iter().filter(|one| !one.object.spec.discarded) {
            let made_from = member.object.spec.pod_template.as_ref();
            let in_place = made_from == template || render::differ_in_place(made_from, template);
            let own = |pod: &Arc<PodView>| {
                !pod.identity.deleting && pod.owner.as_ref() == Some(&member.identity.uid)
            };
            let Some(pod) = objects.pod(&member.identity.name).filter(own) else {
                if in_place && has_no_pod(member) {
                    give_template(objects, member, template).await?;
                }
                continue;
            };
            if !in_place || self.refusal(member, &pod, &wanted).is_some() {
                continue;
            }
            let has = InPlaceFields::read(pod.in_place.as_deref());
            if has != wanted {
                let refused = match wanted.read_once(&has) {
                    Some(key) => Some(format!("{key} is read when a Pod is made, and never again")),
                    None => {
                        match change_pod(objects, cluster, surroundings, member, &pod, &wanted, &has).await {
                            Err(KubernetesError::Call(error)) if error.refused() => Some(error.to_string()),
                            result => {
                                result?;
                                None
                            }
                        }
                    }
                };
                if let Some(why) = refused {
                    let refusal = Refusal { pod: pod.identity.uid.clone(), wanted: wanted.clone(), why };
                    self.0.lock().insert(member.identity.name.clone(), refusal);
                    continue;
                }
            }
            give_template(objects, member, template).await?;
        }
        Ok(())
    }

    /// Why a member has to be made anew for what can be changed in place elsewhere; `None` when it has not.
    pub(crate) fn unchangeable(
        &self,
        member: &MemberView,
        pod: &PodView,
        cluster: &EtcdCluster,
    ) -> Option<String> {
        let infeasible =
            pod.unresized.as_ref().filter(|(reason, _)| reason == "Infeasible").map(|(_, why)| why.clone());
        let wanted = InPlaceFields::of(cluster.spec.pod_template.as_ref());
        let why = self.refusal(member, pod, &wanted).or(infeasible)?;
        Some(format!("podTemplate, which can't be changed while it runs: {why}"))
    }

    fn refusal(&self, member: &MemberView, pod: &PodView, wanted: &InPlaceFields) -> Option<String> {
        let all = self.0.lock();
        let known = all.get(&member.identity.name)?;
        (known.pod == pod.identity.uid && known.wanted == *wanted).then(|| known.why.clone())
    }
}

async fn give_template(
    objects: &ClusterObjects,
    member: &MemberView,
    template: Option<&Value>,
) -> Result<(), KubernetesError> {
    let made_from = member.object.spec.pod_template.as_ref();
    if made_from == template {
        return Ok(());
    }
    let change = patch::replacing(&json!(made_from), json!(template));
    let change = json!({ "spec": { "podTemplate": change } });
    Ok(objects.writer.change::<EtcdMember>(&member.identity, change).await?)
}

async fn change_pod(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    surroundings: &Surroundings,
    member: &MemberView,
    pod: &PodView,
    wanted: &InPlaceFields,
    has: &InPlaceFields,
) -> Result<(), KubernetesError> {
    let mut object = member.object.clone();
    object.spec.pod_template.clone_from(&cluster.spec.pod_template);
    let made = render::pod(&object, true, surroundings)?;
    let resized = wanted.resized(has);
    if !resized.is_empty() {
        objects.writer.resize_pod(&pod.identity, resources(&made, &resized, has)).await?;
    }
    objects.writer.change::<Pod>(&pod.identity, marks(&made, wanted, has)).await?;
    info!(member = member.identity.name, "its Pod was changed while it runs, as spec.podTemplate says");
    Ok(())
}

/// Processor and memory of containers, as a Pod that is made now has them. What the template does not name any more is named as
/// null, since the patch would leave it: Kubernetes refuses to take a limit away from a Pod that runs, and then another one is
/// made.
fn resources(made: &v1::Pod, names: &[String], has: &InPlaceFields) -> Vec<Value> {
    let containers = made.spec.iter().flat_map(|spec| &spec.containers);
    let changed = containers.filter(|one| names.contains(&one.name));
    let resources = |one: &v1::Container| {
        let v1::ResourceRequirements { limits, requests, .. } = one.resources.clone().unwrap_or_default();
        let wanted =
            json!({ "limits": limits.unwrap_or_default(), "requests": requests.unwrap_or_default() });
        patch::replacing(&has.resources(&one.name), wanted)
    };
    changed.map(|one| json!({ "name": one.name, "resources": resources(one) })).collect()
}

/// Labels and annotations, as a Pod that is made now has them; what the template does not name any more goes.
fn marks(made: &v1::Pod, wanted: &InPlaceFields, has: &InPlaceFields) -> Value {
    let (labels, annotations) = wanted.without(has);
    let gone = |names: Vec<String>| names.into_iter().map(|name| (name, Value::Null));
    let kept = |entries: &std::collections::BTreeMap<String, String>| {
        entries.iter().map(|(name, value)| (name.clone(), json!(value))).collect::<Vec<_>>()
    };
    let labels: Map<_, _> = gone(labels).chain(kept(made.labels())).collect();
    let mut annotations: Map<_, _> = gone(annotations).chain(kept(made.annotations())).collect();
    // It tells what the Pod was made from, which does not change.
    annotations.remove(labels::FINGERPRINT);
    annotations.insert(labels::CHANGED_IN_PLACE.to_owned(), json!(wanted.written()));
    json!({ "metadata": { "labels": labels, "annotations": annotations } })
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn a_pod_is_told_what_is_new_and_what_is_gone() {
        let template = |text: &str| yaml::from_str::<Value>(text).unwrap();
        let has = InPlaceFields::of(Some(&template(
            "{metadata: {labels: {old: x, kept: x}, annotations: {old: x}}}",
        )));
        let wanted =
            InPlaceFields::of(Some(&template("{metadata: {labels: {kept: y}, annotations: {new: y}}}")));
        let made: v1::Pod = serde_json::from_value(json!({
            "metadata": {
                "labels": { "quorate.dev/cluster": "demo", "kept": "y" },
                "annotations": { labels::FINGERPRINT: "1", "new": "y", labels::CHANGED_IN_PLACE: "stale" },
            },
            "spec": { "containers": [
                { "name": "etcd", "resources": { "limits": { "memory": "1Gi" } } }, { "name": "other" },
            ] },
        }))
        .unwrap();
        let change = marks(&made, &wanted, &has);
        assert_eq!(
            change["metadata"]["labels"],
            json!({ "old": null, "kept": "y", "quorate.dev/cluster": "demo" })
        );
        let annotations = change["metadata"]["annotations"].as_object().unwrap();
        assert_eq!((&annotations["old"], &annotations["new"]), (&Value::Null, &json!("y")));
        assert_eq!(annotations[labels::CHANGED_IN_PLACE], json!(wanted.written()));
        assert!(!annotations.contains_key(labels::FINGERPRINT));
        let had = "{spec: {containers: [{name: etcd, resources: {limits: {memory: 2Gi, cpu: 1}, requests: {cpu: 1}}}]}}";
        let changed = resources(&made, &["etcd".to_owned()], &InPlaceFields::of(Some(&template(had))));
        let wanted = json!({ "limits": { "memory": "1Gi", "cpu": null }, "requests": { "cpu": null } });
        assert_eq!(changed, [json!({ "name": "etcd", "resources": wanted })], "what is gone is named");
    }
}
