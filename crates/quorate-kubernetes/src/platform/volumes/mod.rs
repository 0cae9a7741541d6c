//! Manages member volumes: detects permanent loss, expands PVCs and applies the deletion policy.

pub(super) mod compare;
mod nodes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{EtcdCluster, EtcdMember, Quantity};
use quorate_plan::{Admission, Member, Process};
use serde_json::json;

use self::compare::VolumeChange;
use super::formed::formed;
use crate::{
    api_server::writes::ApiWriter,
    cache::{
        cached::{MemberView, PodView, PvcView},
        partial_types::{PersistentVolumeClaim, StorageClass},
    },
    error::CallError,
    labels, render,
};

/// How long a lookup of a volume or a StorageClass is cached. Both change rarely.
const CACHE_TTL: Duration = Duration::from_secs(20);

/// Caches which volumes are lost, and which StorageClasses exist and allow expansion.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    locations: LookupCache<VolumeLocation>,
    classes: LookupCache<Option<StorageClass>>,
}

/// Where the volume of an unschedulable Pod is.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumeLocation {
    /// Why the volume is permanently unreachable, or `None` if it may come back.
    pub lost_reason: Option<String>,
    /// The node of a local volume.
    pub node: Option<String>,
}

/// Cached lookups by object name: the time of the lookup, and its result.
#[derive(Debug, Default)]
pub(super) struct LookupCache<T>(Mutex<BTreeMap<String, (Instant, T)>>);

impl<T: Clone> LookupCache<T> {
    /// Returns the cached result, or awaits the lookup if that has expired. If the lookup fails, the last result
    /// stands.
    pub(super) async fn get(
        &self,
        name: &str,
        lookup: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let cached = self.0.lock().get(name).cloned();
        if let Some((at, response)) = &cached
            && at.elapsed() < CACHE_TTL
        {
            return Ok(response.clone());
        }

        let response = match lookup.await {
            Ok(response) => response,
            Err(error) => return cached.map(|(_, last)| last).ok_or(error),
        };

        let mut cache = self.0.lock();
        cache.retain(|_, (at, _)| at.elapsed() < CACHE_TTL);
        cache.insert(name.to_owned(), (Instant::now(), response.clone()));
        Ok(response)
    }
}

/// The differences between the members' storage and the spec.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Storage {
    /// The members that need a new volume, by name, each with a description of the difference.
    pub misplaced: BTreeMap<String, String>,
    /// A message for each change that is pending or has failed.
    pub refused: BTreeSet<String>,
    /// The size of a new volume in bytes, for each misplaced member whose volume is larger.
    pub shrinking: BTreeMap<String, u64>,
    /// A message if the StorageClass in the spec does not exist.
    pub missing_class: Option<String>,
}

impl Storage {
    /// Asks for a new volume, unless the member's PVC was requested exactly as its successor's would be.
    fn replace(&mut self, member: &MemberView, cluster: &EtcdCluster, reason: String) {
        let name = &member.identity.name;
        let spec = &member.object.spec;
        let desired = cluster.spec.storage.as_ref();

        let is_adopted = spec.admission.as_ref().is_some_and(Admission::is_over_data);
        let was_expanded = satisfied_size(member)
            .is_some_and(|size| Some(size) != quorate_api::Storage::volume_size(desired));
        if is_adopted || was_expanded || compare::volume_spec_differs(spec.storage.as_ref(), desired) {
            self.misplaced.insert(name.clone(), reason);
        } else {
            self.shrinking.remove(name);
            self.refused.insert(format!(
                "the API server altered the PVC of {name}: {reason}; adapt spec.storage, or fix the mutating admission \
                 and then run `quorate replace {name}`"
            ));
        }
    }

    /// Adds these facts to the observed members.
    pub(crate) fn complete(&self, members: &mut [Member]) {
        for member in members {
            member.shrinks_to = self.shrinking.get(&member.name.0).copied();

            // The scheduler reports only that the PVC is not bound.
            if member.admission.is_none()
                && let Process::Blocked { reason, .. } = &mut member.process
                && let Some(cause) = &self.missing_class
            {
                reason.clone_from(cause);
            }
        }
    }
}

/// Returns the size in [`labels::VOLUME_SIZE`].
fn satisfied_size(member: &MemberView) -> Option<Quantity> {
    member.object.annotations().get(labels::VOLUME_SIZE).cloned().map(Quantity)
}

/// Returns a member's PVC, and how its storage compares with the spec.
fn compare_with_spec<'c>(
    member: &MemberView,
    pvcs: &'c [Arc<PvcView>],
    cluster: &EtcdCluster,
) -> (Option<&'c PvcView>, VolumeChange) {
    let pvc = pvcs
        .iter()
        .map(Arc::as_ref)
        .find(|pvc| pvc.identity.name == member.identity.name && !pvc.identity.deleting);
    let desired = cluster.spec.storage.as_ref();

    // A shrink replaces the member, so it takes precedence over every other difference.
    if let Some(existing) = pvc
        && let Some(size) = satisfied_size(member)
        && let Some(desired) = desired
        && let Some(shrink) = compare::shrink_by_replacement(existing, &size, desired)
    {
        return (pvc, shrink);
    }

    (pvc, compare::required_change(member.object.spec.storage.as_ref(), pvc, desired))
}

/// Returns whether a PVC is bound to a volume that exists on one node only. Without permission to read volumes,
/// no volume counts as local.
pub(super) async fn is_local(writer: &ApiWriter, pvc: &PvcView) -> Result<bool, CallError> {
    let Some(name) = &pvc.volume else {
        return Ok(false);
    };

    match writer.volume(name).await {
        Ok(volume) => Ok(volume.is_some_and(|volume| !nodes::node_labels(&volume).is_empty())),
        Err(error) if error.is_forbidden() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the zone of a volume, if no node there is in service. The disk is not lost, because the zone can get new nodes.
pub(super) async fn zone_without_nodes(writer: &ApiWriter, volume: &str) -> Option<String> {
    let (label, zone) = nodes::zone_label(&writer.volume(volume).await.ok()??)?;
    let zone_nodes = writer.nodes(&label, &zone).await.ok()?;
    zone_nodes.iter().all(nodes::is_out_of_service).then_some(zone)
}

async fn look_up_location(writer: &ApiWriter, volume: &str) -> Result<VolumeLocation, CallError> {
    let Some(persistent_volume) = writer.volume(volume).await? else {
        let reason = format!("the volume {volume} of its PVC no longer exists");
        return Ok(VolumeLocation { lost_reason: Some(reason), node: None });
    };

    let mut nodes_by_label = BTreeMap::new();
    for (label, value) in nodes::node_labels(&persistent_volume) {
        let matching = writer.nodes(&label, &value).await?;
        nodes_by_label.insert((label, value), matching);
    }

    if let Some(reason) = nodes::lost_reason(&nodes_by_label) {
        let reason = format!("its volume {volume} is on node {reason}");
        return Ok(VolumeLocation { lost_reason: Some(reason), node: None });
    }

    let node = nodes_by_label.values().flatten().next().map(ResourceExt::name_any);
    Ok(VolumeLocation { lost_reason: None, node })
}

/// Returns a message for each failure.
async fn apply_deletion_policy(
    writer: &ApiWriter,
    cluster: &EtcdCluster,
    pvcs: &[Arc<PvcView>],
) -> Vec<String> {
    let goes_with_cluster = render::deletes_pvcs_with(cluster);
    // The cluster owns its first PVCs until it has formed.
    if !goes_with_cluster && formed(cluster).is_none() {
        return Vec::new();
    }

    let outdated = pvcs
        .iter()
        .filter(|pvc| pvc.goes_with_cluster != goes_with_cluster && !pvc.identity.deleting);

    let mut failures = Vec::new();
    for pvc in outdated {
        let owner = render::blocking_owner(cluster);
        if let Err(error) = writer.set_pvc_owner(&pvc.identity, &owner, goes_with_cluster).await {
            let policy = cluster.spec.deletion_policy.as_deref().unwrap_or("Retain");
            failures.push(format!("spec.deletionPolicy: {policy} is not applied: {error}"));
        }
    }

    failures
}

/// Returns a message for each failure.
async fn apply_pvc_metadata(writer: &ApiWriter, cluster: &EtcdCluster, pvcs: &[Arc<PvcView>]) -> Vec<String> {
    let Some(metadata) = render::pvc_metadata(cluster.spec.storage.as_ref()) else {
        return Vec::new();
    };
    let fingerprint = metadata.annotations.get(labels::FINGERPRINT);

    let mut failures = Vec::new();
    for pvc in pvcs.iter().filter(|pvc| pvc.fingerprint.as_ref() != fingerprint) {
        let patch = json!({ "metadata": metadata });
        if let Err(error) = writer.change::<PersistentVolumeClaim>(&pvc.identity, patch).await {
            failures.push(error.to_string());
        }
    }

    failures
}

/// Raises [`labels::VOLUME_SIZE`] once a member's volume has reached the size in the spec.
async fn record_satisfied_size(
    writer: &ApiWriter,
    cluster: &EtcdCluster,
    member: &MemberView,
    pvc: &PvcView,
) -> Result<(), CallError> {
    if let Some(size) = quorate_api::Storage::volume_size(cluster.spec.storage.as_ref())
        && compare::is_new_maximum(pvc, satisfied_size(member), &size)
    {
        let patch = json!({ "metadata": { "annotations": { labels::VOLUME_SIZE: size } } });
        writer.change::<EtcdMember>(&member.identity, patch).await?;
    }
    Ok(())
}

impl Volumes {
    /// Returns where a member's volume is. Checks only while the Pod is unschedulable.
    ///
    /// A volume is lost if its PV was deleted, or if it is local to a node that was deleted or marked as out of
    /// service. A failed request proves nothing.
    pub(crate) async fn locate(
        &self,
        writer: &ApiWriter,
        pod: Option<&PodView>,
        pvc: Option<&PvcView>,
    ) -> VolumeLocation {
        let is_unschedulable = pod.is_some_and(|pod| pod.unschedulable.is_some());
        if !is_unschedulable {
            return VolumeLocation::default();
        }
        let Some(volume) = pvc.and_then(|pvc| pvc.volume.as_ref()) else {
            return VolumeLocation::default();
        };

        let lookup = async { Ok(look_up_location(writer, volume).await.unwrap_or_default()) };
        self.locations.get(volume, lookup).await.unwrap_or_default()
    }

    /// Applies the spec's deletion policy, PVC metadata and size to the PVCs. A PVC grows only if its
    /// StorageClass allows expansion. Returns a message for each failure.
    pub(crate) async fn ensure(
        &self,
        writer: &ApiWriter,
        cluster: &EtcdCluster,
        members: &[Arc<MemberView>],
        pvcs: &[Arc<PvcView>],
    ) -> BTreeSet<String> {
        let mut failures = BTreeSet::new();
        failures.extend(apply_deletion_policy(writer, cluster, pvcs).await);
        failures.extend(apply_pvc_metadata(writer, cluster, pvcs).await);

        for member in members {
            let (Some(pvc), change) = compare_with_spec(member, pvcs, cluster) else {
                continue;
            };

            if let Err(error) = record_satisfied_size(writer, cluster, member, pvc).await {
                failures.insert(error.to_string());
            }
            if let Err(error) = self.resize(writer, pvc, change).await {
                failures.insert(error.to_string());
            }
        }

        failures
    }

    async fn resize(&self, writer: &ApiWriter, pvc: &PvcView, change: VolumeChange) -> Result<(), CallError> {
        let size = match change {
            VolumeChange::Expand { wanted: desired, .. }
                if self.expansion_obstacle(writer, pvc).await == Ok(None) =>
            {
                desired
            }
            VolumeChange::LowerRequest(size) => size,
            _ => return Ok(()),
        };

        let patch = json!({ "spec": { "resources": { "requests": { "storage": size.0 } } } });
        writer.change::<PersistentVolumeClaim>(&pvc.identity, patch).await
    }

    /// Compares the members' volumes with `spec.storage`.
    pub(crate) async fn observe(
        &self,
        writer: &ApiWriter,
        cluster: &EtcdCluster,
        members: &[Arc<MemberView>],
        pvcs: &[Arc<PvcView>],
    ) -> Storage {
        let missing_class = self.missing_class(writer, cluster, pvcs).await;
        let mut storage = Storage { missing_class, ..Storage::default() };

        for member in members {
            let name = &member.identity.name;
            match compare_with_spec(member, pvcs, cluster) {
                (pvc, VolumeChange::Replace(reason)) => {
                    let smaller =
                        pvc.and_then(|pvc| compare::smaller_size(pvc, cluster.spec.storage.as_ref()?));
                    if let Some(bytes) = smaller.and_then(|size| size.whole()) {
                        storage.shrinking.insert(name.clone(), bytes);
                    }
                    storage.replace(member, cluster, reason);
                }
                (Some(_), VolumeChange::Expand { has, .. }) if cluster.spec.paused => {
                    storage
                        .refused
                        .insert(format!("the volume of {name} stays at {has}: the cluster is paused"));
                }
                (Some(pvc), VolumeChange::Expand { has, wanted: desired }) => {
                    match self.expansion_obstacle(writer, pvc).await {
                        Ok(None) => {}
                        Ok(Some(reason)) => {
                            let reason =
                                format!("its volume has {has}, but the spec requests {desired} and {reason}");
                            storage.replace(member, cluster, reason);
                        }
                        Err(error) => {
                            storage.refused.insert(format!("the volume of {name} stays at {has}: {error}"));
                        }
                    }
                }
                (
                    pvc,
                    VolumeChange::Unchanged | VolumeChange::LowerRequest(_) | VolumeChange::Expand { .. },
                ) => {
                    let growing =
                        pvc.and_then(|pvc| compare::pending_expansion(pvc, cluster.spec.storage.as_ref()));
                    storage.refused.extend(growing);
                }
            }
        }

        storage
    }

    /// Returns why a PVC's volume cannot be expanded, or `None` if it can.
    async fn expansion_obstacle(&self, writer: &ApiWriter, pvc: &PvcView) -> Result<Option<String>, String> {
        let class = pvc.class.as_deref().unwrap_or_default();
        Ok(match self.class(writer, class).await? {
            Some(found) if found.allow_volume_expansion => None,
            Some(_) => Some(format!("StorageClass {class:?} does not allow volume expansion")),
            None => Some(format!("StorageClass {class:?} does not exist, so the volume cannot be expanded")),
        })
    }

    /// Returns a message if the spec names a StorageClass that does not exist. Manually created volumes need no such
    /// object, so a bound PVC with that class is proof enough.
    async fn missing_class(
        &self,
        writer: &ApiWriter,
        cluster: &EtcdCluster,
        pvcs: &[Arc<PvcView>],
    ) -> Option<String> {
        let template = cluster.spec.storage.as_ref()?.volume_claim_template.as_ref()?;
        let class = template.spec.storage_class_name.as_deref().filter(|class| !class.is_empty())?;

        let is_in_use = pvcs
            .iter()
            .any(|pvc| pvc.volume.is_some() && pvc.class.as_deref() == Some(class));
        if is_in_use {
            return None;
        }

        match self.class(writer, class).await {
            Ok(None) => Some(format!(
                "StorageClass {class:?} does not exist; create it, or correct storageClassName in spec.storage"
            )),
            Ok(Some(_)) | Err(_) => None,
        }
    }

    async fn class(&self, writer: &ApiWriter, name: &str) -> Result<Option<StorageClass>, String> {
        self.classes
            .get(name, async { writer.class(name).await.map_err(|error| error.to_string()) })
            .await
    }
}

#[cfg(test)]
mod tests;
