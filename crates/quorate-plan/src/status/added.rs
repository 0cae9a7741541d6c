//! The status that the reconciler publishes. The library has released [`ClusterStatus`], so a new field goes into
//! [`AddedStatus`].
//!
//! A field is omitted while it has nothing to report. Enums are stored by name, so that any release can read the status.

use std::ops::Deref;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    ClusterStatus,
    rejections::{self, Rejection},
};
use crate::{
    Decision, MemberName, Membership, Ruling, WaitingOn, World,
    divergence::Outcome,
    named::named_enum,
    restore,
    rules::outage::{self, Outage},
};

/// The whole status of a cluster. Both parts are serialized into one object.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The fields that the library exports.
    #[serde(flatten)]
    pub released: ClusterStatus,
    /// The newer fields.
    #[serde(flatten)]
    pub added: AddedStatus,
}

impl From<ClusterStatus> for Status {
    fn from(released: ClusterStatus) -> Self {
        Self { released, added: AddedStatus::default() }
    }
}

impl Deref for Status {
    type Target = ClusterStatus;

    fn deref(&self) -> &ClusterStatus {
        &self.released
    }
}

/// The fields that the status has gained since 7304d5e.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AddedStatus {
    /// The last decision, as `quorate explain` prints it. Absent while the cluster matches the spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<DecisionStatus>,
    /// What `quorate recover` can start from. Absent unless a majority of the voters has lost its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<LossesStatus>,
    /// The progress of the last `quorate restore` or `quorate recover`. Kubernetes only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,
    /// Whether the members were found to have different data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub data_diverged: bool,
    /// Whether etcd refuses Quorate's requests because Quorate's user lacks the root role.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub role_missing: bool,
    /// The changes that cannot proceed until you correct the spec or remove the cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rejections: Vec<Rejection>,
    /// The operator's Lease, as NAMESPACE/NAME. The status is current only while that Lease is renewed. Kubernetes only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_lease: Option<String>,
}

impl AddedStatus {
    /// Returns the fields that follow from an observation and its ruling. The platform reports `restore`.
    pub fn new(world: &World, ruling: &Ruling, now: Timestamp) -> Self {
        let data_diverged = world
            .divergence
            .as_ref()
            .is_some_and(|last| matches!(last.outcome, Outcome::Differ(_)));

        Self {
            decision: DecisionStatus::from_ruling(ruling),
            losses: LossesStatus::from_world(world),
            restore: None,
            rejections: rejections::all(world, &ruling.decision, now),
            data_diverged,
            role_missing: world.missing_role.is_some(),
            operator_lease: None,
        }
    }

    /// Returns the fields after a failed reconcile pass, which has neither decided nor confirmed any loss.
    pub fn unobserved(self) -> Self {
        let decision =
            DecisionStatus { waiting_on: Some(WaitingOn::Retry.to_string()), ..DecisionStatus::default() };
        Self { decision: Some(decision), losses: None, rejections: Vec::new(), ..self }
    }
}

/// A decision to act or to wait.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DecisionStatus {
    /// The rule that decided. Absent if the cluster cannot be observed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The steps, in order. Absent during a wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,
    /// What ends the wait, such as `Quorum`, `Member`, `Certificates` or `Administrator`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_on: Option<String>,
}

impl DecisionStatus {
    /// Returns `None` if the cluster matches the spec.
    pub fn from_ruling(Ruling { rule, decision }: &Ruling) -> Option<Self> {
        if *decision == Decision::Settled {
            return None;
        }

        let steps = decision
            .steps()
            .iter()
            .map(|step| StepStatus { step: step.kind().into(), member: step.member().into() })
            .collect();
        Some(Self {
            rule: rule.map(|rule| rule.name.to_owned()),
            steps,
            waiting_on: decision.waiting_on().map(|on| on.to_string()),
        })
    }

    /// Returns what ends the wait, if this release knows that cause.
    pub fn waiting_on(&self) -> Option<WaitingOn> {
        WaitingOn::from_name(self.waiting_on.as_ref()?)
    }
}

/// A step of a decision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StepStatus {
    /// The kind of step, such as `Promote`.
    pub step: String,
    /// The member that the step applies to. Empty if the step applies to the cluster.
    pub member: String,
}

/// The voters of a cluster that can be recovered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LossesStatus {
    /// The voters that still have their data or at least their database, sorted by name.
    pub survivors: Vec<Survivor>,
    /// A description of each voter that has lost data.
    pub lost: Vec<String>,
}

impl LossesStatus {
    fn from_world(world: &World) -> Option<Self> {
        let Membership::Unknown { hearsay: unconfirmed_members, .. } = &world.membership else {
            return None;
        };
        let outage = outage::kind(world, &outage::voters(world, unconfirmed_members));
        if world.record.cluster_id.is_none() || !matches!(outage, Outage::DataLost) {
            return None;
        }

        let restore::Losses { mut survivors, lost } = restore::losses(world).ok()?;
        survivors.sort();

        let survivors = survivors.into_iter().map(|name| {
            let member = world.members.iter().find(|member| member.name == name);
            Survivor { name, revision: member.and_then(recoverable_revision) }
        });
        Some(Self { survivors: survivors.collect(), lost })
    }
}

fn recoverable_revision(member: &crate::Member) -> Option<i64> {
    if member.data_loss_evidence().is_some() {
        return member.resources.database_revision;
    }

    // An intact write-ahead log may be ahead of the database.
    member.report.as_ref().map(|report| report.revision)
}

/// A voter that still has its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Survivor {
    /// The member name.
    #[schemars(with = "String")]
    pub name: MemberName,
    /// The revision of the member's data. Absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
}

named_enum! {
    /// The phase of a request to replace a cluster's data.
    pub enum RestorePhase {
        /// The new data has not taken over yet.
        InProgress,
        /// The restore cannot succeed. The request is withdrawn next, unless the previous members are gone.
        Refused,
        /// The operator has removed the request, and the cluster is unchanged.
        Withdrawn,
        /// A user has removed the request.
        Canceled,
        /// The cluster has the new data.
        Completed,
    }
}

/// The progress of a request to replace a cluster's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreStatus {
    /// When the request was made, which identifies the request.
    pub asked: String,
    /// The cluster ID before the restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// `InProgress` or `Refused` while the request exists, and then `Completed`, `Withdrawn` (by the operator) or
    /// `Canceled` (by a user).
    pub phase: String,
    /// Why the request was refused or withdrawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl RestoreStatus {
    /// Returns the progress of a request that exists.
    pub fn requested(asked: &str, replaces: Option<String>, refusal: Option<String>) -> Self {
        let phase = if refusal.is_some() {
            RestorePhase::Refused
        } else {
            RestorePhase::InProgress
        };
        Self { asked: asked.to_owned(), replaces, phase: phase.to_string(), message: refusal }
    }

    /// Returns the result of this request once it is gone. `cluster_id` is the current ID, and `withdrawal` is the
    /// reason that the operator has recorded, if any.
    pub fn ended(self, cluster_id: Option<&str>, withdrawal: Option<&String>) -> Self {
        if self.has_ended() {
            return self;
        }

        let has_new_data = cluster_id != self.replaces.as_deref();
        let (phase, message) = if has_new_data {
            (RestorePhase::Completed, None)
        } else if let Some(reason) = withdrawal {
            (RestorePhase::Withdrawn, Some(reason.clone()))
        } else {
            (RestorePhase::Canceled, None)
        };
        Self { phase: phase.to_string(), message, ..self }
    }

    /// Returns the phase. A phase that only a later release knows counts as progress.
    pub fn phase(&self) -> RestorePhase {
        RestorePhase::from_name(&self.phase).unwrap_or(RestorePhase::InProgress)
    }

    /// Returns whether the phase is final.
    pub fn has_ended(&self) -> bool {
        !matches!(self.phase(), RestorePhase::InProgress | RestorePhase::Refused)
    }
}
