//! An object that a cluster has once: made where it is missing, changed where it is not as it should be.

use std::fmt::Debug;

use k8s_openapi::{Metadata, NamespaceResourceScope, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::ResourceExt;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    api_server::cluster::ClusterObjects,
    cache::{cached::ObjectView, managed_fields::applied, store::Store},
    error::KubernetesError,
    labels,
};

/// Makes an object, or changes it to what is wanted; nothing is written while it is that. `store` has those of its kind.
///
/// # Errors
/// When the API server refuses, or the object is somebody else's.
pub(crate) async fn ensure<K>(
    objects: &ClusterObjects,
    store: &Store<ObjectView>,
    wanted: &K,
) -> Result<(), KubernetesError>
where
    K: Metadata<Ty = ObjectMeta>
        + k8s_openapi::Resource<Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Serialize,
{
    let name = wanted.name_any();
    let found = store.get(&objects.namespace, &name);
    let foreign = match &found {
        // That of a deleted cluster of this name; the garbage collector is about to take it.
        Some(found) => found.owner.as_ref().is_some_and(|uid| *uid != objects.uid),
        None => objects.writer.foreign::<K>(&objects.namespace, &name).await?,
    };
    if foreign {
        return Err(KubernetesError::Foreign { kind: K::KIND, name });
    }
    if found.is_none_or(|found| is_due(&found, wanted)) {
        objects.writer.apply_to(store, wanted).await?;
    }
    Ok(())
}

/// Whether an object that is there has to be written.
fn is_due(found: &ObjectView, wanted: &(impl ResourceExt + Serialize)) -> bool {
    // Its EtcdCluster was deleted alone.
    let orphaned = found.owner.is_none();
    let made_otherwise = found.fingerprint.as_ref() != wanted.annotations().get(labels::FINGERPRINT);
    let changed = found.owned.is_some() && found.owned != applied(wanted);
    orphaned || made_otherwise || changed
}
