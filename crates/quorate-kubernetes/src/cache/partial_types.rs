//! Partial versions of Kubernetes types, with only the fields that the operator reads.
//!
//! The full types have hundreds of fields each. Deserializing them costs memory for every watched object,
//! and code size for every deserializer that they are used with.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api;
use kube::{Resource, core::ObjectMeta};
use quorate_api::Quantity;
use serde::{Deserialize, Serialize};

#[derive(Resource, Debug, Clone, Default, Deserialize)]
#[resource(inherit = api::core::v1::Pod)]
#[serde(default)]
pub struct Pod {
    pub metadata: ObjectMeta,
    pub spec: PodSpec,
    pub status: PodStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSpec {
    /// Set once the Pod is scheduled.
    pub node_name: Option<String>,
    /// Untyped, so that writing them back loses no field.
    pub tolerations: Vec<serde_json::Value>,
    pub containers: Vec<Container>,
    pub volumes: Vec<Volume>,
    pub readiness_gates: Vec<ReadinessGate>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReadinessGate {
    pub condition_type: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Volume {
    pub name: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Container {
    pub name: String,
    pub resources: Resources,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    pub requests: CpuAndMemory,
    pub limits: CpuAndMemory,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CpuAndMemory {
    pub cpu: Option<Quantity>,
    pub memory: Option<Quantity>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodStatus {
    /// `Pending`, `Running`, `Succeeded`, `Failed` or `Unknown`.
    pub phase: String,
    #[serde(rename = "podIP")]
    pub pod_ip: String,
    pub message: Option<String>,
    pub reason: Option<String>,
    pub conditions: Vec<Condition>,
    pub container_statuses: Vec<ContainerStatus>,
    pub init_container_statuses: Vec<ContainerStatus>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Condition {
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// In whole seconds.
    pub last_transition_time: Option<Timestamp>,
    pub reason: String,
    pub message: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerStatus {
    pub name: String,
    /// For an init container, whether it completed successfully.
    pub ready: bool,
    pub restart_count: u32,
    pub state: ContainerState,
    pub last_state: ContainerState,
    /// What the kubelet has applied. For a container that is not running, this is only what it intends to apply.
    pub resources: Option<Resources>,
}

/// At most one of the fields is set.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct ContainerState {
    pub running: Option<Running>,
    pub waiting: Option<Waiting>,
    pub terminated: Option<Terminated>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Running {
    pub started_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Waiting {
    pub reason: String,
    pub message: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Terminated {
    pub finished_at: Option<Timestamp>,
    pub exit_code: i32,
    pub reason: String,
    /// The termination message, or the end of the container's log.
    pub message: String,
}

#[derive(Resource, Debug, Clone, Default, Deserialize)]
#[resource(inherit = api::core::v1::PersistentVolumeClaim)]
#[serde(default)]
pub(crate) struct PersistentVolumeClaim {
    pub metadata: ObjectMeta,
    pub spec: ClaimSpec,
    pub status: ClaimStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ClaimSpec {
    pub volume_name: Option<String>,
    pub storage_class_name: Option<String>,
    pub access_modes: Vec<String>,
    pub resources: ClaimResources,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ClaimResources {
    /// Keyed by resource name. Only `storage` is meaningful.
    pub requests: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ClaimStatus {
    /// `Pending`, `Bound` or `Lost`.
    pub phase: String,
    pub capacity: BTreeMap<String, String>,
}

#[derive(Resource, Debug, Clone, Default, Deserialize)]
#[resource(inherit = api::core::v1::PersistentVolume)]
#[serde(default)]
pub(crate) struct PersistentVolume {
    pub metadata: ObjectMeta,
    pub spec: VolumeSpec,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct VolumeSpec {
    pub node_affinity: NodeAffinity,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NodeAffinity {
    pub required: NodeSelector,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct NodeSelector {
    /// A node must match at least one term.
    pub node_selector_terms: Vec<NodeSelectorTerm>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct NodeSelectorTerm {
    /// A node must match all expressions.
    pub match_expressions: Vec<Requirement>,
}

/// A requirement on a node label.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Requirement {
    pub key: String,
    pub operator: String,
    pub values: Vec<String>,
}

#[derive(Resource, Debug, Clone, Default, Deserialize)]
#[resource(inherit = api::storage::v1::StorageClass)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct StorageClass {
    pub metadata: ObjectMeta,
    pub allow_volume_expansion: bool,
    /// When PVCs are bound: `Immediate`, or `WaitForFirstConsumer` (once a Pod uses the PVC).
    pub volume_binding_mode: String,
}

#[derive(Resource, Debug, Clone, Default, Deserialize)]
#[resource(inherit = api::core::v1::Node)]
#[serde(default)]
pub(crate) struct Node {
    pub metadata: ObjectMeta,
    pub spec: NodeSpec,
    pub status: NodeStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NodeStatus {
    pub conditions: Vec<Condition>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NodeSpec {
    /// Such as `aws:///eu-west-1a/i-0123`. Empty without a cloud provider.
    #[serde(rename = "providerID")]
    pub provider_id: String,
    pub taints: Vec<Taint>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Taint {
    pub key: String,
    pub value: String,
    pub effect: String,
}

#[derive(Resource, Debug, Clone, Default, Deserialize)]
#[resource(inherit = api::core::v1::Event)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Event {
    pub metadata: ObjectMeta,
    pub reason: String,
    pub message: String,
    pub last_timestamp: Option<Timestamp>,
}
