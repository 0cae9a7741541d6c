//! Manages member volumes: detects permanent loss, expands PVCs and applies the deletion policy.

pub(super) mod fit;
mod nodes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_api::EtcdCluster;
use serde_json::json;

use self::fit::Fit;
use crate::{
    api_server::writes::ApiWriter,
    cache::{
        cached::{ClaimView, MemberView, PodView},
        partial_types::PersistentVolumeClaim,
    },
    labels, render,
};

/// How long a lookup of a volume or a StorageClass is cached. Both change rarely.
const CACHE_TTL: Duration = Duration::from_secs(20);

/// Caches which volumes are lost and which StorageClasses do not allow expansion.
#[derive(Debug, Default)]
pub struct Volumes {
    gone: LookupCache,
    unexpandable: LookupCache,
}

/// Cached lookups by object name: the time of the lookup, and the problem that it found, if any.
#[derive(Debug, Default)]
struct LookupCache(Mutex<BTreeMap<String, (Instant, Option<String>)>>);

impl LookupCache {
    /// Returns the cached result, or awaits the lookup if that has expired. Errors are not cached.
    async fn get(
        &self,
        name: &str,
        lookup: impl Future<Output = Result<Option<String>, String>>,
    ) -> Result<Option<String>, String> {
        let known = self.0.lock().get(name).cloned();
        if let Some((_, answer)) = known.filter(|(at, _)| at.elapsed() < CACHE_TTL) {
            return Ok(answer);
        }
        let answer = lookup.await?;
        self.0.lock().insert(name.to_owned(), (Instant::now(), answer.clone()));
        Ok(answer)
    }
}

/// The differences between the members' storage and the spec.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Storage {
    /// The members that need a new volume, by name, each with a description of the difference.
    pub misplaced: BTreeMap<String, String>,
    /// A message for each change that is pending or has failed.
    pub refused: BTreeSet<String>,
}

/// Returns a member's PVC, and how its storage compares with the spec.
fn compare_with_spec<'c>(
    member: &MemberView,
    claims: &'c [Arc<ClaimView>],
    cluster: &EtcdCluster,
) -> (Option<&'c ClaimView>, Fit) {
    let own = |claim: &&ClaimView| claim.identity.name == member.identity.name && !claim.identity.deleting;
    let claim = claims.iter().map(|claim| &**claim).find(own);
    (claim, fit::fit(member.object.spec.storage.as_ref(), claim, cluster.spec.storage.as_ref()))
}

impl Volumes {
    /// Returns why a member's volume is permanently unreachable, or `None` if it may come back.
    ///
    /// Checks only while the Pod is unschedulable. A volume is lost if its PV was deleted, or if it is local
    /// to a node that was deleted or marked as out of service.
    pub async fn gone(
        &self,
        writer: &ApiWriter,
        pod: Option<&PodView>,
        claim: Option<&ClaimView>,
    ) -> Option<String> {
        let (pod, claim) = (pod?, claim?);
        let volume = claim.volume.as_ref().filter(|_| pod.unschedulable.is_some())?;
        let lookup = async {
            let found = match writer.volume(volume).await {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(Some(format!("the volume {volume} of its PVC no longer exists"))),
                // A failed request does not prove that the volume is lost.
                Err(_) => return Ok(None),
            };
            let mut known = BTreeMap::new();
            for place in nodes::node_labels(&found) {
                let Ok(there) = writer.nodes(&place.0, &place.1).await else { return Ok(None) };
                known.insert(place, there);
            }
            Ok(nodes::lost_reason(&known).map(|why| format!("its volume {volume} is on node {why}")))
        };
        self.gone.get(volume, lookup).await.unwrap_or_default()
    }

    /// Applies the spec's deletion policy, PVC metadata and size to the PVCs. A PVC grows only if its
    /// StorageClass allows expansion. Returns a message for each failure.
    pub async fn ensure(
        &self,
        writer: &ApiWriter,
        cluster: &EtcdCluster,
        members: &[Arc<MemberView>],
        claims: &[Arc<ClaimView>],
    ) -> BTreeSet<String> {
        let mut refused = BTreeSet::new();
        let goes = render::claims_go_with(cluster);
        for claim in claims.iter().filter(|claim| claim.goes_with_cluster != goes && !claim.identity.deleting)
        {
            if let Err(error) = writer.tie_claim(&claim.identity, &render::waiting_owner(cluster), goes).await
            {
                let policy = cluster.spec.deletion_policy.as_deref().unwrap_or("Retain");
                refused.insert(format!("spec.deletionPolicy: {policy} is not applied: {error}"));
            }
        }
        if let Some(more) = render::claim_metadata(cluster.spec.storage.as_ref()) {
            let mark = more.annotations.get(labels::FINGERPRINT);
            for claim in claims.iter().filter(|claim| claim.fingerprint.as_ref() != mark) {
                let changed = writer
                    .change::<PersistentVolumeClaim>(&claim.identity, json!({ "metadata": more }))
                    .await;
                refused.extend(changed.err().map(|error| error.to_string()));
            }
        }
        for member in members {
            let (Some(claim), fit) = compare_with_spec(member, claims, cluster) else { continue };
            let size = match fit {
                Fit::Larger { wanted, .. } if self.expansion_obstacle(writer, claim).await == Ok(None) => {
                    wanted
                }
                Fit::Lower(size) => size,
                _ => continue,
            };
            let change = json!({ "spec": { "resources": { "requests": { "storage": size.0 } } } });
            let changed = writer.change::<PersistentVolumeClaim>(&claim.identity, change).await;
            refused.extend(changed.err().map(|error| error.to_string()));
        }
        refused
    }

    /// Compares the members' volumes with `spec.storage`.
    pub async fn observe(
        &self,
        writer: &ApiWriter,
        cluster: &EtcdCluster,
        members: &[Arc<MemberView>],
        claims: &[Arc<ClaimView>],
    ) -> Storage {
        let mut storage = Storage::default();
        for member in members {
            let name = &member.identity.name;
            match compare_with_spec(member, claims, cluster) {
                (_, Fit::Replace(why)) => {
                    storage.misplaced.insert(name.clone(), why);
                }
                (Some(_), Fit::Larger { has, .. }) if cluster.spec.paused => {
                    storage
                        .refused
                        .insert(format!("the volume of {name} stays at {has}: the cluster is paused"));
                }
                (Some(claim), Fit::Larger { has, wanted }) => {
                    match self.expansion_obstacle(writer, claim).await {
                        Ok(None) => {}
                        Ok(Some(why)) => {
                            let why =
                                format!("its volume has {has}, but the spec requests {wanted} and {why}");
                            storage.misplaced.insert(name.clone(), why);
                        }
                        Err(why) => {
                            storage.refused.insert(format!("the volume of {name} stays at {has}: {why}"));
                        }
                    }
                }
                (claim, Fit::Fits | Fit::Lower(_) | Fit::Larger { .. }) => {
                    let growing = claim.and_then(|claim| fit::growing(claim, cluster.spec.storage.as_ref()));
                    storage.refused.extend(growing);
                }
            }
        }
        storage
    }

    /// Returns why a PVC's volume cannot be expanded, or `None` if it can.
    async fn expansion_obstacle(
        &self,
        writer: &ApiWriter,
        claim: &ClaimView,
    ) -> Result<Option<String>, String> {
        let class = claim.class.as_deref().unwrap_or_default();
        let lookup = async {
            Ok(match writer.class(class).await.map_err(|error| error.to_string())? {
                Some(found) if found.allow_volume_expansion => None,
                Some(_) => Some(format!("StorageClass {class:?} does not allow volume expansion")),
                None => {
                    Some(format!("StorageClass {class:?} does not exist, so the volume cannot be expanded"))
                }
            })
        };
        self.unexpandable.get(class, lookup).await
    }
}

#[cfg(test)]
mod tests;
