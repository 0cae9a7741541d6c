//! The claim of a member's volume.

use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements},
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};
use kube::ResourceExt;
use quorate_api::{ClaimMetadata, ClaimSpec, DEFAULT_MODE, EtcdCluster, EtcdMember, Storage};
use quorate_plan::Transport;

use super::meta;
use crate::labels;

/// The size of a volume that the spec says nothing about.
const DEFAULT_SIZE: &str = "10Gi";

/// The claim of a member, under its name; `None` when it keeps its data in an emptyDir.
///
/// Nothing owns it, so that the data outlives whatever is deleted by mistake; only with the deletionPolicy Delete it goes
/// with the EtcdCluster, as the claims of a StatefulSet do.
pub fn claim(member: &EtcdMember) -> Option<PersistentVolumeClaim> {
    let spec = match &member.spec.storage {
        Some(storage) if storage.empty_dir.is_some() => return None,
        Some(storage) => storage.volume_claim_template.as_ref().map(|template| &template.spec),
        None => None,
    };
    let owner = goes(member.spec.deletion_policy.as_deref()).then(|| {
        vec![meta::waits::<EtcdCluster>(member.spec.cluster.clone(), member.spec.cluster_uid.clone())]
    });
    let mut labels = meta::member_labels(member);
    // Argo CD, among others, takes an object without an owner that bears it for one of its own, and deletes it with the rest.
    labels.remove(labels::APP_INSTANCE);
    let more = claim_metadata(member.spec.storage.as_ref()).unwrap_or_default();
    labels.extend(more.labels);
    let annotations = [
        (labels::SERIAL, Some(member.spec.serial.to_string())),
        (labels::VERSION, Some(member.spec.version.to_string())),
        (labels::TRANSPORT, transport_annotation(&member.spec.transport)),
    ];
    let annotations = annotations.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?)));
    Some(PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(member.name_any()),
            namespace: member.namespace(),
            labels: Some(labels),
            annotations: Some(annotations.chain(more.annotations).collect()),
            owner_references: owner,
            ..ObjectMeta::default()
        },
        spec: Some(claim_spec(spec)),
        status: None,
    })
}

/// The labels and annotations that the spec gives to claims, but for those of the operator, with a mark by which a claim is known
/// to have them.
pub fn claim_metadata(storage: Option<&Storage>) -> Option<ClaimMetadata> {
    let mut more = storage?.volume_claim_template.as_ref()?.metadata.clone()?;
    for entries in [&mut more.labels, &mut more.annotations] {
        entries.retain(|name, _| !name.starts_with("quorate.dev/"));
    }
    let mark = meta::fingerprint(&more);
    more.annotations.insert(labels::FINGERPRINT.to_owned(), mark);
    Some(more)
}

/// Whether the claims of a cluster go with it, as its spec says now.
pub fn claims_go_with(cluster: &EtcdCluster) -> bool {
    goes(cluster.spec.deletion_policy.as_deref())
}

/// Retain is what a spec that says nothing means.
fn goes(policy: Option<&str>) -> bool {
    policy == Some("Delete")
}

/// What the annotation [`labels::TRANSPORT`] says; `None` for plain text.
pub fn transport_annotation(transport: &Transport) -> Option<String> {
    let written = (!transport.is_default()).then(|| serde_json::to_string(transport));
    written.and_then(Result::ok)
}

fn claim_spec(spec: Option<&ClaimSpec>) -> PersistentVolumeClaimSpec {
    let modes = spec.map(|spec| spec.access_modes.clone()).filter(|modes| !modes.is_empty());
    let size = spec.map_or(DEFAULT_SIZE, |spec| &spec.resources.requests.storage.0);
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
