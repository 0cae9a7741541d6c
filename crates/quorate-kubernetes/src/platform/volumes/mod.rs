//! What can be told about volumes from outside, and done: gone for good, too small, to be kept or not.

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

/// How long an answer about a volume or a class is trusted: they change when people change them.
const TRUSTED_FOR: Duration = Duration::from_secs(20);

/// What was found out about volumes and storage classes a moment ago.
#[derive(Debug, Default)]
pub struct Volumes {
    gone: Answers,
    unexpandable: Answers,
}

/// Why something is so, by the name of what was asked about, and when that was; `None` where it is not so.
#[derive(Debug, Default)]
struct Answers(Mutex<BTreeMap<String, (Instant, Option<String>)>>);

impl Answers {
    /// The answer of a moment ago, or a new one. One that could not be had is not kept.
    async fn get(
        &self,
        name: &str,
        ask: impl Future<Output = Result<Option<String>, String>>,
    ) -> Result<Option<String>, String> {
        let known = self.0.lock().get(name).cloned();
        if let Some((_, answer)) = known.filter(|(at, _)| at.elapsed() < TRUSTED_FOR) {
            return Ok(answer);
        }
        let answer = ask.await?;
        self.0.lock().insert(name.to_owned(), (Instant::now(), answer.clone()));
        Ok(answer)
    }
}

/// The difference between the members' storage and that of the spec.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Storage {
    /// The members that only another volume brings to it, by name: what differs, in words.
    pub misplaced: BTreeMap<String, String>,
    /// What is still to happen, or could not be done: one sentence each.
    pub refused: BTreeSet<String>,
}

/// The claim of a member, and whether its storage is what the spec asks for.
fn held_to_spec<'c>(
    member: &MemberView,
    claims: &'c [Arc<ClaimView>],
    cluster: &EtcdCluster,
) -> (Option<&'c ClaimView>, Fit) {
    let own = |claim: &&ClaimView| claim.identity.name == member.identity.name && !claim.identity.deleting;
    let claim = claims.iter().map(|claim| &**claim).find(own);
    (claim, fit::fit(member.object.spec.storage.as_ref(), claim, cluster.spec.storage.as_ref()))
}

impl Volumes {
    /// Why a member's volume can never be reached again; `None` while there is hope. Looked into only while its Pod
    /// can't be scheduled: a volume on a node whose Node object is deleted, or that people took out of service, is as
    /// good as burnt.
    pub async fn gone(
        &self,
        writer: &ApiWriter,
        pod: Option<&PodView>,
        claim: Option<&ClaimView>,
    ) -> Option<String> {
        let (pod, claim) = (pod?, claim?);
        let volume = claim.volume.as_ref().filter(|_| pod.unschedulable.is_some())?;
        let ask = async {
            let found = match writer.volume(volume).await {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(Some(format!("the volume {volume} of its claim is gone"))),
                // An unanswered question is no proof.
                Err(_) => return Ok(None),
            };
            let mut known = BTreeMap::new();
            for place in nodes::places(&found) {
                let Ok(there) = writer.nodes(&place.0, &place.1).await else { return Ok(None) };
                known.insert(place, there);
            }
            Ok(nodes::burnt(&known).map(|why| format!("its volume {volume} is on node {why}")))
        };
        self.gone.get(volume, ask).await.unwrap_or_default()
    }

    /// Lets the claims of members ask for what the spec says, where their class can expand volumes, and lets them outlive the
    /// cluster or not. Answers what could not be done, one sentence each.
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
            let (Some(claim), fit) = held_to_spec(member, claims, cluster) else { continue };
            let size = match fit {
                Fit::Larger { wanted, .. } if self.expands(writer, claim).await == Ok(None) => wanted,
                Fit::Lower(size) => size,
                _ => continue,
            };
            let change = json!({ "spec": { "resources": { "requests": { "storage": size.0 } } } });
            let changed = writer.change::<PersistentVolumeClaim>(&claim.identity, change).await;
            refused.extend(changed.err().map(|error| error.to_string()));
        }
        refused
    }

    /// Compares the members' volumes with the storage of the spec.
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
            match held_to_spec(member, claims, cluster) {
                (_, Fit::Another(why)) => {
                    storage.misplaced.insert(name.clone(), why);
                }
                (Some(_), Fit::Larger { has, .. }) if cluster.spec.paused => {
                    storage
                        .refused
                        .insert(format!("{name} keeps its volume of {has}: the cluster is paused"));
                }
                (Some(claim), Fit::Larger { has, wanted }) => match self.expands(writer, claim).await {
                    Ok(None) => {}
                    Ok(Some(why)) => {
                        let why = format!("its volume has {has}, {wanted} is wanted, and {why}");
                        storage.misplaced.insert(name.clone(), why);
                    }
                    Err(why) => {
                        storage.refused.insert(format!("{name} keeps its volume of {has}: {why}"));
                    }
                },
                (claim, Fit::Fits | Fit::Lower(_) | Fit::Larger { .. }) => {
                    let growing = claim.and_then(|one| fit::growing(one, cluster.spec.storage.as_ref()));
                    storage.refused.extend(growing);
                }
            }
        }
        storage
    }

    /// Why the volume of a claim can't be expanded; `None` when it can.
    async fn expands(&self, writer: &ApiWriter, claim: &ClaimView) -> Result<Option<String>, String> {
        let class = claim.class.as_deref().unwrap_or_default();
        let ask = async {
            Ok(match writer.class(class).await.map_err(|error| error.to_string())? {
                Some(found) if found.allow_volume_expansion => None,
                Some(_) => Some(format!("storage class {class:?} can't expand volumes")),
                None => Some(format!("storage class {class:?}, which does not exist, can't expand volumes")),
            })
        };
        self.unexpandable.get(class, ask).await
    }
}

#[cfg(test)]
mod tests;
