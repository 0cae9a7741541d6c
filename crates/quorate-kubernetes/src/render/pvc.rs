//! Renders a member's PVC.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements},
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};
use kube::ResourceExt;
use quorate_api::{
    ClaimMetadata, ClaimSpec, DEFAULT_MODE, DEFAULT_VOLUME_SIZE, EtcdCluster, EtcdMember, Storage,
};
use quorate_plan::Transport;

use super::{hash, meta};
use crate::labels;

/// Renders a member's PVC, which has the member's name. Returns `None` if the member uses an emptyDir.
///
/// By default the PVC of a formed cluster has no owner, so the data survives an accidental deletion of other objects. With
/// `deletionPolicy: Delete`, the EtcdCluster owns it, as a StatefulSet can own its PVCs.
pub fn pvc(member: &EtcdMember) -> Option<PersistentVolumeClaim> {
    let spec = match &member.spec.storage {
        Some(storage) if storage.empty_dir.is_some() => return None,
        Some(storage) => storage.volume_claim_template.as_ref().map(|template| &template.spec),
        None => None,
    };

    let owner = is_delete_policy(member.spec.deletion_policy.as_deref()).then(|| {
        vec![meta::blocking_reference::<EtcdCluster>(
            member.spec.cluster.clone(),
            member.spec.cluster_uid.clone(),
        )]
    });

    let mut labels = meta::member_labels(member);
    // Argo CD and similar tools treat an ownerless object with this label as their own, and prune it.
    labels.remove(labels::APP_INSTANCE);
    let user_metadata = pvc_metadata(member.spec.storage.as_ref()).unwrap_or_default();
    labels.extend(user_metadata.labels);

    let mut annotations = BTreeMap::from([
        (labels::SERIAL.to_owned(), member.spec.serial.to_string()),
        (labels::VERSION.to_owned(), member.spec.version.to_string()),
    ]);
    if let Some(transport) = transport_annotation(&member.spec.transport) {
        annotations.insert(labels::TRANSPORT.to_owned(), transport);
    }
    annotations.extend(user_metadata.annotations);

    let mut metadata = ObjectMeta {
        name: Some(member.name_any()),
        namespace: member.namespace(),
        labels: Some(labels),
        annotations: Some(annotations),
        owner_references: owner,
        ..ObjectMeta::default()
    };
    meta::inherit(&mut metadata, member);

    Some(PersistentVolumeClaim { metadata, spec: Some(pvc_spec(spec)), status: None })
}

/// Returns the PVC labels and annotations from the spec, without the reserved `quorate.dev/` keys. Adds a
/// fingerprint annotation that shows whether a PVC is up to date.
pub(crate) fn pvc_metadata(storage: Option<&Storage>) -> Option<ClaimMetadata> {
    let mut user_metadata = storage?.volume_claim_template.as_ref()?.metadata.clone()?;
    for entries in [&mut user_metadata.labels, &mut user_metadata.annotations] {
        entries.retain(|name, _| !name.starts_with("quorate.dev/"));
    }

    let fingerprint = hash::fingerprint(&user_metadata);
    user_metadata.annotations.insert(labels::FINGERPRINT.to_owned(), fingerprint);
    Some(user_metadata)
}

/// Returns whether the spec asks for the PVCs to be deleted with the cluster.
pub(crate) fn deletes_pvcs_with(cluster: &EtcdCluster) -> bool {
    is_delete_policy(cluster.spec.deletion_policy.as_deref())
}

/// Returns whether the deletion policy is `Delete`. The default is `Retain`.
fn is_delete_policy(policy: Option<&str>) -> bool {
    policy == Some("Delete")
}

/// Returns the value of the annotation [`labels::TRANSPORT`], or `None` for a member without TLS.
pub(crate) fn transport_annotation(transport: &Transport) -> Option<String> {
    if transport.is_default() {
        return None;
    }
    serde_json::to_string(transport).ok()
}

fn pvc_spec(spec: Option<&ClaimSpec>) -> PersistentVolumeClaimSpec {
    let modes = spec.map(|spec| spec.access_modes.clone()).filter(|modes| !modes.is_empty());
    let size = spec.map_or(DEFAULT_VOLUME_SIZE, |spec| &spec.resources.requests.storage.0);

    PersistentVolumeClaimSpec {
        access_modes: Some(modes.unwrap_or_else(|| vec![DEFAULT_MODE.to_owned()])),
        storage_class_name: spec.and_then(|spec| spec.storage_class_name.clone()),
        resources: Some(VolumeResourceRequirements {
            requests: Some([("storage".to_owned(), Quantity(size.to_owned()))].into()),
            limits: None,
        }),
        ..PersistentVolumeClaimSpec::default()
    }
}
