//! `spec.storage`: the members' data volumes. The fields mirror those of Kubernetes PVCs and volumes.

use std::collections::{BTreeMap, BTreeSet};

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::{quantity::Quantity, rules, scalars};

/// The access mode of a PVC when the spec sets none.
pub const DEFAULT_MODE: &str = "ReadWriteOnce";
/// The size of a PVC when the spec has no `storage`.
pub const DEFAULT_VOLUME_SIZE: &str = "10Gi";

/// Storage for the members' data. Exactly one of volumeClaimTemplate and emptyDir must be set.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = rules::one_kind_of_storage())]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Template for the PVC of each member. Each PVC has the name of its member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_claim_template: Option<ClaimTemplate>,
    /// Stores the data in an emptyDir volume, which is deleted with the Pod. A member whose Pod is deleted or
    /// moved to another node loses its data and is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty_dir: Option<EmptyDir>,
    /// Controls how storage changes are applied to existing members. Expand (the default) expands the PVCs if
    /// their StorageClass allows volume expansion, and applies other changes only to new members. Replace
    /// also expands PVCs where possible. If expansion is not possible, if the size was decreased, or if the
    /// StorageClass, the access modes or the emptyDir settings changed, Replace replaces the members one at a
    /// time with members on new volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::RESIZE_POLICIES))]
    pub resize_policy: Option<String>,
}

impl Storage {
    /// Returns whether members are replaced when a storage change cannot be applied in place.
    pub fn replaces(&self) -> bool {
        self.resize_policy.as_deref() == Some("Replace")
    }

    /// Returns the size of each member's PVC, or `None` for emptyDir volumes.
    pub fn volume_size(storage: Option<&Self>) -> Option<Quantity> {
        let Some(storage) = storage else {
            return Some(Quantity(DEFAULT_VOLUME_SIZE.into()));
        };

        let template = storage.volume_claim_template.as_ref()?;
        Some(template.spec.resources.requests.storage.clone())
    }
}

/// Template for the PVC of each member.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimTemplate {
    /// Labels and annotations for the PVCs. Changes also apply to existing PVCs, but removing an entry here
    /// does not remove it from them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ClaimMetadata>,
    /// Spec of the PVCs. Supports a subset of the fields of a PersistentVolumeClaim.
    pub spec: ClaimSpec,
}

/// Additional metadata for the PVCs. It cannot override the labels and annotations that the operator sets.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimMetadata {
    /// Labels to add to each PVC.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations to add to each PVC.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// The subset of a PersistentVolumeClaim spec that applies to a member.
#[derive(KubeSchema, Debug, Clone, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSpec {
    /// Name of the StorageClass. If unset, the default StorageClass is used. An empty string requests a
    /// volume without a class. A change affects existing members only if resizePolicy is Replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::storage_class())]
    pub storage_class_name: Option<String>,
    /// Access modes of the volume: ReadWriteOnce, ReadWriteOncePod or ReadWriteMany. Defaults to
    /// ReadWriteOnce. A change affects existing members only if resizePolicy is Replace.
    #[serde(default, deserialize_with = "scalars::null_is_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 3), inner(length(max = rules::WORD_LENGTH)), extend("nullable" = true))]
    #[x_kube(validation = rules::access_modes())]
    pub access_modes: Vec<String>,
    /// Resource requirements of the volume.
    pub resources: ClaimResources,
}

impl ClaimSpec {
    fn effective_modes(&self) -> BTreeSet<&str> {
        if self.access_modes.is_empty() {
            BTreeSet::from([DEFAULT_MODE])
        } else {
            self.access_modes.iter().map(String::as_str).collect()
        }
    }
}

/// Specs that produce the same PVC are equal however they are written, because a difference can cause members
/// to be replaced.
impl PartialEq for ClaimSpec {
    fn eq(&self, other: &Self) -> bool {
        self.storage_class_name == other.storage_class_name
            && self.effective_modes() == other.effective_modes()
            && self.resources == other.resources
    }
}

/// The resource requirements of a volume.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimResources {
    /// Minimum resources that the volume must provide.
    pub requests: ClaimRequests,
}

/// The minimum resources that a volume must provide.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimRequests {
    /// Size of each volume, such as 10Gi. Increasing the size expands the PVCs as described in resizePolicy.
    /// Decreasing the size requires the resizePolicy Replace, except to revert an increase that could not be applied.
    #[x_kube(validation = rules::quantity_positive())]
    pub storage: Quantity,
}

/// A volume that is deleted with its Pod.
#[derive(KubeSchema, Debug, Clone, Default, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EmptyDir {
    /// Storage medium. Memory uses a tmpfs, which counts against the memory limit. If unset or empty, the
    /// node's disk is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::medium())]
    pub medium: Option<String>,
    /// Maximum size of the volume, such as 2Gi. Kubernetes evicts a Pod that exceeds the limit, so set it at
    /// least 400Mi above spec.etcd.quotaBackendBytes. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::quantity_positive())]
    pub size_limit: Option<Quantity>,
}

/// Settings that produce the same volume are equal, as for [`ClaimSpec`].
impl PartialEq for EmptyDir {
    fn eq(&self, other: &Self) -> bool {
        let medium = self.medium.as_deref().unwrap_or_default();
        let other_medium = other.medium.as_deref().unwrap_or_default();
        medium == other_medium && self.size_limit == other.size_limit
    }
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn specs_that_produce_the_same_volume_are_equal() {
        let storage = |text: &str| yaml::from_str::<Storage>(text).unwrap();
        let pvc = |fields: &str, size: &str| {
            storage(&format!(
                "{{volumeClaimTemplate: {{spec: {{{fields}resources: {{requests: {{storage: {size}}}}}}}}}}}"
            ))
        };
        let plain = pvc("", "1Gi");
        assert_eq!(plain, pvc("accessModes: [ReadWriteOnce], ", "1024Mi"));
        assert_eq!(plain, pvc("accessModes: [], ", "1073741824"));
        assert_ne!(plain, pvc("accessModes: [ReadWriteOncePod], ", "1Gi"));
        assert_ne!(plain, pvc("", "2Gi"));
        assert_ne!(plain, pvc("storageClassName: \"\", ", "1Gi"));
        let limited = storage("{emptyDir: {medium: \"\", sizeLimit: 1Gi}}");
        assert_eq!(limited, storage("{emptyDir: {sizeLimit: 1024Mi}}"));
        assert_ne!(limited, storage("{emptyDir: {medium: Memory, sizeLimit: 1Gi}}"));
    }
}
