//! Parses an EtcdCluster: validates its spec and converts that to the planner's desired state.

use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdCluster, PinnedDefaults, Tls, validate};
use quorate_member as member;
use quorate_plan::{
    Admission, ConfigurationRecord, Desired, ProblemKind, Record, SecurityRecord, Side, Sides,
    certificates::Source,
    security::{Listeners, tls_source},
};

use super::{
    effective::EffectiveCluster,
    formed::{formed, parse_annotation, parse_own_annotation, record},
    parsed::ParsedCluster,
};
use crate::{
    api_server::cluster::ClusterObjects,
    cache::cached::{MemberView, PvcView, recorded_transport},
    error::KubernetesError,
    labels,
    render::{self, RestoreRequest},
};

/// Parses an annotation of an EtcdCluster as a timestamp.
pub(super) fn annotation(cluster: &EtcdCluster, name: &str) -> Option<Timestamp> {
    cluster.annotations().get(name)?.parse().ok()
}

impl ParsedCluster {
    /// Parses the cached EtcdCluster.
    pub(crate) fn from_cache(objects: &ClusterObjects) -> Result<Arc<Self>, KubernetesError> {
        Self::new(objects, EffectiveCluster::from_cache(objects)?)
    }

    /// Fails if the spec in effect is invalid.
    pub(crate) fn new(
        objects: &ClusterObjects,
        effective: EffectiveCluster,
    ) -> Result<Arc<Self>, KubernetesError> {
        let cluster = Arc::clone(&effective.cluster);
        let record = record(&cluster);
        let request = RestoreRequest::from_cluster(&*cluster).transpose();

        Ok(Arc::new(Self {
            desired: desired(objects, &effective, &record, request.as_ref().err())?,
            record,
            configurations: parse_own_annotation(&cluster, labels::CONFIGURATIONS).unwrap_or_default(),
            request: request.ok().flatten(),
            provenance: render::lineage(&cluster),
            cluster,
        }))
    }
}

/// Validates the spec in effect and returns the desired state. `request_error` is why the restore request is invalid.
fn desired(
    objects: &ClusterObjects,
    effective: &EffectiveCluster,
    record: &Record,
    request_error: Option<&serde_json::Error>,
) -> Result<Desired, KubernetesError> {
    let cluster = &*effective.cluster;
    let spec = effective.valid_spec(objects);
    let mut desired = validate::check(&objects.name, &spec).map_err(|problems| {
        let reason = problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        KubernetesError::Refused { name: objects.name.clone(), reason }
    })?;

    desired.tls = sources(objects, cluster);
    desired.adopt |= super::velero::adopts(objects, cluster);
    desired.joins &= super::velero::evidence::former_cluster(cluster).is_none();
    desired.rotate = rotation_request(cluster, record);
    desired.restores = render::first_data(cluster).is_some();

    desired.report(ProblemKind::Invalid, effective.not_applied.clone());
    if let Some(error) = request_error {
        let message = format!("annotation {} is not applied: {error}", labels::REPLACE_DATA);
        desired.report(ProblemKind::NotApplied, [message]);
    }

    let mut warnings = render::warnings(&spec);
    warnings.extend(validate::sample_key_warning(cluster.spec.backup.as_ref()));
    warnings.extend(objects.resource_defaults().advice(spec.pod_template.as_ref()));
    warnings.extend(kept_settings(cluster, &desired));
    desired.report(ProblemKind::Warning, warnings);

    desired.join_request = parse_own_annotation(cluster, labels::JOIN_REQUEST);
    if let Some(join) = record.open_join() {
        desired.hold_for(join);
    }

    desired.pod = Some(render::desired_pod(cluster, desired.version));
    desired.report(ProblemKind::Unfit, member::incompatibilities(&desired.options, desired.version));
    if effective.has_invalid_configuration {
        let message = "the members keep their settings until the spec is corrected";
        desired.report(ProblemKind::Unfit, [message.into()]);
    }

    Ok(desired)
}

/// Returns when a CA rotation was requested.
fn rotation_request(cluster: &EtcdCluster, record: &Record) -> Option<Timestamp> {
    let requested_at = annotation(cluster, labels::ROTATE)?;

    // During and after a migration, ignore a rotation request that predates the EtcdCluster. It came with a
    // copied manifest, and would retire the imported CA and invalidate its clients' certificates.
    let predates_cluster = cluster.creation_timestamp().is_some_and(|created| requested_at < created.0);
    if record.join.is_some() && predates_cluster {
        return None;
    }

    Some(requested_at)
}

/// Names the omitted fields for which the cluster keeps another value than a new cluster would get. Rolling back to
/// a spec without such a field does not undo its change.
fn kept_settings(cluster: &EtcdCluster, desired: &Desired) -> Vec<String> {
    let spec = &cluster.spec;
    let mut warnings = Vec::new();

    let version = desired.version.to_string();
    if spec.version.is_none() && version != PinnedDefaults::for_new_cluster().version {
        warnings.push(format!("spec.version is unset, so etcd stays at {version}"));
    }

    for side in Side::ALL {
        let is_unset = Tls::requested_source(spec.tls.as_ref(), side).is_none();
        if is_unset && *desired.tls.get(side) == Source::None {
            warnings.push(format!("spec.tls.{side}.mode is unset, so {side} TLS stays disabled"));
        }
    }

    warnings
}

/// Returns where the peer and client certificates come from.
pub(crate) fn sources(objects: &ClusterObjects, cluster: &EtcdCluster) -> Sides<Source> {
    let members = objects.members();
    let pvcs = objects.pvcs();

    let leftovers = pvcs
        .iter()
        .filter(|pvc| !objects.is_vanishing(pvc) && is_leftover(pvc, &members));
    let volumes: Vec<_> = leftovers.filter_map(|pvc| recorded_transport(pvc)).collect();
    let record = security_record(cluster);

    Sides::each(|side| {
        let listeners = Listeners {
            is_formed: formed(cluster).is_some(),
            members: members
                .iter()
                .map(|member| member.object.spec.transport.get(side).listen)
                .collect(),
            volumes: volumes.iter().map(|transport| transport.get(side).listen).collect(),
            was_plaintext: *record.plaintext.get(side),
        };
        tls_source(Tls::requested_source(cluster.spec.tls.as_ref(), side), &listeners)
    })
}

/// Returns how the cluster was last seen to be secured. One that Velero has restored is the same cluster with another UID.
pub(super) fn security_record(cluster: &EtcdCluster) -> SecurityRecord {
    let record: Option<ConfigurationRecord> = match super::velero::evidence::former_cluster(cluster) {
        Some(former) => parse_annotation(cluster, labels::CONFIGURATIONS, former.uid),
        None => parse_own_annotation(cluster, labels::CONFIGURATIONS),
    };
    record.unwrap_or_default().security
}

/// Returns whether a PVC has no member, or a member that has adopted its data.
fn is_leftover(pvc: &PvcView, members: &[Arc<MemberView>]) -> bool {
    let member = members.iter().find(|member| member.identity.name == pvc.identity.name);
    member.is_none_or(|member| member.object.spec.admission.as_ref().is_some_and(Admission::is_over_data))
}
