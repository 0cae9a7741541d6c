//! The state of a Pod's CPU and memory, and the other facts that are cached beside [`PodView`], which the library has released.

use jiff::Timestamp;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::{
    cached::PodView,
    partial_types::{Container, Pod, Resources},
    pod_readiness::obstructed_since,
    store::{Entry, erase},
};
use crate::labels;

/// The facts about a Pod that [`PodView`] lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Pod")]
pub(crate) struct PodResources {
    /// Whether the kubelet evicted the Pod for lack of memory or disk space.
    pub evicted: bool,
    /// The resources that each container runs with, by name. An autoscaler or an administrator may have set them.
    pub applied: Vec<(String, Resources)>,
    /// The operator's last resize of the Pod.
    pub resize: Option<Resize>,
    /// Why the containers do not have the resources of the Pod's spec, regardless of who requested those.
    pub unapplied: Option<String>,
    /// Since when something other than the operator's readiness gate has kept the Pod unready.
    pub obstructed_since: Option<Timestamp>,
    /// When the Pod was bound to a node.
    pub scheduled: Option<Timestamp>,
}

/// The value of the annotation [`labels::RESIZED`]. Earlier releases wrote `true`, which is read as the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Resize {
    pub requested: Option<Timestamp>,
    /// Whether the etcd container got a higher limit.
    pub raises_limit: bool,
}

impl PodResources {
    /// Builds the cache entry of a Pod.
    pub fn entry(pod: Pod) -> Entry<PodView> {
        Entry { added: erase::<PodView>(Self::new(&pod)), view: PodView::from_pod(pod) }
    }

    fn new(pod: &Pod) -> Self {
        let containers = pod.spec.containers.iter();
        let resize = pod.annotations().get(labels::RESIZED);

        Self {
            evicted: pod.status.reason.as_deref() == Some("Evicted"),
            applied: containers
                .map(|container| (container.name.clone(), applied(pod, container).clone()))
                .collect(),
            resize: resize.map(|text| serde_json::from_str(text).unwrap_or_default()),
            unapplied: unapplied(pod),
            obstructed_since: obstructed_since(pod),
            scheduled: pod
                .status
                .conditions
                .iter()
                .find(|condition| condition.kind == "PodScheduled" && condition.status == "True")
                .and_then(|condition| condition.last_transition_time),
        }
    }
}

impl From<Pod> for PodResources {
    fn from(pod: Pod) -> Self {
        Self::new(&pod)
    }
}

/// A container for which the kubelet reports nothing yet will start with the resources of the Pod's spec.
fn applied<'a>(pod: &'a Pod, container: &'a Container) -> &'a Resources {
    let status = pod
        .status
        .container_statuses
        .iter()
        .find(|status| status.name == container.name);
    status
        .and_then(|status| status.resources.as_ref())
        .unwrap_or(&container.resources)
}

fn unapplied(pod: &Pod) -> Option<String> {
    let condition = pod.status.conditions.iter().find(|condition| {
        ["PodResizePending", "PodResizeInProgress"].contains(&condition.kind.as_str())
            && condition.status == "True"
    });
    if let Some(condition) = condition
        && !condition.message.is_empty()
    {
        return Some(condition.message.clone());
    }

    let differs = pod
        .spec
        .containers
        .iter()
        .any(|container| *applied(pod, container) != container.resources);
    if condition.is_none() && !differs {
        return None;
    }

    Some("the kubelet has not confirmed the resize".into())
}
