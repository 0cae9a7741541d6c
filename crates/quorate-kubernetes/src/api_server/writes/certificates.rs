//! Writes to Secrets and cert-manager Certificates.

use std::collections::BTreeMap;

use k8s_openapi::{ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use quorate_pki::Entries;
use serde_json::json;

use super::{ApiWriter, Result};
use crate::{cache::store::Identity, labels, render::Certificate};

impl ApiWriter {
    /// Creates a Secret.
    pub async fn create_secret(&self, secret: &Secret) -> Result<Secret> {
        self.create::<Secret, _>(secret).await
    }

    /// Updates entries of a Secret. Fails if the Secret changed after it was read.
    pub async fn change_secret(&self, secret: &Identity, entries: &Entries) -> Result<Secret> {
        let bytes = |text: &String| ByteString(text.clone().into_bytes());
        let data: BTreeMap<_, _> =
            entries.iter().map(|(name, text)| (name, text.as_ref().map(bytes))).collect();
        let version = secret.version.to_string();
        self.patch(secret, json!({ "metadata": { "resourceVersion": version }, "data": data })).await
    }

    /// Sets the cluster UID label and the owner of a Secret. Fails if the Secret changed after it was read.
    pub async fn set_secret_owner(
        &self,
        secret: &Identity,
        uid: &str,
        owner: &OwnerReference,
    ) -> Result<Secret> {
        let version = secret.version.to_string();
        let labels = json!({ labels::CLUSTER_UID: uid });
        let metadata = json!({ "resourceVersion": version, "labels": labels, "ownerReferences": [owner] });
        self.patch(secret, json!({ "metadata": metadata })).await
    }

    /// Sets the owners of a Secret. Fails if the Secret changed after it was read.
    pub(crate) async fn set_secret_owners(
        &self,
        secret: &Secret,
        owners: &[OwnerReference],
    ) -> Result<Secret> {
        let metadata =
            json!({ "resourceVersion": secret.metadata.resource_version, "ownerReferences": owners });
        self.patch(&Identity::of(&secret.metadata), json!({ "metadata": metadata })).await
    }

    /// Creates a Certificate.
    pub async fn create_certificate(&self, certificate: &Certificate) -> Result<()> {
        self.create::<Certificate, _>(certificate).await.map(drop)
    }

    /// Updates the spec, labels and owners of an existing Certificate to match `desired`.
    pub async fn change_certificate(&self, found: &Certificate, desired: &Certificate) -> Result<()> {
        let Certificate { metadata, spec } = desired;
        let owned = json!({ "labels": metadata.labels, "ownerReferences": metadata.owner_references });
        let change = json!({ "metadata": owned, "spec": spec });
        self.patch::<Certificate>(&Identity::of(&found.metadata), change).await.map(drop)
    }
}
