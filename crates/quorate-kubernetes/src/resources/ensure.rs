//! Creates or updates a per-cluster object, such as a Service or the PodDisruptionBudget.

use std::fmt::Debug;

use k8s_openapi::{Metadata, NamespaceResourceScope, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::ResourceExt;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    api_server::cluster::ClusterObjects,
    cache::{cached::ObjectView, managed_fields::applied_field_count, store::Store},
    error::KubernetesError,
    labels,
};

/// Creates or updates an object. Writes nothing if it is up to date. `store` is the cache for its kind.
///
/// # Errors
/// Fails if the API server rejects the request, or the existing object does not belong to this cluster.
pub(crate) async fn ensure<K>(
    objects: &ClusterObjects,
    store: &Store<ObjectView>,
    desired: &K,
) -> Result<(), KubernetesError>
where
    K: Metadata<Ty = ObjectMeta>
        + k8s_openapi::Resource<Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Serialize,
{
    let name = desired.name_any();
    let found = store.get(&objects.namespace, &name);

    let is_foreign = match &found {
        // The object belongs to a deleted cluster of the same name, and is about to be garbage collected.
        Some(found) => found.owner.as_ref().is_some_and(|uid| *uid != objects.uid),
        None => objects.writer.foreign::<K>(&objects.namespace, &name).await?,
    };
    if is_foreign {
        return Err(KubernetesError::Foreign { kind: K::KIND, name });
    }

    if found.is_none_or(|found| needs_update(&found, desired)) {
        objects.writer.apply_to(store, desired).await?;
    }
    Ok(())
}

/// Returns whether an existing object needs an update.
fn needs_update(found: &ObjectView, desired: &(impl ResourceExt + Serialize)) -> bool {
    // Its EtcdCluster was deleted with `--cascade=orphan`.
    let is_orphaned = found.owner.is_none();
    let is_outdated = found.fingerprint.as_ref() != desired.annotations().get(labels::FINGERPRINT);
    let was_edited = found.owned.is_some() && found.owned != applied_field_count(desired);
    is_orphaned || is_outdated || was_edited
}
