//! Writes of Secrets, and of the Certificates of cert-manager.

use std::collections::BTreeMap;

use k8s_openapi::{ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use quorate_pki::Entries;
use serde_json::json;

use super::{ApiWriter, Result};
use crate::{cache::store::Identity, labels, render::Certificate};

impl ApiWriter {
    /// Makes a Secret.
    pub async fn make_secret(&self, secret: &Secret) -> Result<Secret> {
        self.create::<Secret, _>(secret).await
    }

    /// Changes entries of a Secret that is still in the very state that was read.
    pub async fn change_secret(&self, secret: &Identity, entries: &Entries) -> Result<Secret> {
        let bytes = |text: &String| ByteString(text.clone().into_bytes());
        let data: BTreeMap<_, _> =
            entries.iter().map(|(name, text)| (name, text.as_ref().map(bytes))).collect();
        let version = secret.version.to_string();
        self.patch(secret, json!({ "metadata": { "resourceVersion": version }, "data": data })).await
    }

    /// Gives a Secret that is still in the very state that was read to a cluster and to an owner.
    pub async fn own_secret(&self, secret: &Identity, uid: &str, owner: &OwnerReference) -> Result<Secret> {
        let version = secret.version.to_string();
        let labels = json!({ labels::CLUSTER_UID: uid });
        let metadata = json!({ "resourceVersion": version, "labels": labels, "ownerReferences": [owner] });
        self.patch(secret, json!({ "metadata": metadata })).await
    }

    /// Makes a Certificate.
    pub async fn make_certificate(&self, certificate: &Certificate) -> Result<()> {
        self.create::<Certificate, _>(certificate).await.map(drop)
    }

    /// Makes a Certificate that was read the one that is wanted, in whom it belongs to as well.
    pub async fn change_certificate(&self, found: &Certificate, wanted: &Certificate) -> Result<()> {
        let Certificate { metadata, spec } = wanted;
        let owned = json!({ "labels": metadata.labels, "ownerReferences": metadata.owner_references });
        let change = json!({ "metadata": owned, "spec": spec });
        self.patch::<Certificate>(&Identity::of(&found.metadata), change).await.map(drop)
    }
}
