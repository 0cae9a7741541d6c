//! The operator's part of a restore: it turns the request into the planner's [`Successor`], removes the request in the
//! write that records the result, and reports the progress in the status.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_backup::timeline::{Intent, Provenance};
use quorate_plan::{Blocker, Member, MemberName, Successor, status::RestoreStatus};
use serde_json::json;

use super::{
    cluster::KubernetesPlatform, guards::Query, parsed::ParsedCluster, recreation::falls_back_on_own_backups,
};
use crate::{
    cache::{cached::MemberView, store::Identity},
    error::{GuardError, KubernetesError},
    labels, render,
};

/// Returns the cluster that is to replace this cluster's data, and removes its member from `observed_members`.
pub(super) fn successor(
    parsed: &ParsedCluster,
    members: &[Arc<MemberView>],
    observed_members: &mut Vec<Member>,
) -> Option<Successor> {
    let has_formed = parsed.record.cluster_id.is_some();
    if !has_formed {
        return None;
    }

    let volume = parsed.request.as_ref()?.from.store.claim_name.as_ref();

    let mut member = None;
    if let Some(next) = members.iter().find(|member| render::succeeds(&member.object, &parsed.cluster))
        && let Some(index) = observed_members.iter().position(|member| member.name.0 == next.identity.name)
    {
        member = Some(observed_members.remove(index));
    }

    // A volume without data is not worth removing any member for.
    let source = observed_members.iter().find(|member| Some(&member.name.0) == volume);
    let waits_for_volume =
        source.is_some_and(|member| !member.data.is_absent() || member.resources.database_revision.is_some());

    Some(Successor { member, waits_for_volume })
}

/// Returns the successor's member and its message if its restore cannot succeed as requested.
pub(crate) fn refusal(successor: &Successor) -> Option<(MemberName, String)> {
    let member = successor.member.as_ref()?;
    let Some(Blocker::RestoreRefused(reason)) = &member.blocker else {
        return None;
    };
    Some((member.name.clone(), reason.clone()))
}

/// Returns the progress of the current request, or else the result of the request that was `published` last.
pub(super) fn progress(
    parsed: &ParsedCluster,
    successor: Option<&Successor>,
    published: Option<RestoreStatus>,
) -> Option<RestoreStatus> {
    let cluster_id = parsed.record.cluster_id.map(|id| id.to_string());
    let Some(request) = &parsed.request else {
        let withdrawal = parsed.cluster.annotations().get(labels::REPLACE_DATA_REFUSED);
        return Some(published?.ended(cluster_id.as_deref(), withdrawal));
    };

    let refusal = successor.and_then(refusal).map(|(_, reason)| reason);
    Some(RestoreStatus::requested(&request.asked, cluster_id, refusal))
}

/// Returns the intent of the restore that is in progress. `drill` is the field of its source.
fn intent(ParsedCluster { cluster, request, .. }: &ParsedCluster, drill: bool) -> Intent {
    match request {
        Some(request) if !drill => request.intent.unwrap_or_else(|| {
            let last_intent = render::last_restore(&**cluster).and_then(|(_, last)| last.intent);
            Intent::in_place_after(last_intent)
        }),
        _ => Intent::for_bootstrap(drill, cluster.spec.backs_up_to_source()),
    }
}

impl KubernetesPlatform {
    /// Removes the observed request, and sets `annotations` in the same write. Returns `false` and writes nothing if
    /// the EtcdCluster does not have that request anymore, or never had one.
    pub(super) async fn end_request(
        &self,
        mut annotations: BTreeMap<&str, Option<String>>,
    ) -> Result<bool, KubernetesError> {
        let observed = self.parsed()?;
        let current = self.objects.cluster()?;
        let request = current.annotations().get(labels::REPLACE_DATA);
        if request.is_none() || request != observed.cluster.annotations().get(labels::REPLACE_DATA) {
            return Ok(false);
        }

        annotations.insert(labels::REPLACE_DATA, None);
        // The API server rejects the write if it has a request that the cache has not received yet.
        let metadata = json!({ "resourceVersion": current.resource_version(), "annotations": annotations });
        let change = json!({ "metadata": metadata });
        self.objects
            .writer
            .change::<EtcdCluster>(&Identity::from_metadata(&current.metadata), change)
            .await?;
        Ok(true)
    }

    /// Returns the description and the lineage of the restored data, if the only member was created for a restore.
    pub(super) async fn restored_data(
        &self,
        parsed: &ParsedCluster,
    ) -> Result<(Option<String>, Option<Provenance>), KubernetesError> {
        let members = self.objects.members();
        if let [member] = members.as_slice()
            && member.object.spec.restores.is_some()
        {
            return self.query_restored_member(parsed, member).await;
        }

        let adopts = parsed.cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
        if !adopts || parsed.record.cluster_id.is_some() {
            return Ok((None, None));
        }

        // The annotations were deleted with the previous EtcdCluster, but a restored volume keeps its lineage.
        let pods: Vec<_> = members
            .iter()
            .filter_map(|member| self.objects.pod(&member.identity.name))
            .collect();
        let responses = join_all(pods.iter().map(|pod| self.shared.guards.lineage(pod))).await;
        let lineage = responses.into_iter().find_map(Option::flatten);

        // Volumes that were compared with the backups continue them, as a restore of those backups would.
        let intent = if falls_back_on_own_backups(&parsed.cluster) {
            intent(parsed, parsed.cluster.spec.source().is_some_and(|source| source.drill))
        } else {
            Intent::Independent
        };
        Ok((None, lineage.map(|lineage| Provenance::from(lineage).declaring(Some(intent)))))
    }

    async fn query_restored_member(
        &self,
        parsed: &ParsedCluster,
        member: &MemberView,
    ) -> Result<(Option<String>, Option<Provenance>), KubernetesError> {
        let guards = &self.shared.guards;
        let stale = || KubernetesError::Stale { member: member.identity.name.clone() };
        let pod = self.objects.pod(&member.identity.name).ok_or_else(stale)?;
        let guard = match guards.query(&pod).await {
            Query::Reported(report, _) => *report,
            Query::TooOld => return Err(GuardError::TooOld(member.identity.name.clone()).into()),
            Query::NoResponse => return Err(stale()),
        };

        let is_drill = member.object.spec.restores.as_ref().is_some_and(|source| source.drill);
        let intent = Some(intent(parsed, is_drill));
        let supersede = parsed
            .request
            .as_ref()
            .is_some_and(|request| request.intent == Some(Intent::Successor));

        let lineage = guards.lineage(&pod).await.ok_or_else(stale)?;
        Ok((guard.restored, lineage.map(|lineage| Provenance { lineage, intent, supersede })))
    }
}
