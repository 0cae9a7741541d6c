//! Renders object metadata: labels, owner references and fingerprints.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};
use quorate_api::{EtcdCluster, EtcdMember};

use super::common_metadata;
use crate::labels;

/// Returns the labels that identify a cluster's objects.
pub(super) fn cluster_labels(name: &str, uid: &str) -> BTreeMap<String, String> {
    [
        (labels::CLUSTER, name),
        (labels::CLUSTER_UID, uid),
        (labels::APP_NAME, "etcd"),
        (labels::APP_INSTANCE, name),
        (labels::APP_MANAGED_BY, "quorate"),
    ]
    .map(|(label, value)| (label.to_owned(), value.to_owned()))
    .into()
}

/// Returns the labels of a member's Pod, PVC and Secret.
pub(super) fn member_labels(member: &EtcdMember) -> BTreeMap<String, String> {
    let mut labels = cluster_labels(&member.spec.cluster, &member.spec.cluster_uid);
    labels.insert(labels::MEMBER.to_owned(), member.name_any());
    labels
}

/// Returns the label selector for a cluster's member Pods.
pub(super) fn selector(cluster: &str) -> BTreeMap<String, String> {
    [(labels::CLUSTER.to_owned(), cluster.to_owned())].into()
}

/// Returns the metadata of an object that the cluster owns.
pub(crate) fn for_cluster(name: String, cluster: &EtcdCluster) -> ObjectMeta {
    let mut metadata = ObjectMeta {
        name: Some(name),
        namespace: cluster.namespace(),
        labels: Some(cluster_labels(&cluster.name_any(), &uid(cluster))),
        owner_references: Some(vec![owner(cluster)]),
        ..ObjectMeta::default()
    };
    common_metadata::add(&mut metadata, &common_metadata::desired(cluster));
    metadata
}

/// Adds the common metadata of a member to one of its objects.
pub(super) fn inherit(object: &mut ObjectMeta, member: &EtcdMember) {
    common_metadata::add(object, &common_metadata::applied(&member.metadata));
}

/// Returns an object's UID, or an empty string if the object has not been created yet.
pub(super) fn uid(object: &impl ResourceExt) -> String {
    object.uid().unwrap_or_default()
}

/// Returns a controller reference to `owner` that does not block `kubectl delete --cascade=foreground`.
pub(crate) fn owner<K: Resource<DynamicType = ()>>(owner: &K) -> OwnerReference {
    OwnerReference { block_owner_deletion: Some(false), ..blocking_owner(owner) }
}

/// Returns a controller reference that blocks foreground deletion, for the objects that run or store a
/// cluster.
///
/// Use it only on objects that the operator may delete. With `OwnerReferencesPermissionEnforcement`, as on
/// OpenShift, changing the owner references of an existing object requires that permission.
pub(crate) fn blocking_owner<K: Resource<DynamicType = ()>>(owner: &K) -> OwnerReference {
    blocking_reference::<K>(owner.name_any(), uid(owner))
}

/// Like [`blocking_owner`], for an owner of which only the name and UID are known.
pub(super) fn blocking_reference<K: Resource<DynamicType = ()>>(name: String, uid: String) -> OwnerReference {
    OwnerReference {
        api_version: K::api_version(&()).into_owned(),
        kind: K::kind(&()).into_owned(),
        name,
        uid,
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Returns a member's owner references with `blockOwnerDeletion` set on the cluster's reference, or `None` if
/// no change is needed. Earlier releases did not set it.
pub(crate) fn owners_to_wait(member: &EtcdMember) -> Option<Vec<OwnerReference>> {
    let mut owners = member.owner_references().to_vec();
    let cluster = owners.iter_mut().find(|owner| owner.uid == member.spec.cluster_uid)?;
    if cluster.block_owner_deletion == Some(true) {
        return None;
    }

    cluster.block_owner_deletion = Some(true);
    Some(owners)
}

/// Stores a fingerprint in an object's annotations.
pub(super) fn set_fingerprint(meta: &mut ObjectMeta, fingerprint: String) {
    meta.annotations
        .get_or_insert_default()
        .insert(labels::FINGERPRINT.to_owned(), fingerprint);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_the_reference_to_the_cluster_is_made_blocking() {
        let owner = |uid: &str, waits| json!({ "apiVersion": "v1", "kind": "K", "name": "n", "uid": uid, "blockOwnerDeletion": waits });
        let owners = |owners: &[Value]| {
            let spec = json!({ "cluster": "demo", "clusterUid": "c", "serial": 1, "version": "3.6.16", "image": "etcd" });
            let member = json!({ "metadata": { "name": "demo-a", "ownerReferences": owners }, "spec": spec });
            owners_to_wait(&serde_json::from_value(member).unwrap()).map(|owners| json!(owners))
        };
        let other = owner("o", false);
        assert_eq!(owners(&[other.clone(), owner("c", false)]), Some(json!([other, owner("c", true)])));
        assert_eq!(owners(&[owner("c", true)]), None);
        assert_eq!(owners(&[other]), None);
    }
}
