//! The parts of a Pod template that can be applied without restarting a member: labels, annotations, and the
//! CPU and memory of containers, which Kubernetes resizes in place
//! (<https://kubernetes.io/docs/tasks/configure-pod-container/resize-container-resources/>).

use std::collections::BTreeMap;

use quorate_api::Amount;
use quorate_plan::InPlaceChange;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{limits::amount, requests::ResourceDefaults, template};
use crate::labels;

/// The domains of labels and annotations that webhooks and network plugins read only when a Pod is created:
/// service meshes, secret and agent injectors, and secondary networks. The last two entries are full keys.
const READ_ONCE: [&str; 12] = [
    "istio.io",
    "linkerd.io",
    "kuma.io",
    "dapr.io",
    "hashicorp.com",
    "azure.workload.identity",
    "admission.datadoghq.com",
    "instrumentation.opentelemetry.io",
    "cni.cncf.io",
    "cni.projectcalico.org",
    "kubernetes.io/ingress-bandwidth",
    "kubernetes.io/egress-bandwidth",
];

/// The same for annotations whose only purpose is to restart a Pod: the checksums that charts compute from a ConfigMap or
/// a Secret, and the key that `kubectl rollout restart` sets.
const RESTART_TRIGGERS: [&str; 2] = ["checksum", "kubectl.kubernetes.io/restartedAt"];

/// The fields of a Pod template that can be changed in place.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct InPlaceFields {
    /// The Pod's labels. A null value removes a label.
    #[serde(skip_serializing_if = "Map::is_empty")]
    labels: Map<String, Value>,
    /// The Pod's annotations.
    #[serde(skip_serializing_if = "Map::is_empty")]
    annotations: Map<String, Value>,
    /// CPU and memory resources, by container name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    resources: BTreeMap<String, Value>,
}

impl InPlaceFields {
    /// Extracts the fields from a Pod template.
    pub(crate) fn from_template(template: Option<&Value>) -> Self {
        let entries = |field: &str| {
            let value = template.and_then(|template| template.pointer(&format!("/metadata/{field}")));
            value.and_then(Value::as_object).cloned().unwrap_or_default()
        };
        let resources = template::containers(template, "containers").filter_map(|container| {
            Some((container.get("name")?.as_str()?.to_owned(), resizable(container)?.clone()))
        });

        Self {
            labels: entries("labels"),
            annotations: entries("annotations"),
            resources: resources.collect(),
        }
    }

    /// Serializes the fields for the Pod annotation
    /// [`labels::CHANGED_IN_PLACE`](crate::labels::CHANGED_IN_PLACE). Returns `None` if they are all empty.
    pub(crate) fn written(&self) -> Option<String> {
        if *self == Self::default() {
            return None;
        }
        serde_json::to_string(self).ok()
    }

    /// Parses the output of [`Self::written`]. Missing or invalid input yields empty fields.
    pub(crate) fn read(text: Option<&str>) -> Self {
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the names of the containers whose CPU or memory differs.
    pub(crate) fn resized(&self, other: &Self) -> Vec<String> {
        let only_in_other = other.resources.keys().filter(|name| !self.resources.contains_key(*name));
        self.resources
            .keys()
            .chain(only_in_other)
            .filter(|name| self.resources.get(*name) != other.resources.get(*name))
            .cloned()
            .collect()
    }

    /// Returns a container's CPU and memory resources, or null if the template sets none.
    pub(crate) fn resources(&self, container: &str) -> Value {
        self.resources.get(container).cloned().unwrap_or_default()
    }

    pub(crate) fn set_resources(&mut self, container: String, resources: Value) {
        self.resources.insert(container, resources);
    }

    /// Returns whether a container has a lower limit of `kind` than in `other`. Any limit is lower than none.
    pub(crate) fn has_lower_limit(&self, other: &Self, container: &str, kind: &str) -> bool {
        let Some(limit) = self.amount(container, "limits", kind) else {
            return false;
        };
        other.amount(container, "limits", kind).is_none_or(|other| limit < other)
    }

    fn amount(&self, container: &str, field: &str, kind: &str) -> Option<Amount> {
        amount(self.resources.get(container)?.get(field)?.get(kind)?)
    }

    /// Returns the key of a label or annotation that differs and is read only when a Pod is created. Changing
    /// it on a running Pod would have no effect.
    pub(crate) fn read_once<'a>(&'a self, other: &'a Self) -> Option<&'a str> {
        differing_keys(&self.labels, &other.labels)
            .chain(differing_keys(&self.annotations, &other.annotations))
            .find(|key| is_read_once(key))
    }

    /// Returns the label keys and the annotation keys that `other` has and `self` lacks.
    pub(crate) fn without(&self, other: &Self) -> (Vec<String>, Vec<String>) {
        let removed_keys = |old: &Map<String, Value>, new: &Map<String, Value>| {
            old.keys().filter(|name| !new.contains_key(*name)).cloned().collect()
        };
        (removed_keys(&other.labels, &self.labels), removed_keys(&other.annotations, &self.annotations))
    }
}

/// A null value is the same as a missing key.
fn differing_keys<'a>(
    left: &'a Map<String, Value>,
    right: &'a Map<String, Value>,
) -> impl Iterator<Item = &'a str> {
    left.keys()
        .chain(right.keys())
        .map(String::as_str)
        .filter(|&key| left.get(key).and_then(Value::as_str) != right.get(key).and_then(Value::as_str))
}

fn is_read_once(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    READ_ONCE
        .into_iter()
        .chain(RESTART_TRIGGERS)
        .any(|entry| entry == key || is_within_domain(domain, entry))
}

fn is_within_domain(domain: &str, parent: &str) -> bool {
    domain
        .strip_suffix(parent)
        .is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
}

/// Classifies the update of a member from the fields `old` to the fields `new`.
pub(crate) fn in_place_change(
    defaults: ResourceDefaults,
    old: &InPlaceFields,
    new: &InPlaceFields,
) -> InPlaceChange {
    let takes_away = new.resized(old).iter().any(|container| {
        ["cpu", "memory"].into_iter().any(|kind| {
            let old_request = request(defaults, old, container, kind);
            let new_request = request(defaults, new, container, kind);
            // A running container keeps a request that the template does not set.
            (new_request.is_some() && new_request < old_request) || new.has_lower_limit(old, container, kind)
        })
    });

    if takes_away {
        InPlaceChange::FewerResources
    } else if new.labels != old.labels || new.annotations != old.annotations {
        InPlaceChange::Metadata
    } else {
        InPlaceChange::MoreResources
    }
}

/// Returns a container's request of `kind`. Only the etcd container has a default.
fn request(
    defaults: ResourceDefaults,
    fields: &InPlaceFields,
    container: &str,
    kind: &str,
) -> Option<Amount> {
    let request = fields.amount(container, "requests", kind);
    if request.is_some() || container != labels::CONTAINER {
        return request;
    }

    amount(defaults.for_member().get("requests")?.get(kind)?)
}

/// Returns a template without the fields that can be changed in place. Any change to it needs a new Pod.
pub(crate) fn fixed_part(template: Option<&Value>) -> Value {
    let mut rest = template.cloned().unwrap_or_default();
    if let Some(metadata) = rest.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("labels");
        metadata.remove("annotations");
    }

    let containers = rest.pointer_mut("/spec/containers").and_then(Value::as_array_mut);
    for container in containers.into_iter().flatten() {
        if resizable(container).is_some()
            && let Some(fields) = container.as_object_mut()
        {
            fields.remove("resources");
        }
    }

    // Any other name adds a container to the Pod, even without further fields.
    remove_empty(rest, |name| name == labels::CONTAINER)
}

/// Returns the part of a template that a Pod's fingerprint covers. Running Pods have stored that fingerprint, so a
/// change to this function restarts members.
pub(super) fn fingerprinted_part(template: Option<&Value>) -> Value {
    remove_empty(fixed_part(template), |_| true)
}

/// Returns whether two templates differ, and only in fields that can be changed in place. If other fields
/// differ too, the Pod is recreated, which applies all changes at once.
pub(crate) fn differ_in_place(old: Option<&Value>, new: Option<&Value>) -> bool {
    InPlaceFields::from_template(old) != InPlaceFields::from_template(new)
        && fixed_part(old) == fixed_part(new)
}

/// Returns a container's resources if they can be resized in place.
///
/// Only CPU and memory can. If `resizePolicy` requires a container restart, the change is left to a rolling
/// update, which restarts one member at a time.
fn resizable(container: &Value) -> Option<&Value> {
    if restarts_on_resize(container) {
        return None;
    }

    let resources = container.get("resources")?;
    let is_resizable = resources.as_object()?.iter().all(|(field, amounts)| {
        (field == "requests" || field == "limits") && has_only_cpu_and_memory(amounts)
    });
    is_resizable.then_some(resources)
}

pub(super) fn restarts_on_resize(container: &Value) -> bool {
    let policies = container.get("resizePolicy").and_then(Value::as_array);
    policies
        .into_iter()
        .flatten()
        .any(|policy| policy.get("restartPolicy").and_then(Value::as_str) == Some("RestartContainer"))
}

fn has_only_cpu_and_memory(amounts: &Value) -> bool {
    amounts
        .as_object()
        .is_some_and(|amounts| amounts.keys().all(|kind| kind == "cpu" || kind == "memory"))
}

fn is_empty_container(container: &Value, is_ignored: fn(&Value) -> bool) -> bool {
    container
        .as_object()
        .is_some_and(|fields| fields.iter().all(|(field, name)| field == "name" && is_ignored(name)))
}

/// Removes the empty objects, and the containers that have only a name for which `is_ignored` holds.
fn remove_empty(mut template: Value, is_ignored: fn(&Value) -> bool) -> Value {
    if let Some(spec) = template.get_mut("spec").and_then(Value::as_object_mut)
        && let Some(list) = spec.get_mut("containers").and_then(Value::as_array_mut)
    {
        list.retain(|container| !is_empty_container(container, is_ignored));
        if list.is_empty() {
            spec.remove("containers");
        }
    }

    if let Some(fields) = template.as_object_mut() {
        fields.retain(|_, value| value.as_object().is_none_or(|fields| !fields.is_empty()));
    }

    if template.as_object().is_some_and(Map::is_empty) {
        Value::Null
    } else {
        template
    }
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    fn template(text: &str) -> Value {
        yaml::from_str(text).unwrap()
    }

    fn same_pod(old: &str, new: &str) -> bool {
        fixed_part(Some(&template(old))) == fixed_part(Some(&template(new)))
    }

    #[test]
    fn only_changes_to_the_fixed_part_need_a_new_pod() {
        let etcd = |fields: &str| format!("{{spec: {{containers: [{{name: etcd, {fields}}}]}}}}");
        for (old, new) in [
            ("{metadata: {labels: {a: b}}}", "{}"),
            ("{metadata: {labels: {a: b}, annotations: {c: d}}}", "{metadata: {labels: {a: c}}}"),
            (
                &etcd("resources: {limits: {memory: 1Gi}}"),
                &etcd("resources: {limits: {memory: 2Gi}, requests: {cpu: 1}}"),
            ),
            (&etcd("resources: {limits: {memory: 1Gi}}"), "{}"),
        ] {
            assert!(same_pod(old, new), "{old} → {new}");
        }
        let restarts = "resizePolicy: [{resourceName: memory, restartPolicy: RestartContainer}]";
        for (old, new) in [
            ("{metadata: {labels: {a: b}}, spec: {priorityClassName: x}}", "{metadata: {labels: {a: b}}}"),
            (&etcd("resources: {limits: {memory: 1Gi}}"), &etcd("resources: {limits: {hugepages-2Mi: 1Gi}}")),
            (
                &etcd(&format!("resources: {{limits: {{memory: 1Gi}}}}, {restarts}")),
                &etcd(&format!("resources: {{limits: {{memory: 2Gi}}}}, {restarts}")),
            ),
            ("{}", "{spec: {containers: [{name: sidecar, image: x, resources: {limits: {memory: 1Gi}}}]}}"),
        ] {
            assert!(!same_pod(old, new), "{old} → {new}");
        }
        assert_eq!(
            fixed_part(None),
            fixed_part(Some(&template("{metadata: {labels: {a: b}}}"))),
            "the fixed part is empty"
        );
    }

    #[test]
    fn a_mistyped_container_needs_a_new_pod_but_keeps_the_stored_fingerprint() {
        for fields in ["", ", resources: {limits: {memory: 1Gi}}"] {
            let mistyped = format!("{{spec: {{containers: [{{name: ectd{fields}}}]}}}}");
            assert!(!same_pod("{}", &mistyped), "{mistyped}");
            assert_eq!(fingerprinted_part(Some(&template(&mistyped))), Value::Null);
        }
    }

    #[test]
    fn in_place_changes_are_copied_to_the_member() {
        let old = template("{metadata: {labels: {a: b}}, spec: {priorityClassName: x}}");
        let new = template("{metadata: {labels: {a: c}}, spec: {priorityClassName: x}}");
        assert!(differ_in_place(Some(&old), Some(&new)));
        assert!(!differ_in_place(Some(&new), Some(&new)) && !differ_in_place(None, None));
        let other = template("{metadata: {labels: {a: c}}, spec: {priorityClassName: y}}");
        assert!(!differ_in_place(Some(&old), Some(&other)), "a new Pod applies both changes");
        let labels = template("{metadata: {labels: {a: b}}}");
        assert!(differ_in_place(Some(&labels), None), "a label can be removed in place");
    }

    #[test]
    fn differences_are_detected_after_a_round_trip() {
        let fields = |text: &str| InPlaceFields::from_template(Some(&template(text)));
        let old = fields(
            "{metadata: {labels: {a: b, c: d}, annotations: {e: f}}, spec: {containers: [{name: etcd, resources: \
             {limits: {memory: 1Gi}}}]}}",
        );
        let new = fields(
            "{metadata: {labels: {a: x}}, spec: {containers: [{name: other, resources: {limits: {cpu: 1}}}]}}",
        );
        let read = InPlaceFields::read(old.written().as_deref());
        assert_eq!(read, old);
        assert_eq!(new.without(&read), (vec!["c".to_owned()], vec!["e".to_owned()]));
        assert_eq!(new.resized(&read), ["other", "etcd"]);
        assert_eq!((old.read_once(&old), old.read_once(&new)), (None, None));
        for (key, expected) in [
            ("sidecar.istio.io/inject", true),
            ("istio.io/rev", true),
            ("vault.hashicorp.com/agent-inject", true),
            ("k8s.v1.cni.cncf.io/networks", true),
            ("kubernetes.io/egress-bandwidth", true),
            ("checksum/config", true),
            ("kubectl.kubernetes.io/restartedAt", true),
            ("kubectl.kubernetes.io/default-container", false),
            ("notistio.io/x", false),
            ("prometheus.io/scrape", false),
            ("owner", false),
        ] {
            for of in ["labels", "annotations"] {
                let with_key = fields(&format!("{{metadata: {{{of}: {{team: a, {key:?}: x}}}}}}"));
                let other = fields(&format!("{{metadata: {{{of}: {{team: a}}}}}}"));
                assert_eq!(with_key.read_once(&other), expected.then_some(key));
                assert_eq!(other.read_once(&with_key), expected.then_some(key), "the key was removed");
                assert_eq!(with_key.read_once(&InPlaceFields::read(with_key.written().as_deref())), None);
            }
        }
        assert_eq!(InPlaceFields::default().written(), None);
        assert_eq!(InPlaceFields::read(Some("nonsense")), InPlaceFields::default());
    }

    #[test]
    fn only_higher_values_count_as_more_resources() {
        use InPlaceChange::{FewerResources, MoreResources};
        let fields = |resources: &str| {
            let text = format!("{{spec: {{containers: [{{name: etcd, resources: {{{resources}}}}}]}}}}");
            InPlaceFields::from_template(Some(&quorate_util::yaml::from_str(&text).unwrap()))
        };
        for (old, new, expected) in [
            ("limits: {cpu: 2}", "limits: {cpu: 2m}", FewerResources),
            ("limits: {cpu: 2m}", "limits: {cpu: 2}", MoreResources),
            ("limits: {memory: 900Mi}", "limits: {memory: 1Gi}", MoreResources),
            ("limits: {cpu: 1, memory: 2Gi}", "limits: {cpu: 2, memory: 1Gi}", FewerResources),
            ("", "limits: {memory: 1Gi}", FewerResources),
            ("", "requests: {cpu: 1}", MoreResources),
            ("", "requests: {cpu: 1m}", FewerResources),
            ("requests: {cpu: 1}", "", FewerResources),
        ] {
            assert_eq!(
                in_place_change(ResourceDefaults::Current, &fields(old), &fields(new)),
                expected,
                "{old} to {new}"
            );
        }
    }
}
