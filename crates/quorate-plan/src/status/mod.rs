//! The cluster status, computed from the observed state and the decision. It is the same on every platform.
//!
//! No decision depends on the status.

mod applied;
mod auth;
pub mod backups;
mod certificates;
mod conditions;
mod decision;
mod degraded;
mod fact;
mod join;
mod losses;
mod maintenance;
mod members;
mod optional;
mod placement;
pub mod rate_limit;
pub mod rejections;
mod resources;
mod restore;
mod stalled;
mod typed;
mod unobserved;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::rejections::Rejection;
pub use self::{
    decision::{DecisionStatus, StepStatus},
    losses::{LossesStatus, Survivor},
    optional::{OptionalPart, add_failures},
    restore::{RestorePhase, RestoreStatus},
    typed::{ConditionType, Reason, Role, quorum_serves},
    unobserved::{MAX_AGE, after_failed_pass, unobserved, with_age},
};
use super::{
    Admission, Decision, Member, MemberName, Membership, RuleDecision, Side, Sides, World,
    backups::VerifiedBackup,
    certificates::Source,
    changes::{majority, roll},
    defragmentation,
    divergence::Outcome,
    join::Join,
    rules::authorities,
    view::{View, confirmed_view},
};

/// The status of an EtcdCluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The etcd cluster ID, in hexadecimal as etcdctl prints it. Absent until the cluster has formed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Whether the cluster is known to have no data: it has not formed, has found no volumes of a former cluster, and
    /// has begun no migration. Deletion protection does not apply to such a cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
    /// The lowest etcd version among the members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The number of members.
    pub size: i64,
    /// The number of ready members and the number of desired members, such as `3/3`. It is `?/3` while the
    /// cluster cannot be observed.
    pub ready: String,
    /// The number of ready members.
    pub ready_members: i64,
    /// The number of members that match the current spec.
    pub updated_members: i64,
    /// The name of the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The current raft term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// The highest revision that any member has reported. A restored cluster continues from a higher
    /// revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The size of the largest member database, such as `1.2Gi`. Empty if unknown.
    pub db: String,
    /// The growth of the database, in bytes per day. Absent if the database is not growing, and for four
    /// hours after the operator starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daily_growth: Option<i64>,
    /// When a defragmentation that waits for spec.maintenance.defragmentSchedule will begin. Absent if none waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_defragmentation: Option<String>,
    /// The members, sorted by name.
    pub members: Vec<MemberStatus>,
    /// The state of the certificates. Absent if TLS is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificatesStatus>,
    /// The newest verified backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<VerifiedBackup>,
    /// The state of the migration. Absent unless the cluster was migrated from an existing etcd cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<Join>>,
    /// The operation in progress, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationStatus>,
    /// The conditions Ready, Available, Progressing, Degraded, SpecApplied, CertificatesReady, QuorumLost and
    /// Paused. Stalled, BackedUp, Recording, Restored, AuthReady, AtRisk, Asleep, Joined, HooksReady,
    /// MetricsReady, MemoryPressure, CPUPressure and Evicted are present only when they apply.
    pub conditions: Vec<Condition>,
    /// The label selector for the cluster's objects, used by the scale subresource.
    pub selector: String,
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
    /// Whether no quorum of independent members agrees on the data. No verified backup is taken meanwhile.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub data_disputed: bool,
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

/// The status of a member.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberStatus {
    /// The member name. Names are never reused.
    pub name: String,
    /// The etcd member ID, in hexadecimal. Absent until the member is added to etcd.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The role of the member: `leader`, `voter`, `learner` or `unstarted`.
    pub role: String,
    /// Whether clients should use the member: it is serving and is not being drained.
    pub ready: bool,
    /// The etcd version of the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The URL at which peers reach the member.
    #[serde(rename = "peerURL")]
    pub peer_url: String,
    /// The URL at which clients reach the member.
    #[serde(rename = "clientURL")]
    pub client_url: String,
    /// The size of the member's database file, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub db_size: Option<i64>,
    /// The part of the database file that is in use, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub db_size_in_use: Option<i64>,
    /// The index of the last raft entry that the member applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raft_index: Option<i64>,
    /// The member's active etcd alarms.
    pub alarms: Vec<String>,
    /// The node or host that the member runs on. Absent in local mode.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// Why the member is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The state of the peer and client certificates.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificatesStatus {
    /// The certificates for connections between members. Absent if peer TLS is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<SideStatus>,
    /// The certificates for connections between clients and members. Absent if client TLS is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<SideStatus>,
}

/// The state of the peer or client certificates.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SideStatus {
    /// The source of the certificates: `Managed` if the cluster's own CA issues them, or `Given` if they are
    /// provided externally.
    pub source: String,
    /// The fingerprint of the issuing CA: a prefix of the SHA-256 hash of its certificate, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authority: Option<String>,
    /// When the issuing CA expires. For external certificates, the earliest expiry of the trusted CAs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authority_expires: Option<String>,
    /// The earliest expiry of the certificates in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// The current step of a CA rotation: `Pending` (it has not begun), `Trust` (members are updated to trust both CAs), `Reissue` (the new
    /// CA reissues all certificates) or `Drop` (members are updated to trust only the new CA).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The progress of the rotation step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The operation in progress.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct OperationStatus {
    /// The kind of operation: `Bootstrap`, `ScaleOut`, `ScaleIn`, `Replace`, `Restart`, `Roll`, `Upgrade`,
    /// `Downgrade`, `Recover`, `Restore`, `Defragment`, `MakeSpace`, `Auth`, `Sleep` or `Join`.
    pub kind: String,
    /// The member that the operation affects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// When the operation started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The current action, or what the operation is waiting for.
    pub reason: String,
}

/// A condition in the standard Kubernetes format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// The type of the condition.
    #[serde(rename = "type")]
    pub kind: String,
    /// The status of the condition: `True`, `False` or `Unknown`.
    pub status: String,
    /// A stable, machine-readable reason for the status.
    pub reason: String,
    /// A human-readable explanation.
    pub message: String,
    /// When `status` last changed.
    pub last_transition_time: String,
    /// The generation of the spec that this condition describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
}

impl ClusterStatus {
    /// Returns whether Quorate manages the peer CAs and the client CAs.
    pub fn managed_cas(&self) -> Sides<bool> {
        let Some(CertificatesStatus { peer, client }) = &self.certificates else {
            return Sides::default();
        };
        let is_managed = |side: &SideStatus| side.source == Source::Managed.name();
        Sides { peer: peer.as_ref().is_some_and(is_managed), client: client.as_ref().is_some_and(is_managed) }
    }

    /// Returns the condition of type `kind`.
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.kind == kind)
    }

    /// Returns whether the condition of type `kind` is `True`.
    pub fn is(&self, kind: &str) -> bool {
        self.condition(kind).is_some_and(Condition::is_true)
    }

    /// Returns the `Joined` condition if the cluster has a migration that is in progress or abandoned.
    pub fn joining(&self) -> Option<&Condition> {
        self.get(ConditionType::Joined).filter(|condition| !condition.is_true())
    }

    /// Adds what the reconciler reports about its own ruling. [`describe`] leaves that out, because commands call it too.
    pub fn add_ruling(&mut self, world: &World, ruling: &RuleDecision, now: Timestamp) {
        self.decision = DecisionStatus::from_ruling(ruling);
        self.losses = LossesStatus::from_world(world);
        self.rejections = rejections::all(world, &ruling.decision, now);
        self.role_missing = world.missing_role.is_some();
        self.data_diverged = world
            .divergence
            .as_ref()
            .is_some_and(|last| matches!(last.outcome, Outcome::Differ(_)));
        self.data_disputed = confirmed_view(world, now).is_some_and(|view| majority::is_missing(&view));
    }

    /// Returns whether the members were found to have different data.
    pub fn data_differ(&self) -> bool {
        self.reason(ConditionType::Degraded) == Some(Reason::DataDiverged)
    }
}

/// Computes the status from an observation and its decision. `previous` supplies the condition transition
/// times and the values that no member reports anymore.
pub fn describe(
    world: &World,
    decision: &Decision,
    generation: Option<i64>,
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) -> ClusterStatus {
    let is_confirmed = matches!(world.membership, Membership::Known(_));
    let (Membership::Known(list) | Membership::Unknown { unconfirmed_members: list, .. }) = &world.membership;
    let view = View::new(world, list, now);
    let mut status = without_conditions(&view, decision, generation, previous);

    let was_applied = previous.is_some_and(|previous| {
        previous.observed_generation == generation && previous.holds(ConditionType::SpecApplied)
    });
    // A restore leaves its member stopped, and `quorate up` may follow much later.
    let was_restored =
        world.restored.is_some() && previous.is_none_or(|previous| previous.cluster_id != status.cluster_id);
    let was_asleep =
        previous.is_some_and(|previous| previous.reason(ConditionType::QuorumLost) == Some(Reason::Asleep));
    let was_forming =
        previous.is_some_and(|previous| previous.reason(ConditionType::Available) == Some(Reason::Forming));
    let before = conditions::Previous { was_applied, was_stopped: was_restored || was_asleep, was_forming };

    let facts = conditions::all(&view, is_confirmed, decision, &status, before, now);
    status.conditions = facts
        .into_iter()
        .map(|fact| fact.into_condition(generation, previous, now))
        .collect();
    if status.reason(ConditionType::Available) == Some(Reason::Unreachable) {
        status.ready = format!("?/{}", world.desired_size());
    }

    stalled::add(&mut status, world, decision, previous, now);
    backups::add(&mut status, world, previous, now);
    status
}

fn without_conditions(
    view: &View<'_>,
    decision: &Decision,
    generation: Option<i64>,
    previous: Option<&ClusterStatus>,
) -> ClusterStatus {
    let world = view.world;

    let members = members::all(view, previous);
    let ready = members.iter().filter(|member| member.ready).count();
    let updated = world.members.iter().filter(|member| is_updated(world, member)).count();
    let leader = members.iter().find(|member| member.role() == Some(Role::Leader));
    let largest_db = members.iter().filter_map(|member| member.db_size).max();
    let lowest_version = members
        .iter()
        .filter_map(|member| member.version.clone())
        .min_by_key(|version| version.parse::<semver::Version>().ok());

    let reports = || world.members.iter().filter_map(|member| member.report.as_ref());
    let term = reports().map(|report| report.term).max();
    let previous_revision = previous.and_then(|status| status.revision);
    let revision = reports().map(|report| report.revision).chain(previous_revision).max();

    ClusterStatus {
        observed_generation: generation,
        cluster_id: world.record.cluster_id.map(|id| id.to_string()),
        empty: is_empty(world),
        version: lowest_version,
        size: count(members.len()),
        ready: format!("{ready}/{}", world.desired_size() + view.source_members().count()),
        ready_members: count(ready),
        updated_members: count(updated),
        leader: leader.map(|member| member.name.clone()),
        term: term.map(u64::cast_signed).filter(|term| *term > 0),
        revision,
        backup: None,
        join: world.record.join.clone(),
        daily_growth: world.findings.growth(0).map(|(daily, _)| daily),
        next_defragmentation: defragmentation::postponed_until(world, view.now).map(format_time),
        db: largest_db.map(amount).unwrap_or_default(),
        members,
        certificates: certificates(view),
        operation: decision.operation().map(|operation| OperationStatus {
            kind: operation.kind.name().to_owned(),
            member: operation.member.as_ref().map(|name| name.0.clone()),
            since: operation.since.map(format_time),
            reason: decision.reason().to_owned(),
        }),
        conditions: Vec::new(),
        selector: format!("quorate.dev/cluster={}", world.cluster),
        ..ClusterStatus::default()
    }
}

/// Returns whether deleting the cluster would lose nothing. No client is admitted before a cluster has formed.
fn is_empty(world: &World) -> bool {
    let has_adopted = world
        .members
        .iter()
        .any(|member| member.admission.as_ref().is_some_and(Admission::is_over_data));
    let has_former_volumes = has_adopted || !world.orphaned_volumes.is_empty();

    world.record.cluster_id.is_none() && world.record.join.is_none() && !has_former_volumes
}

fn certificates(view: &View<'_>) -> Option<CertificatesStatus> {
    let peer = side_status(view, Side::Peer);
    let client = side_status(view, Side::Client);
    if peer.is_none() && client.is_none() {
        return None;
    }

    Some(CertificatesStatus { peer, client })
}

fn side_status(view: &View<'_>, side: Side) -> Option<SideStatus> {
    let source = *view.world.desired.tls.get(side);
    if source == Source::None {
        return None;
    }

    let certificates = view.world.certificates.get(side);
    let rotation = authorities::rotation(view, side);
    Some(SideStatus {
        source: source.name().to_owned(),
        authority: certificates.issuer.as_ref().map(|id| id.0.clone()),
        authority_expires: certificates.authority_expires().map(format_time),
        expires: certificates.expires().map(format_time),
        step: rotation.as_ref().map(|rotation| rotation.step.to_owned()),
        message: rotation.map(|rotation| rotation.message),
    })
}

/// Returns whether a member matches the current spec, including its placement and storage.
fn is_updated(world: &World, member: &Member) -> bool {
    roll::is_updated(world, member) && member.misplaced.is_none()
}

/// Returns the members that clients may be routed to: all voters that are not drained. Each member's own
/// readiness check determines whether it is currently serving.
///
/// Returns `None` without a confirmed member list, in which case the routing must stay unchanged.
pub fn in_service(world: &World) -> Option<Vec<MemberName>> {
    let Membership::Known(list) = &world.membership else {
        return None;
    };

    let view = View::new(world, list, Timestamp::UNIX_EPOCH);
    let voters = view
        .voters
        .iter()
        .filter_map(|entry| entry.member)
        .filter(|member| member.draining.is_none())
        .map(|member| member.name.clone())
        .collect();
    Some(voters)
}

/// Formats a time with the one-second resolution of Kubernetes timestamps.
pub(super) fn format_time(time: Timestamp) -> String {
    format!("{time:.0}")
}

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Formats a number of bytes as a short Kubernetes quantity, such as `1.2Gi`.
pub fn amount(bytes: i64) -> String {
    let mut tenths = bytes.saturating_mul(10);
    let mut unit = "";
    for larger in ["Ki", "Mi", "Gi", "Ti"] {
        if tenths < 10 * 1024 {
            break;
        }
        tenths /= 1024;
        unit = larger;
    }

    let integer = tenths / 10;
    let tenth = tenths % 10;
    if integer < 10 && tenth > 0 {
        format!("{integer}.{tenth}{unit}")
    } else {
        format!("{integer}{unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_fit_a_column() {
        for (bytes, text) in [
            (0, "0"),
            (1023, "1023"),
            (20480, "20Ki"),
            (1536, "1.5Ki"),
            (1_288_490_189, "1.2Gi"),
            (8 << 30, "8Gi"),
            (8 << 40, "8Ti"),
        ] {
            assert_eq!(amount(bytes), text, "{bytes}");
        }
    }
}
