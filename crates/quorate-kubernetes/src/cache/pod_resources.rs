//! The state of a Pod's CPU and memory.

use jiff::Timestamp;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::partial_types::{Container, Pod, Resources};
use crate::labels;

/// The CPU and memory of a Pod, and the state of their last resize.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PodResources {
    /// The resources that each container runs with, by name. An autoscaler or an administrator may have set them.
    pub applied: Vec<(String, Resources)>,
    /// The operator's last resize of the Pod.
    pub resize: Option<Resize>,
    /// Why the containers do not have the resources of the Pod's spec, regardless of who requested those.
    pub unapplied: Option<String>,
}

/// The value of the annotation [`labels::RESIZED`]. The value `true`, which running Pods may have, is read as the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Resize {
    pub requested: Option<Timestamp>,
    /// Whether the etcd container got a higher limit.
    pub raises_limit: bool,
}

impl PodResources {
    pub(crate) fn new(pod: &Pod) -> Self {
        let containers = pod.spec.containers.iter();
        let resize = pod.annotations().get(labels::RESIZED);

        Self {
            applied: containers
                .map(|container| (container.name.clone(), applied(pod, container).clone()))
                .collect(),
            resize: resize.map(|text| serde_json::from_str(text).unwrap_or_default()),
            unapplied: unapplied(pod),
        }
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
