//! Publishes the planner's decision in the annotation [`labels::DECISION`], for `quorate explain`, `quorate restore`
//! and `quorate recover`. A workstation usually cannot reach the members, so it cannot run the planner itself.
//!
//! The annotation is written only when it changes, and a cluster that matches its spec has none. The operator never
//! acts on it.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::{Decision, MemberName, OperationKind, Ruling, World, elapsed, restore};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{cluster::KubernetesPlatform, observe::refusal};
use crate::{cache::store::Identity, error::KubernetesError, labels};

/// For this long, the decisions that create a cluster are not published. They change several times a second, and each
/// would cost a write.
const CREATION: Duration = Duration::from_secs(60);

/// A decision of the planner. Its reason is in the status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PublishedDecision {
    /// The name of the rule that decided.
    pub rule: String,
    /// The kind of the operation in progress, as in the status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The steps. Empty if the operator waits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<PublishedStep>,
    /// The planner's losses, if the cluster can be recovered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<PublishedLosses>,
    /// Why the requested restore cannot succeed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_refused: Option<String>,
}

/// A step of a decision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedStep {
    /// The kind of the step.
    pub step: String,
    /// The member that the step applies to, or an empty string.
    pub member: String,
}

/// The state of a cluster that has lost the data of a majority of its voters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedLosses {
    /// The voters that still have their data, each with its revision if it responds.
    pub survivors: BTreeMap<MemberName, Option<i64>>,
    /// A description of each of the other voters.
    pub lost: Vec<String>,
}

impl PublishedDecision {
    /// Returns `None` if the cluster matches its spec.
    fn new(world: &World, Ruling { rule, decision }: &Ruling) -> Option<Self> {
        let rule = rule.filter(|_| *decision != Decision::Settled)?;
        let steps = decision.steps().iter();
        let with_revision = |name: MemberName| {
            let member = world.incarnations.iter().find(|member| member.name == name);
            (name, member.and_then(|member| Some(member.report.as_ref()?.revision)))
        };
        Some(Self {
            rule: rule.name.to_owned(),
            operation: decision.operation().map(|operation| operation.kind.name().to_owned()),
            steps: steps
                .map(|step| PublishedStep { step: step.kind().into(), member: step.member().into() })
                .collect(),
            losses: restore::losses(world).ok().map(|losses| PublishedLosses {
                survivors: losses.survivors.into_iter().map(with_revision).collect(),
                lost: losses.lost,
            }),
            restore_refused: world.successor.as_ref().and_then(refusal).map(|(_, reason)| reason),
        })
    }
}

impl KubernetesPlatform {
    /// Updates or removes the annotation, unless it is already up to date.
    pub(super) async fn publish_decision(
        &self,
        world: &World,
        ruling: &Ruling,
    ) -> Result<(), KubernetesError> {
        let cluster = self.objects.cluster()?;
        let kind = ruling.decision.operation().map(|operation| operation.kind);
        let creates = matches!(kind, Some(OperationKind::Bootstrap | OperationKind::Auth))
            && cluster
                .creation_timestamp()
                .is_some_and(|created| elapsed(created.0, Timestamp::now()) < CREATION);
        let mut decision = PublishedDecision::new(world, ruling).filter(|_| !creates);
        let losses = decision.iter_mut().filter_map(|decision| decision.losses.as_mut());
        let survivors: Vec<_> = losses.flat_map(|losses| &mut losses.survivors).collect();
        for (name, revision) in survivors {
            // An etcd that has started without a quorum serves only its metrics.
            if revision.is_none()
                && let Some(pod) = self.objects.pod(&name.0)
            {
                *revision = self.shared.guards.revision(&pod).await;
            }
        }
        let desired = decision.map(|decision| json!(decision).to_string());
        if cluster.annotations().get(labels::DECISION) == desired.as_ref() {
            return Ok(());
        }
        let change = json!({ "metadata": { "annotations": { labels::DECISION: desired } } });
        Ok(self.objects.writer.change::<EtcdCluster>(&Identity::of(&cluster.metadata), change).await?)
    }
}
