//! Views: the parts of watched objects that are cached.

use std::sync::Arc;

use jiff::Timestamp;
use kube::{
    ResourceExt,
    core::{PartialObjectMeta, error_boundary::InvalidObject},
};
use quorate_api::{EtcdBackup, EtcdCluster, EtcdMember, KIND};
use quorate_plan::{
    ClusterState, Transport,
    transport::{Channel, Listen},
};
use tracing::warn;

use super::{
    managed_fields::{owned_field_count, owns_requested_size},
    partial_types::{ContainerStatus, PersistentVolumeClaim, Pod, PodStatus},
    pod_readiness::obstructed_since,
    pod_resources::PodResources,
    store::{Identity, View},
};
use crate::labels;

/// The cached part of a Pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PodView {
    /// The Pod's name, UID and resourceVersion.
    pub identity: Identity,
    /// The UID of the Pod's controller.
    pub owner: Option<String>,
    /// Whether the Pod was deleted with a grace period of zero, so that only a finalizer can still hold it.
    pub released: bool,
    /// The creation time.
    pub created: Option<Timestamp>,
    /// The node name, once the Pod is scheduled.
    pub node: Option<String>,
    /// The Pod's IP address.
    pub address: Option<String>,
    /// `Pending`, `Running`, `Succeeded`, `Failed` or `Unknown`.
    pub phase: String,
    /// Why the Pod terminated or was evicted, if its status gives a message or reason.
    pub message: Option<String>,
    /// Why the Pod cannot be scheduled.
    pub unschedulable: Option<String>,
    /// A hash of the inputs that the Pod was rendered from.
    pub fingerprint: Option<String>,
    /// The value of the [`labels::CHANGED_IN_PLACE`] annotation.
    pub in_place: Option<String>,
    /// The value of [`labels::COMMON_METADATA`].
    pub common_metadata: Option<String>,
    /// The kubelet's reason and message if an in-place resize of CPU or memory is pending.
    pub unresized: Option<(String, String)>,
    /// The Pod's `Ready` condition.
    pub ready: Readiness,
    /// The status of the readiness gate's condition, if it was ever set.
    pub in_service: Option<bool>,
    /// When the readiness gate's condition last changed.
    pub in_service_since: Option<Timestamp>,
    /// The etcd container, or the first init container that is stuck.
    pub container: ContainerView,
    /// The CPU and memory of the containers.
    pub(crate) resources: PodResources,
    /// Whether the kubelet evicted the Pod for lack of memory or disk space.
    pub evicted: bool,
    /// Since when something other than the operator's readiness gate has kept the Pod unready.
    pub obstructed_since: Option<Timestamp>,
    /// When the Pod was bound to a node.
    pub scheduled: Option<Timestamp>,
}

/// A Pod's `Ready` condition. It decides whether Services send clients to the Pod, and whether a
/// PodDisruptionBudget counts the Pod as healthy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Readiness {
    /// Whether the Pod is ready.
    pub is: bool,
    /// When the condition last changed, in whole seconds.
    pub since: Option<Timestamp>,
    /// The kubelet's message if the Pod is not ready.
    pub reason: String,
}

/// The state of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ContainerView {
    /// The start time, if the container is running.
    pub running: Option<Timestamp>,
    /// The reason and message, if the container is waiting.
    pub waiting: Option<(String, String)>,
    /// The most recent termination.
    pub ended: Option<Termination>,
    /// The restart count.
    pub restarts: u32,
}

impl ContainerView {
    /// Returns when the container last exited, if the kernel killed it for lack of memory.
    pub(crate) fn oom_killed(&self) -> Option<Timestamp> {
        self.ended.as_ref().filter(|termination| termination.reason == "OOMKilled")?.at
    }
}

/// The termination of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Termination {
    /// When the container exited.
    pub at: Option<Timestamp>,
    /// The exit code.
    pub code: i32,
    /// The reason, such as `OOMKilled`.
    pub reason: String,
    /// The termination message, which is the end of the container's log.
    pub message: String,
}

impl PodView {
    /// Returns whether all containers have exited and will not be restarted.
    pub(crate) fn has_terminated(&self) -> bool {
        self.phase == "Failed" || self.phase == "Succeeded"
    }

    /// Builds the view of a Pod.
    pub(crate) fn from_pod(pod: Pod) -> Self {
        let annotation = |name: &str| pod.annotations().get(name).cloned();
        let condition = |kind: &str| pod.status.conditions.iter().find(|condition| condition.kind == kind);

        let scheduled = condition("PodScheduled").filter(|condition| condition.status == "True");
        let unschedulable = condition("PodScheduled").filter(|condition| condition.status == "False");
        let unresized = condition("PodResizePending").filter(|condition| condition.status == "True");
        let in_service = condition(labels::IN_SERVICE);
        let ready = condition("Ready").map(|condition| Readiness {
            is: condition.status == "True",
            since: condition.last_transition_time,
            reason: condition.message.clone(),
        });

        Self {
            identity: Identity::from_metadata(&pod.metadata),
            owner: controller_uid(&pod.metadata),
            released: pod.metadata.deletion_grace_period_seconds == Some(0),
            created: pod.metadata.creation_timestamp.as_ref().map(|time| time.0),
            fingerprint: annotation(labels::FINGERPRINT),
            in_place: annotation(labels::CHANGED_IN_PLACE),
            common_metadata: annotation(labels::COMMON_METADATA),
            unschedulable: unschedulable.map(|condition| condition.message.clone()),
            unresized: unresized.map(|condition| (condition.reason.clone(), condition.message.clone())),
            ready: ready.unwrap_or_default(),
            in_service_since: in_service.and_then(|condition| condition.last_transition_time),
            in_service: in_service.map(|condition| condition.status == "True"),
            container: container(&pod.status),
            resources: PodResources::new(&pod),
            evicted: pod.status.reason.as_deref() == Some("Evicted"),
            obstructed_since: obstructed_since(&pod),
            scheduled: scheduled.and_then(|condition| condition.last_transition_time),
            node: pod.spec.node_name,
            address: Some(pod.status.pod_ip).filter(|address| !address.is_empty()),
            phase: pod.status.phase,
            message: pod.status.message.or(pod.status.reason),
        }
    }
}

/// Returns the state of a stuck init container, such as the one that installs the guard, or else the state of
/// the etcd container.
fn container(status: &PodStatus) -> ContainerView {
    let init = status
        .init_container_statuses
        .iter()
        .find(|container| !container.ready && container.state.running.is_none());
    if let Some(init) = init
        && let Some(waiting) = &init.state.waiting
        && waiting.reason != "PodInitializing"
    {
        return container_view(init);
    }

    status
        .container_statuses
        .iter()
        .find(|container| container.name == labels::CONTAINER)
        .map(container_view)
        .unwrap_or_default()
}

fn container_view(status: &ContainerStatus) -> ContainerView {
    let waiting = status.state.waiting.as_ref();
    let termination = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref());

    ContainerView {
        running: status.state.running.as_ref().and_then(|running| running.started_at),
        waiting: waiting.map(|waiting| (waiting.reason.clone(), waiting.message.clone())),
        ended: termination.map(|end| Termination {
            at: end.finished_at,
            code: end.exit_code,
            reason: end.reason.clone(),
            message: end.message.clone(),
        }),
        restarts: status.restart_count,
    }
}

fn controller_uid(meta: &kube::core::ObjectMeta) -> Option<String> {
    let mut owners = meta.owner_references.iter().flatten();
    owners
        .find(|owner| owner.controller == Some(true))
        .map(|owner| owner.uid.clone())
}

/// The cached part of a PVC.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PvcView {
    /// The PVC's name, UID and resourceVersion.
    pub identity: Identity,
    /// The UID of the EtcdCluster that the PVC was created for.
    pub cluster_uid: Option<String>,
    /// The creation time.
    pub created: Option<Timestamp>,
    /// `Pending`, `Bound` or `Lost`.
    pub phase: String,
    /// The name of the bound PV.
    pub volume: Option<String>,
    /// The name of the StorageClass.
    pub class: Option<String>,
    /// The requested access modes.
    pub access_modes: Vec<String>,
    /// The requested size.
    pub requested: Option<String>,
    /// Whether the operator was the last to write the requested size.
    pub requested_by_operator: bool,
    /// The actual capacity.
    pub capacity: Option<String>,
    /// The serial number from which the member's name is derived.
    pub serial: Option<u64>,
    /// The etcd version that ran on the volume.
    pub version: Option<String>,
    /// The member's TLS settings.
    pub transport: Transport,
    /// Whether the PVC is garbage collected with its EtcdCluster.
    pub goes_with_cluster: bool,
    /// A hash of the labels and annotations that the PVC got from the spec.
    pub fingerprint: Option<String>,
    /// The value of [`labels::COMMON_METADATA`].
    pub common_metadata: Option<String>,
}

/// Parses the annotation [`labels::TRANSPORT`]. Only a member with TLS gets it, so a damaged one still means TLS.
fn parse_transport(text: &str) -> Transport {
    let tls_only = || Transport::each(|_| Channel { listen: Listen::Tls, ..Channel::default() });
    serde_json::from_str(text).unwrap_or_else(|_| tls_only())
}

/// Returns the transport of a PVC's member, or `None` if the PVC has lost its annotations. Plaintext has no annotation
/// of its own, so only the presence of another one proves it.
pub(crate) fn recorded_transport(pvc: &PvcView) -> Option<&Transport> {
    let is_known = !pvc.transport.is_default() || pvc.serial.is_some();
    is_known.then_some(&pvc.transport)
}

impl PvcView {
    /// Returns whether the PVC was created for a different cluster. A PVC without a cluster UID has only lost
    /// its label, so it does not count.
    pub(crate) fn is_of_another(&self, cluster_uid: &str) -> bool {
        self.cluster_uid.as_ref().is_some_and(|uid| uid != cluster_uid)
    }

    /// Returns whether the PVC is still waiting to be bound.
    pub(crate) fn pending(&self) -> bool {
        self.phase == "Pending"
    }

    /// Builds the view of a PVC.
    pub(crate) fn from_pvc(mut pvc: PersistentVolumeClaim) -> Self {
        let annotation = |name: &str| pvc.annotations().get(name).cloned();

        Self {
            identity: Identity::from_metadata(&pvc.metadata),
            cluster_uid: pvc.labels().get(labels::CLUSTER_UID).cloned(),
            created: pvc.metadata.creation_timestamp.as_ref().map(|time| time.0),
            goes_with_cluster: pvc.owner_references().iter().any(|owner| owner.kind == KIND),
            serial: annotation(labels::SERIAL).and_then(|text| text.parse().ok()),
            transport: annotation(labels::TRANSPORT)
                .map(|text| parse_transport(&text))
                .unwrap_or_default(),
            version: annotation(labels::VERSION),
            fingerprint: annotation(labels::FINGERPRINT),
            common_metadata: annotation(labels::COMMON_METADATA),
            requested_by_operator: owns_requested_size(&pvc.metadata),
            phase: pvc.status.phase,
            volume: pvc.spec.volume_name,
            class: pvc.spec.storage_class_name,
            access_modes: pvc.spec.access_modes,
            requested: pvc.spec.resources.requests.remove("storage"),
            capacity: pvc.status.capacity.remove("storage"),
        }
    }
}

/// The cached metadata of a Service or PodDisruptionBudget.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ObjectView {
    /// The object's name, UID and resourceVersion.
    pub identity: Identity,
    /// The UID of the object's controller.
    pub owner: Option<String>,
    /// A hash of the inputs that the object was rendered from.
    pub fingerprint: Option<String>,
    /// The number of spec fields that the operator still owns according to `managedFields`, if known.
    pub owned: Option<usize>,
}

impl ObjectView {
    /// Builds the view from an object's metadata.
    pub(crate) fn new<K>(PartialObjectMeta { metadata, .. }: PartialObjectMeta<K>) -> Self {
        Self {
            identity: Identity::from_metadata(&metadata),
            owner: controller_uid(&metadata),
            fingerprint: metadata
                .annotations
                .as_ref()
                .and_then(|annotations| annotations.get(labels::FINGERPRINT))
                .cloned(),
            owned: owned_field_count(&metadata),
        }
    }
}

/// A cached EtcdMember.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MemberView {
    /// The EtcdMember's name, UID and resourceVersion.
    pub identity: Identity,
    /// The complete object, except for `managedFields`.
    pub object: EtcdMember,
}

impl MemberView {
    /// Builds the view of an EtcdMember. The cluster name comes from the spec because the label can be
    /// removed.
    pub(crate) fn new(mut object: EtcdMember) -> Self {
        object.metadata.managed_fields = None;
        let cluster = Some(object.spec.cluster.clone());
        Self { identity: Identity { cluster, ..Identity::from_metadata(&object.metadata) }, object }
    }

    /// Returns whether the status records that etcd was started on the member's volume.
    pub(crate) fn started(&self) -> bool {
        self.object.status.as_ref().is_some_and(|status| status.started)
    }

    /// Returns whether the quorum may depend on this member. A member is not a voter before it is admitted,
    /// and a member that joins a running cluster is not a voter before its first start.
    pub(crate) fn votes(&self) -> bool {
        let spec = &self.object.spec;
        let Some(admission) = &spec.admission else {
            return false;
        };

        let is_founding_member = admission.state == ClusterState::New;
        !spec.discarded && (is_founding_member || self.started())
    }
}

/// A cached EtcdMember or its parse error. A user or a newer operator may have written an object that this
/// release cannot parse.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MemberEntry {
    /// The EtcdMember's name, UID and resourceVersion.
    pub identity: Identity,
    /// The parsed EtcdMember, or the parse error.
    pub view: Result<Arc<MemberView>, String>,
}

impl MemberEntry {
    /// Builds the entry from the result of parsing an EtcdMember.
    pub(crate) fn new(object: Result<EtcdMember, InvalidObject>) -> Self {
        match object {
            Ok(object) => {
                let view = MemberView::new(object);
                Self { identity: view.identity.clone(), view: Ok(Arc::new(view)) }
            }
            Err(invalid) => {
                Self { identity: Identity::from_metadata(&invalid.metadata), view: Err(invalid.error) }
            }
        }
    }

    /// Returns the EtcdMember if it could be parsed.
    pub(crate) fn readable(&self) -> Option<Arc<MemberView>> {
        self.view.as_ref().ok().cloned()
    }
}

/// A cached EtcdCluster or its parse error.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClusterView {
    /// The EtcdCluster's name, UID and resourceVersion. `cluster` is its own name.
    pub identity: Identity,
    /// The parsed EtcdCluster, or the parse error.
    pub object: Result<Arc<EtcdCluster>, String>,
}

impl ClusterView {
    /// Builds the view from the result of parsing an EtcdCluster.
    pub(crate) fn new(object: Result<EtcdCluster, InvalidObject>) -> Self {
        let mut identity = match &object {
            Ok(object) => Identity::from_metadata(&object.metadata),
            Err(invalid) => Identity::from_metadata(&invalid.metadata),
        };
        identity.cluster = Some(identity.name.clone());

        let object = match object {
            Ok(mut object) => {
                object.metadata.managed_fields = None;
                Ok(Arc::new(object))
            }
            Err(invalid) => Err(invalid.error),
        };
        Self { identity, object }
    }
}

/// A cached EtcdBackup.
#[derive(Debug, Clone)]
pub(crate) struct BackupView {
    pub(crate) identity: Identity,
    /// The complete object except for `managedFields`, or `None` if it cannot be parsed.
    pub(crate) object: Option<Arc<EtcdBackup>>,
}

impl BackupView {
    /// Builds the view from the result of parsing an EtcdBackup.
    pub(crate) fn from_parsed(object: Result<EtcdBackup, InvalidObject>) -> Self {
        match object {
            Ok(mut object) => {
                object.metadata.managed_fields = None;
                let cluster = Some(object.spec.cluster.clone());
                let identity = Identity { cluster, ..Identity::from_metadata(&object.metadata) };
                Self { identity, object: Some(Arc::new(object)) }
            }
            Err(InvalidObject { metadata, error }) => {
                let identity = Identity::from_metadata(&metadata);
                warn!(backup = %identity.key(), error, "ignoring an EtcdBackup that cannot be parsed");
                Self { identity, object: None }
            }
        }
    }
}

macro_rules! impl_view {
    ($($kind:ty),*) => {
        $(impl View for $kind {
            fn identity(&self) -> &Identity {
                &self.identity
            }
        })*
    };
}
impl_view!(PodView, PvcView, ObjectView, MemberEntry, ClusterView, BackupView);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_member_that_was_not_admitted_is_not_a_voter() {
        let admitted = |state: &str| json!({ "state": state, "token": "t", "initialCluster": [] });
        for (case, admission, started, discarded, expected) in [
            ("not admitted", json!(null), false, false, false),
            ("a founding member", admitted("new"), false, false, true),
            ("a learner that is about to start", admitted("existing"), false, false, false),
            ("a member that joined", admitted("existing"), true, false, true),
            ("a discarded member", admitted("existing"), true, true, false),
        ] {
            let spec = json!({
                "cluster": "demo", "clusterUid": "c", "serial": 1, "version": "3.6.16", "image": "etcd",
                "admission": admission, "discarded": discarded,
            });
            let member = json!({ "metadata": {}, "spec": spec, "status": { "started": started } });
            assert_eq!(MemberView::new(serde_json::from_value(member).unwrap()).votes(), expected, "{case}");
        }
    }
}
