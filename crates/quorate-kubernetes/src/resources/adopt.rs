//! Adopts the objects that a former cluster of the same name left behind.
//!
//! Usually these are only PVCs. After `kubectl delete --cascade=orphan`, the members are still running, and
//! are adopted without a restart.

use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::{Admission, MemberName, MemberTemplate, PodSettings};
use serde_json::json;

use crate::{
    api_server::{cluster::ClusterObjects, patch},
    cache::{
        cached::{MemberView, PvcView},
        partial_types::PersistentVolumeClaim,
    },
    certificates::Secrets,
    error::KubernetesError,
    labels, render,
};

/// Returns whether Velero created an EtcdMember and it has not had a Pod of its own since.
pub(crate) fn is_restored(objects: &ClusterObjects, member: &MemberView) -> bool {
    let pod = objects.pod(&member.identity.name);
    let has_own_pod = pod.is_some_and(|pod| pod.owner.as_ref() == Some(&member.identity.uid));
    labels::velero_restore(member.object.labels()).is_some() && !has_own_pod
}

/// The settings for a member that is created on an orphaned volume.
pub(crate) struct AdoptedVolume<'d> {
    /// The member's template. The version that the PVC records takes precedence.
    pub(crate) template: &'d MemberTemplate,
    /// Whether this is the only remaining volume.
    pub(crate) is_sole_volume: bool,
    /// The member's Pod settings.
    pub(crate) pod: &'d PodSettings,
}

/// Adopts the remaining objects of a member. The PVC is labeled last. Until then it counts as orphaned, so an
/// interrupted adoption is retried.
pub(crate) async fn adopt(
    objects: &ClusterObjects,
    secrets: &Secrets,
    cluster: &EtcdCluster,
    name: &MemberName,
    volume: AdoptedVolume<'_>,
) -> Result<(), KubernetesError> {
    let pvc = objects.pvc(&name.0);
    let orphan = objects
        .orphaned_members()
        .into_iter()
        .find(|member| member.identity.name == name.0);

    match (&orphan, &pvc) {
        // Velero created the EtcdMember during this pass. The next pass deletes it and adopts the PVC.
        (Some(member), _) if is_restored(objects, member) => return Ok(()),
        (Some(member), _) => adopt_member(objects, secrets, cluster, member).await?,
        // The EtcdMember already exists, and only the PVC's label is missing.
        (None, Some(_)) if objects.member(name).is_some() => {}
        (None, Some(pvc)) => create_on_pvc(objects, cluster, pvc, volume).await?,
        (None, None) => return Err(KubernetesError::NoSuchMember(name.clone())),
    }

    if let Some(pvc) = pvc
        && pvc.cluster_uid.as_ref() != Some(&objects.uid)
    {
        adopt_secret_and_pvc(objects, secrets, cluster, name, &pvc).await?;
    }
    Ok(())
}

async fn adopt_secret_and_pvc(
    objects: &ClusterObjects,
    secrets: &Secrets,
    cluster: &EtcdCluster,
    name: &MemberName,
    pvc: &PvcView,
) -> Result<(), KubernetesError> {
    let member = objects.existing_member(name)?;
    let secret = labels::member_secret(&name.0);
    secrets.adopt(cluster, &secret, &render::owner(&member.object)).await?;

    // If the EtcdMember is lost, it is recreated from the PVC's annotations.
    let transport = &member.object.spec.transport;
    let change = json!({ "metadata": {
        "labels": { labels::CLUSTER_UID: objects.uid },
        "annotations": { labels::TRANSPORT: render::transport_annotation(transport) },
    }});
    Ok(objects.writer.change::<PersistentVolumeClaim>(&pvc.identity, change).await?)
}

/// Creates an EtcdMember for an existing PVC.
async fn create_on_pvc(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    pvc: &PvcView,
    AdoptedVolume { template, is_sole_volume, pod }: AdoptedVolume<'_>,
) -> Result<(), KubernetesError> {
    let name = MemberName(pvc.identity.name.clone());
    let version = pvc
        .version
        .as_ref()
        .and_then(|text| text.parse().ok())
        .unwrap_or(template.version);
    let serial = pvc.serial.unwrap_or_default();

    let member_template = MemberTemplate { version, ..template.clone() };
    let mut member =
        render::new_member(cluster, &name, serial, &member_template, pod, Some(Admission::over_data()));
    objects.resource_defaults().mark(&mut member);
    if is_sole_volume {
        member
            .annotations_mut()
            .insert(labels::SOLE_VOLUME.to_owned(), "true".to_owned());
    }

    Ok(objects.writer.create_member(&member).await?)
}

/// Makes this cluster the owner of a running member. The Pod is not changed.
async fn adopt_member(
    objects: &ClusterObjects,
    secrets: &Secrets,
    cluster: &EtcdCluster,
    member: &MemberView,
) -> Result<(), KubernetesError> {
    let secret = labels::member_secret(&member.identity.name);
    secrets.adopt(cluster, &secret, &render::owner(&member.object)).await?;

    let admission = patch::replacing(&json!(member.object.spec.admission), json!(Admission::over_data()));
    let change = json!({
        "metadata": {
            "labels": { labels::CLUSTER_UID: objects.uid },
            "ownerReferences": [render::blocking_owner(cluster)],
        },
        "spec": { "clusterUid": objects.uid, "admission": admission },
    });
    Ok(objects.writer.change::<EtcdMember>(&member.identity, change).await?)
}
