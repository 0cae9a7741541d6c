//! Writes to Secrets and cert-manager Certificates.

use std::collections::BTreeMap;

use k8s_openapi::{ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{
    ResourceExt,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
};
use quorate_api::EtcdCluster;
use quorate_pki::Entries;
use serde_json::{Value, json};

use super::{ApiWriter, Result};
use crate::{api_server::patch, cache::store::Identity, error::failed, labels, render::Certificate};

fn encoded(entries: &Entries) -> BTreeMap<&String, Option<ByteString>> {
    entries
        .iter()
        .map(|(name, text)| (name, text.clone().map(|text| ByteString(text.into_bytes()))))
        .collect()
}

impl ApiWriter {
    /// Creates a Secret.
    pub(crate) async fn create_secret(&self, secret: &Secret) -> Result<Secret> {
        self.create::<Secret, _>(secret).await
    }

    /// Creates an empty Secret in a dry run. The error shows whether the namespace is terminating, even to an operator that
    /// may not read namespaces.
    pub(crate) async fn try_empty_secret(&self, namespace: &str) -> Result<()> {
        let mut secret = Secret::default();
        secret.metadata.namespace = Some(namespace.to_owned());
        secret.metadata.generate_name = Some("quorate-dry-run-".to_owned());

        self.post::<Secret, _>(&secret, true).await.map(drop)
    }

    /// Updates entries of a Secret. Fails if the Secret changed after it was read.
    pub(crate) async fn change_secret(&self, secret: &Identity, entries: &Entries) -> Result<Secret> {
        let version = secret.version.to_string();
        self.patch(secret, json!({ "metadata": { "resourceVersion": version }, "data": encoded(entries) }))
            .await
    }

    /// Updates entries of a Secret in a dry run.
    pub(crate) async fn try_secret(&self, secret: &Identity, entries: &Entries) -> Result<()> {
        let change = Patch::Merge(json!({ "data": encoded(entries) }));
        self.api::<Secret>(&secret.namespace)
            .patch(&secret.name, &PatchParams::default().dry_run(), &change)
            .await
            .map(drop)
            .map_err(|source| failed::<Secret>("patch", &secret.name, source))
    }

    /// Deletes a Secret. Fails if the Secret was recreated after it was read.
    pub(crate) async fn delete_secret(&self, secret: &Identity) -> Result<()> {
        let same_uid = Preconditions { uid: Some(secret.uid.clone()), resource_version: None };
        self.api::<Secret>(&secret.namespace)
            .delete(&secret.name, &DeleteParams::default().preconditions(same_uid))
            .await
            .map(drop)
            .map_err(|source| failed::<Secret>("delete", &secret.name, source))
    }

    /// Sets the cluster UID label and the owner of a Secret. Fails if the Secret changed after it was read.
    pub(crate) async fn set_secret_owner(
        &self,
        secret: &Identity,
        uid: &str,
        owner: Option<&OwnerReference>,
    ) -> Result<Secret> {
        let version = secret.version.to_string();
        let labels = match owner {
            Some(_) => json!({ labels::CLUSTER_UID: uid }),
            // Argo CD and similar tools treat an ownerless object with this label as their own, and prune it.
            None => json!({ labels::CLUSTER_UID: uid, labels::APP_INSTANCE: null }),
        };
        let metadata =
            json!({ "resourceVersion": version, "labels": labels, "ownerReferences": owner.as_slice() });
        self.patch(secret, json!({ "metadata": metadata })).await
    }

    /// Labels an ownerless Secret as that of a cluster, and records where it came from. Fails if the Secret changed after
    /// it was read.
    pub(crate) async fn inherit_secret(
        &self,
        secret: &Identity,
        cluster: &EtcdCluster,
        from: &str,
    ) -> Result<Secret> {
        let labels = json!({
            labels::CLUSTER: cluster.name_any(),
            labels::CLUSTER_UID: cluster.uid(),
            labels::APP_INSTANCE: null,
            labels::FORMER_DATA_OF: null,
        });
        let metadata = json!({
            "resourceVersion": secret.version.to_string(),
            "labels": labels,
            "annotations": { labels::INHERITED_FROM: from },
        });
        self.patch(secret, json!({ "metadata": metadata })).await
    }

    /// Applies a merge patch to the metadata of a Secret.
    pub(crate) async fn patch_secret_metadata(&self, secret: &Identity, patch: &Value) -> Result<Secret> {
        self.patch(secret, json!({ "metadata": patch })).await
    }

    /// Sets the owners of a Secret. Fails if the Secret changed after it was read.
    pub(crate) async fn set_secret_owners(
        &self,
        secret: &Secret,
        owners: &[OwnerReference],
    ) -> Result<Secret> {
        let metadata =
            json!({ "resourceVersion": secret.metadata.resource_version, "ownerReferences": owners });
        self.patch(&Identity::from_metadata(&secret.metadata), json!({ "metadata": metadata }))
            .await
    }

    /// Creates a Certificate.
    pub(crate) async fn create_certificate(&self, certificate: &Certificate) -> Result<()> {
        self.create::<Certificate, _>(certificate).await.map(drop)
    }

    /// Applies a merge patch to the labels and annotations of a Certificate, and of the Secret that cert-manager writes.
    pub(crate) async fn patch_certificate_metadata(&self, found: &Certificate, patch: &Value) -> Result<()> {
        let change = json!({ "metadata": patch, "spec": { "secretTemplate": patch } });
        self.patch::<Certificate>(&Identity::from_metadata(&found.metadata), change)
            .await
            .map(drop)
    }

    /// Updates the spec, labels and owners of an existing Certificate to match `desired`.
    pub(crate) async fn update_certificate(&self, found: &Certificate, desired: &Certificate) -> Result<()> {
        let metadata = json!({
            "labels": desired.metadata.labels,
            "ownerReferences": desired.metadata.owner_references,
        });
        let spec = patch::replacing(&json!(found.spec), json!(desired.spec));

        let change = json!({ "metadata": metadata, "spec": spec });
        self.patch::<Certificate>(&Identity::from_metadata(&found.metadata), change)
            .await
            .map(drop)
    }

    /// Asks cert-manager to issue a Certificate again, in the same way as `cmctl renew`. Does nothing while
    /// cert-manager is issuing it, or is waiting to try again.
    pub(crate) async fn renew_certificate(&self, found: &Certificate) -> Result<()> {
        let mut conditions = found.status.clone().unwrap_or_default().conditions;
        let is_issuing = conditions
            .iter()
            .any(|condition| condition.get("type").is_some_and(|kind| kind == "Issuing"));
        if is_issuing {
            return Ok(());
        }

        tracing::info!(certificate = found.name_any(), "renewing a certificate that would outlive its CA");
        conditions.push(json!({
            "type": "Issuing",
            "status": "True",
            "reason": "ManuallyTriggered",
            "message": "Quorate requested a renewal, because the CA expires before the certificate",
            "observedGeneration": found.metadata.generation,
            "lastTransitionTime": format!("{:.0}", jiff::Timestamp::now()),
        }));
        let metadata = json!({ "resourceVersion": found.metadata.resource_version });
        let change = Patch::Merge(json!({ "metadata": metadata, "status": { "conditions": conditions } }));

        let name = found.name_any();
        self.api::<Certificate>(&found.namespace().unwrap_or_default())
            .patch_status(&name, &PatchParams::default(), &change)
            .await
            .map(drop)
            .map_err(|source| failed::<Certificate>("renew", &name, source))
    }
}
