//! Applies the operator's registry mirror and pull Secrets to the Pods of a cluster.
//!
//! The settings are kept in an annotation of each EtcdMember. They are thus not part of a member's fingerprint, so
//! changing them restarts no member, and the `quorate` command finds them for the Pods that it creates.

use kube::ResourceExt;
use quorate_api::EtcdMember;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::merge;
use crate::labels;

/// The repository of the default etcd image.
pub(super) const REPOSITORY: &str = "quay.io/coreos/etcd";

/// How the Pods of all clusters pull their images.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImagePull {
    #[serde(skip_serializing_if = "Option::is_none")]
    repository: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    secrets: Vec<String>,
}

impl ImagePull {
    /// Creates the settings from a mirror of the default etcd repository and the names of pull Secrets.
    pub fn new(repository: Option<String>, secrets: Vec<String>) -> Self {
        Self { repository, secrets }
    }

    /// Returns the value of the annotation [`labels::IMAGE_PULL`], or `None` if nothing is set.
    pub fn annotation(&self) -> Option<String> {
        (*self != Self::default()).then(|| json!(self).to_string())
    }

    /// Reads a member's annotation. An invalid value counts as none, and the operator overwrites it.
    pub(super) fn from_member(member: &EtcdMember) -> Self {
        let text = member.annotations().get(labels::IMAGE_PULL);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Applies the settings to a Pod whose first container has the etcd image. Call this before merging the user's
    /// template, which can then add or remove pull Secrets.
    pub(super) fn apply(&self, pod: &mut Value) {
        if let Some(image) = pod.pointer_mut("/spec/containers/0/image")
            && let Some(mirrored) = image.as_str().and_then(|image| self.mirrored(image))
        {
            *image = mirrored.into();
        }

        if !self.secrets.is_empty() {
            let secrets: Vec<_> = self.secrets.iter().map(|name| json!({"name": name})).collect();
            merge::merge(pod, &json!({"spec": {"imagePullSecrets": secrets}}));
        }
    }

    /// Returns the name of an image in the mirror, or `None` if the image is from another repository.
    fn mirrored(&self, image: &str) -> Option<String> {
        let reference = image.strip_prefix(REPOSITORY).filter(|rest| rest.starts_with([':', '@']))?;
        Some(format!("{}{reference}", self.repository.as_ref()?))
    }
}
