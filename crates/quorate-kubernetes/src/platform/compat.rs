//! Copies part of the status into the annotation [`labels::DECISION`]. The commands of 7304d5e read the decision there,
//! and so do later commands while the CRD is too old to store the added fields of the status.
//!
//! The annotation gains no fields. A cluster that matches its spec has none, and the operator never acts on it.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::{
    MemberConfig, MemberName, MemberTemplate, OperationKind, PodSettings, Transport,
    compat::member_config,
    elapsed, joining,
    status::{RestorePhase, Status, StepStatus},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    api_server::cluster::ClusterObjects, cache::store::Identity, error::KubernetesError, labels, render,
};

/// For this long, the decisions that create a cluster are not copied, because each would cost a write.
const CREATION_PERIOD: Duration = Duration::from_secs(60);

/// The value of the annotation.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct AnnotatedDecision {
    pub rule: String,
    /// The kind of the operation in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<AnnotatedLosses>,
    /// Why the requested restore cannot succeed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_refused: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AnnotatedLosses {
    /// The revision of each survivor.
    pub survivors: BTreeMap<MemberName, Option<i64>>,
    pub lost: Vec<String>,
}

impl AnnotatedDecision {
    /// Returns `None` if no rule has decided.
    pub fn from_status(status: &Status) -> Option<Self> {
        let added = status.added.clone();
        let decision = added.decision?;
        let refused = added.restore.filter(|restore| restore.phase() == RestorePhase::Refused);

        Some(Self {
            rule: decision.rule?,
            operation: status.operation.as_ref().map(|operation| operation.kind.clone()),
            steps: decision.steps,
            losses: added.losses.map(|losses| AnnotatedLosses {
                survivors: losses
                    .survivors
                    .into_iter()
                    .map(|member| (member.name, member.revision))
                    .collect(),
                lost: losses.lost,
            }),
            restore_refused: refused.and_then(|restore| restore.message),
        })
    }
}

/// Updates or removes the annotation, unless it is already up to date.
pub(super) async fn annotate(objects: &ClusterObjects, status: &Status) -> Result<(), KubernetesError> {
    let cluster = objects.cluster()?;
    let kind = status.operation.as_ref().and_then(|operation| operation.kind());
    let is_young = cluster
        .creation_timestamp()
        .is_some_and(|created| elapsed(created.0, Timestamp::now()) < CREATION_PERIOD);
    let is_being_created = is_young && matches!(kind, Some(OperationKind::Bootstrap | OperationKind::Auth));

    let decision = if is_being_created {
        None
    } else {
        AnnotatedDecision::from_status(status)
    };
    let desired = decision.map(|decision| json!(decision).to_string());
    if cluster.annotations().get(labels::DECISION) == desired.as_ref() {
        return Ok(());
    }

    let change = json!({ "metadata": { "annotations": { labels::DECISION: desired } } });
    Ok(objects
        .writer
        .change::<EtcdCluster>(&Identity::of(&cluster.metadata), change)
        .await?)
}

impl super::cluster::KubernetesPlatform {
    /// Returns the Pod settings that the planner has chosen. A released step has none, and gets those of a valid spec.
    pub(super) fn pod_settings(&self, config: &MemberConfig) -> Result<PodSettings, KubernetesError> {
        if let Some(pod) = config.pod() {
            return Ok(pod.clone());
        }

        let parsed = self.parsed()?;
        Ok(match self.objects.members().iter().find(|member| member.votes()) {
            Some(voter) if parsed.desired.is_unfit() => render::member_pod(&voter.object.spec),
            _ => render::desired_pod(&parsed.cluster, config.version),
        })
    }

    /// Returns what a member gets in an adoption by a released step, which names only the transport.
    pub(crate) fn released_adoption(&self, transport: &Transport) -> Result<MemberConfig, KubernetesError> {
        let desired = &self.parsed()?.desired;
        let members = self.objects.members();
        let options = joining(members.iter().map(|member| &member.object.spec.options), &desired.options);
        Ok(member_config(MemberTemplate { version: desired.version, options, transport: transport.clone() }))
    }

    /// Updates every Pod in place, for a reconciler whose released steps cannot express that.
    pub(crate) async fn update_all_in_place(&self) -> Result<(), KubernetesError> {
        let cluster = super::effective::EffectiveCluster::from_cache(&self.objects)?.cluster;
        let context = self.shared.render_context(&self.objects.namespace);

        for member in self.objects.members() {
            let has_no_pod = self.creation_error(&member).is_some();
            let update = self.in_place.observe(&self.objects, &cluster, &member, has_no_pod);
            if update.due.is_some() {
                self.in_place.apply(&self.objects, &cluster, &context, &member).await?;
            }
        }
        Ok(())
    }
}
