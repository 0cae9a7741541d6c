//! The state of a Pod's CPU and memory. It is cached beside [`PodView`], which the library has released.

use kube::ResourceExt;
use serde::Deserialize;

use super::{
    cached::PodView,
    partial_types::{Container, Pod},
    store::{Entry, erase},
};
use crate::labels;

/// The state of a Pod's CPU and memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Pod")]
pub(crate) struct PodResources {
    /// Whether the kubelet evicted the Pod for lack of memory or disk space.
    pub evicted: bool,
    /// Whether the operator has ever resized the Pod.
    pub resized: bool,
    /// Why the containers do not have the resources of that resize yet.
    pub pending_resize: Option<String>,
}

impl PodResources {
    /// Builds the cache entry of a Pod.
    pub fn entry(pod: Pod) -> Entry<PodView> {
        Entry { added: erase::<PodView>(Self::of(&pod)), view: PodView::of(pod) }
    }

    fn of(pod: &Pod) -> Self {
        let resized = pod.annotations().contains_key(labels::RESIZED);
        Self {
            evicted: pod.status.reason.as_deref() == Some("Evicted"),
            resized,
            pending_resize: pending_resize(pod).filter(|_| resized),
        }
    }
}

impl From<Pod> for PodResources {
    fn from(pod: Pod) -> Self {
        Self::of(&pod)
    }
}

fn pending_resize(pod: &Pod) -> Option<String> {
    let mut conditions = pod.status.conditions.iter();
    let in_progress =
        conditions.find(|condition| condition.kind == "PodResizeInProgress" && condition.status == "True");
    let differs = |container: &Container| {
        let status = pod.status.container_statuses.iter().find(|status| status.name == container.name);
        status
            .and_then(|status| status.resources.as_ref())
            .is_some_and(|applied| *applied != container.resources)
    };
    (in_progress.is_some() || pod.spec.containers.iter().any(differs)).then(|| {
        let error =
            in_progress.map(|condition| condition.message.clone()).filter(|message| !message.is_empty());
        error.unwrap_or_else(|| "waiting for the kubelet".into())
    })
}
