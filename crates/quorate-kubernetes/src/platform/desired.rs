//! The spec of an EtcdCluster, checked, in the words of the plan.

use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdCluster, Kept, Tls, validate};
use quorate_member as member;
use quorate_plan::{Admission, Desired, Sides, certificates::Source};

use super::formed::{formed, own_json, record};
use crate::{
    api_server::cluster::ClusterObjects,
    cache::cached::{ClaimView, MemberView},
    error::KubernetesError,
    labels, render,
};

/// The time that an annotation of an EtcdCluster says.
pub(super) fn annotation(cluster: &EtcdCluster, name: &str) -> Option<Timestamp> {
    cluster.annotations().get(name)?.parse().ok()
}

/// The spec, checked, in the words of the plan.
pub(crate) fn desired(objects: &ClusterObjects, cluster: &EtcdCluster) -> Result<Desired, KubernetesError> {
    let record = record(cluster);
    let spec = cluster.spec.completed(
        kept(objects).unwrap_or_else(|| record.join().map_or_else(Kept::of_new_cluster, Kept::of_join)),
    );
    let mut desired = validate::check(&objects.name, &spec).map_err(|problems| {
        let why = problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        KubernetesError::Refused { name: objects.name.clone(), why }
    })?;
    desired.tls = sources(objects, cluster);
    // One that came with a copied manifest would end an older authority that is taken over, and its clients' certificates.
    let made = cluster.creation_timestamp().filter(|_| record.join.is_some()).map(|time| time.0);
    desired.rotate = annotation(cluster, labels::ROTATE).filter(|asked| Some(*asked) >= made);
    desired.restores = render::first_data(cluster).is_some();
    desired.not_applied = render::not_applied(&cluster.spec);
    if let Some(Err(why)) = render::data_request(cluster) {
        desired.not_applied.push(format!("the annotation {} is not applied: {why}", labels::REPLACE_DATA));
    }
    desired.warnings = render::warnings(&spec);
    desired.join_request = own_json(cluster, labels::JOIN_REQUEST);
    if let Some(join) = record.open_join() {
        desired.hold_for(join);
    }
    desired.unfit = member::unfit(&desired.options, desired.version);
    desired.not_applied.extend(desired.unfit.iter().cloned());
    Ok(desired)
}

/// What the members have of that which a spec may leave open. The newest version counts: while it is being changed, only some
/// have it.
fn kept(objects: &ClusterObjects) -> Option<Kept> {
    let members = objects.members();
    let of_members = members.iter().map(|one| one.object.spec.version);
    // A volume keeps its version when everything else of a member is gone.
    let claims = objects.claims();
    let own = claims.iter().filter(|claim| claim.cluster_uid.as_ref() == Some(&objects.uid));
    let version = of_members.chain(own.filter_map(|claim| claim.version.as_ref()?.parse().ok())).max()?;
    let oldest = members.iter().min_by_key(|one| one.object.spec.serial);
    Some(Kept::of_members(version, &oldest.map(|one| one.object.spec.options.clone()).unwrap_or_default()))
}

/// Who the certificates of each side are from.
pub(crate) fn sources(objects: &ClusterObjects, cluster: &EtcdCluster) -> Sides<Source> {
    let members = objects.members();
    // Volumes that are being deleted are no more than an attempt to form that was thrown away.
    let left = |claim: &&Arc<ClaimView>| {
        let member = members.iter().find(|one| one.identity.name == claim.identity.name);
        let over_data = |told: &Admission| told.is_over_data();
        let returns = |one: &Arc<MemberView>| one.object.spec.admission.as_ref().is_some_and(over_data);
        !claim.identity.deleting && member.is_none_or(returns)
    };
    let claims = objects.claims();
    Sides::each(|side| {
        let members: Vec<_> = members.iter().map(|one| one.object.spec.transport.get(side).listen).collect();
        let left: Vec<_> = claims.iter().filter(left).map(|one| one.transport.get(side).listen).collect();
        let asked = Tls::asked(cluster.spec.tls.as_ref(), side);
        Source::of(asked, formed(cluster).is_some(), &members, &left)
    })
}
