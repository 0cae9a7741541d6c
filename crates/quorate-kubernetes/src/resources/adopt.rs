//! The adoption of what a former cluster of the same name left: its volumes, and all the rest where its EtcdCluster was deleted
//! alone, by `kubectl delete --cascade=orphan`. Then the members run on, and are adopted as they are.

use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::{Admission, Desired, MemberName, Recipe, Transport, joining};
use serde_json::json;

use crate::{
    api_server::{cluster::ClusterObjects, patch},
    cache::{
        cached::{ClaimView, MemberView},
        partial_types::PersistentVolumeClaim,
    },
    certificates::Secrets,
    error::KubernetesError,
    labels, render,
};

/// How a member is made over an orphaned volume.
pub(crate) struct OverVolume<'d> {
    /// The spec of its new cluster.
    pub(crate) desired: &'d Desired,
    /// Whether no other volume is left.
    pub(crate) alone: bool,
    /// How the member is reached, and whom it trusts.
    pub(crate) transport: &'d Transport,
}

/// Adopts what there is of a member. Its claim is marked last: until then it counts as orphaned, so that whatever is
/// interrupted here is done again.
pub(crate) async fn adopt(
    objects: &ClusterObjects,
    secrets: &Secrets,
    name: &MemberName,
    over: OverVolume<'_>,
) -> Result<(), KubernetesError> {
    let cluster = objects.cluster()?;
    let claim = objects.claim(&name.0);
    match (objects.orphaned_members().iter().find(|one| one.identity.name == name.0), &claim) {
        (Some(member), _) => adopt_member(objects, secrets, &cluster, member).await?,
        // Its EtcdMember is there already; only the claim is not marked yet.
        (None, Some(_)) if objects.member(name).is_some() => {}
        (None, Some(claim)) => make_over(objects, &cluster, claim, over).await?,
        (None, None) => return Err(KubernetesError::NoSuchMember(name.clone())),
    }
    if let Some(claim) = claim.filter(|claim| claim.cluster_uid.as_ref() != Some(&objects.uid)) {
        // If its EtcdMember is lost, it is made again from what the claim says.
        let member = objects.existing_member(name)?;
        let transport = &member.object.spec.transport;
        let change = json!({ "metadata": {
            "labels": { labels::CLUSTER_UID: objects.uid },
            "annotations": { labels::TRANSPORT: render::transport_annotation(transport) },
        }});
        objects.writer.change::<PersistentVolumeClaim>(&claim.identity, change).await?;
    }
    Ok(())
}

/// Makes an EtcdMember over a claim that is there.
async fn make_over(
    objects: &ClusterObjects,
    cluster: &EtcdCluster,
    claim: &ClaimView,
    OverVolume { desired, alone, transport }: OverVolume<'_>,
) -> Result<(), KubernetesError> {
    let name = MemberName(claim.identity.name.clone());
    let version = claim.version.as_ref().and_then(|text| text.parse().ok()).unwrap_or(desired.version);
    let serial = claim.serial.unwrap_or_default();
    let members = objects.members();
    let options = joining(members.iter().map(|one| &one.object.spec.options), &desired.options);
    let recipe = Recipe { version, options, transport: transport.clone() };
    let mut member = render::member_spec(cluster, &name, serial, &recipe, Some(Admission::over_data()));
    if alone {
        member
            .metadata
            .annotations
            .get_or_insert_default()
            .insert(labels::ALONE.to_owned(), "true".to_owned());
    }
    Ok(objects.writer.make_member(&member).await?)
}

/// Makes a member that runs this cluster's own. Its Pod stays as it is.
async fn adopt_member(
    objects: &ClusterObjects,
    secrets: &Secrets,
    cluster: &EtcdCluster,
    member: &MemberView,
) -> Result<(), KubernetesError> {
    let secret = labels::member_secret(&member.identity.name);
    secrets.adopt(cluster, &secret, &render::owner(&member.object)).await?;
    let told = patch::replacing(&json!(member.object.spec.admission), json!(Admission::over_data()));
    let change = json!({
        "metadata": {
            "labels": { labels::CLUSTER_UID: objects.uid },
            "ownerReferences": [render::waiting_owner(cluster)],
        },
        "spec": { "clusterUid": objects.uid, "admission": told },
    });
    Ok(objects.writer.change::<EtcdMember>(&member.identity, change).await?)
}
