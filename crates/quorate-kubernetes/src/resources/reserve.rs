//! Finds out whether a node has room for a member's next Pod, by raising the requests of its running Pod.
//!
//! The operator cannot see the other Pods of a node, and a dry run does not ask the kubelet. The Pod records the resize
//! like any other, so a revert of the spec undoes it.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_plan::elapsed;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::update_in_place::RESIZE_TIMEOUT;
use crate::{
    api_server::cluster::ClusterObjects,
    cache::{
        cached::{MemberView, PodView},
        partial_types::Pod,
        pod_resources::Resize,
    },
    error::CallError,
    labels,
    render::{self, InPlaceFields},
};

/// How long one trial waits for the kubelet, which usually responds within a second.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a resize has shown about the room on a node.
pub(crate) enum Room {
    /// The requests fit, or the Pod cannot be resized to find out.
    NotLacking,
    /// The requests do not fit, for this reason.
    Lacking(String),
    /// The kubelet has yet to respond.
    Unknown,
}

/// The requests of the template `desired` that a member's Pod does not have yet.
pub(crate) struct Reservation<'a> {
    pub objects: &'a ClusterObjects,
    pub member: &'a MemberView,
    pub desired: Option<&'a Value>,
}

impl Reservation<'_> {
    /// Returns the resources that reserve the room, for each container that needs more.
    pub(crate) fn outstanding(&self, pod: &PodView) -> BTreeMap<String, Value> {
        let stored = self.member.object.spec.pod_template.as_ref();
        let recorded = InPlaceFields::read(pod.in_place.as_deref());

        let containers = pod.resources.applied.iter();
        containers
            .filter_map(|(name, running)| {
                let resources = render::reservation(
                    stored,
                    self.desired,
                    name,
                    &json!(running),
                    &recorded.resources(name),
                )?;
                Some((name.clone(), resources))
            })
            .collect()
    }

    /// Returns whether the operator has already requested the room for this Pod.
    pub(crate) fn is_requested(&self, pod: &PodView) -> bool {
        let recorded = InPlaceFields::read(pod.in_place.as_deref());
        self.outstanding(pod)
            .iter()
            .all(|(name, resources)| recorded.resources(name) == *resources)
    }

    /// Requests the room unless that has been done, and waits for the result.
    pub(crate) async fn make(&self, pod: &PodView) -> Result<Room, CallError> {
        if !self.is_requested(pod) {
            match self.request(pod).await {
                Err(error) if error.exceeds_node() => return Ok(Room::Lacking(error.to_string())),
                Err(error) if error.is_refusal() => return Ok(Room::NotLacking),
                result => result?,
            }
        }

        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let room = self
                .objects
                .pod(&pod.identity.name)
                .map_or(Room::Unknown, |pod| self.response(&pod));
            if !matches!(room, Room::Unknown) || Instant::now() >= deadline {
                return Ok(room);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn request(&self, pod: &PodView) -> Result<(), CallError> {
        let mut fields = InPlaceFields::read(pod.in_place.as_deref());
        let mut containers = Vec::new();
        for (name, resources) in self.outstanding(pod) {
            containers.push(json!({ "name": name, "resources": resources }));
            fields.set_resources(name, resources);
        }
        self.objects.writer.resize_pod(&pod.identity, containers).await?;

        let resize = Resize { requested: Some(Timestamp::now()), raises_limit: false };
        let annotations =
            json!({ labels::CHANGED_IN_PLACE: fields.written(), labels::RESIZED: json!(resize).to_string() });
        let change = json!({ "metadata": { "annotations": annotations } });
        self.objects.writer.change::<Pod>(&pod.identity, change).await
    }

    fn response(&self, pod: &PodView) -> Room {
        if self.outstanding(pod).is_empty() {
            return Room::NotLacking;
        }

        // Before Kubernetes 1.36, only the message tells a node that is too small from the other causes of `Infeasible`,
        // such as a static CPU policy, with which a new Pod works.
        if let Some((reason, message)) = &pod.unresized {
            let lacks_capacity = reason == "Deferred" || message.contains("enough capacity");
            return if lacks_capacity {
                Room::Lacking(message.clone())
            } else {
                Room::NotLacking
            };
        }

        let requested = pod.resources.resize.and_then(|resize| resize.requested);
        let is_overdue = requested.is_none_or(|at| elapsed(at, Timestamp::now()) >= RESIZE_TIMEOUT);
        if is_overdue { Room::NotLacking } else { Room::Unknown }
    }
}
