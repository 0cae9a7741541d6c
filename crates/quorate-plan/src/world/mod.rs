//! The input of a decision, as plain values: the spec, the members on the platform, and what etcd reports.
//!
//! The platform and the etcd clients build a new [`World`] for every reconcile pass. Only the [`Record`] and the
//! [`ConfigurationRecord`] are persisted, because they hold facts that cannot be observed again.

mod attempts;
mod configuration;
mod data;
mod desired;
mod facts;
mod former;
mod member;
mod record;
mod report;
mod resources;
mod time;
mod trials;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

pub(super) use self::time::waited;
pub(crate) use self::{
    attempts::FailedMember,
    configuration::{CandidateFailure, FailureKind},
};
pub use self::{
    attempts::{Attempts, Failure},
    configuration::{
        Candidate, Configuration, ConfigurationRecord, MemberConfig, MemberTemplate, PodSettings,
    },
    data::{Contents, Data},
    desired::{AwaitedCredentials, Desired, ProblemKind, SpecProblem},
    facts::{Blocker, Deferral, Drift, DriftCause, InPlace, InPlaceChange, PlatformKind},
    former::{BackupReach, FormerCluster},
    member::{Admission, ClusterState, Draining, Member, Peer, Process},
    record::{Record, SecurityRecord},
    report::{MemberListEntry, Membership, Report, SourceMember},
    resources::{Eviction, Resources, Shortage, Space, Stall},
    time::{CLOCKS_DIFFER, elapsed},
    trials::{Change, Trial, TrialError, Trials},
};
use super::{
    auth::AuthStore,
    backups::Backups,
    certificates::Certificates,
    divergence::Divergence,
    hosts::Host,
    join::JoinPhase,
    maintenance::{Findings, NOSPACE},
    name::MemberName,
    policy::Policy,
    probe_errors::{Login, MissingRole, ProbeError},
    transport::{CaId, PeerDomain, Sides},
    version::{self, EtcdVersion, Minor, TransitionError},
};

/// The observed state of a cluster in one reconcile pass.
#[derive(Debug, Clone)]
pub struct World {
    /// The name of the cluster.
    pub cluster: String,
    /// Distinguishes this cluster from others with the same name. It is part of the cluster token.
    pub uid: String,
    /// Where the members run.
    pub platform: PlatformKind,
    /// The desired state.
    pub desired: Desired,
    /// The persisted facts that cannot be observed again.
    pub record: Record,
    /// The known-good configuration, and what is known about the spec's.
    pub configurations: ConfigurationRecord,
    /// The members that exist on the platform, whether or not etcd lists them.
    pub members: Vec<Member>,
    /// The source members, during a migration.
    pub source_members: Vec<SourceMember>,
    /// The running members that did not report their status in this pass.
    pub unresponsive: BTreeMap<MemberName, ProbeError>,
    /// Set if etcd authentication is enabled and the operator lacks the `root` role.
    pub missing_role: Option<MissingRole>,
    /// What is known about the operator's credentials.
    pub login: Login,
    /// The managed users whose published password etcd has rejected.
    pub rejected_logins: BTreeSet<String>,
    /// The members of a previous cluster with this name whose volumes still exist. After the cluster has formed,
    /// these are the members that a restore replaced.
    pub orphaned_volumes: Vec<MemberName>,
    /// The orphaned volumes whose members are known to have accepted peers in plaintext.
    pub plaintext_volumes: BTreeSet<MemberName>,
    /// Whether the client Service could not be created, or its name is taken by another Service.
    pub lacks_service: bool,
    /// How the API server has last refused a Pod with the spec's template in a trial.
    pub pod_refusal: Option<ProblemKind>,
    /// The cluster that will replace this cluster. `None` unless a restore or recovery was requested.
    pub successor: Option<Successor>,
    /// The state of the backups, or `None` if the platform does not know it yet.
    pub backups: Option<Backups>,
    /// A description of the restored data, if the cluster was restored.
    pub restored: Option<String>,
    /// etcd's member list.
    pub membership: Membership,
    /// The snapshots that were taken for minor version changes.
    pub snapshots: Vec<Snapshot>,
    /// The peer and client certificates.
    pub certificates: Sides<Certificates>,
    /// The CAs that the user supplied on hosts, while a rotation replaces them.
    pub user_cas: BTreeSet<CaId>,
    /// The last comparison of the members' data, if any.
    pub divergence: Option<Divergence>,
    /// Whether a comparison is running, during which one voter after another applies no writes.
    pub is_comparing: bool,
    /// The DNS domain that makes member addresses known in advance. `None` if an address is assigned when a
    /// member is reserved.
    pub domain: Option<PeerDomain>,
    /// The hosts or, on Kubernetes, the members' nodes and a sample of the others. Empty in local mode.
    pub hosts: Vec<Host>,
    /// etcd's users and roles. `None` if they cannot be read, or the operator has neither a certificate nor a
    /// password.
    pub auth: Option<Arc<AuthStore>>,
    /// The measurements for database maintenance.
    pub findings: Findings,
    /// The members that were given up in a row since the spec last changed.
    pub attempts: Option<Attempts>,
    /// Why the switch to a new CA has just failed. Until the next attempt, other changes take their turn.
    pub failed_switch: Sides<Option<String>>,
    /// The changes that the platform has recently tried.
    pub trials: Trials,
    /// The member that has just deferred a membership change.
    pub deferral: Option<Deferral>,
    /// The timeouts and thresholds.
    pub policy: Policy,
}

impl World {
    /// Returns the etcd version to update members to.
    ///
    /// # Errors
    /// Returns an error if any member cannot move to the version in the spec. No member changes its version then.
    pub(crate) fn target_version(&self) -> Result<EtcdVersion, TransitionError> {
        for member in self.members.iter().filter(|member| member.admission.is_some()) {
            version::transition(member.version, self.desired.version)?;
        }

        Ok(self.desired.version)
    }

    /// Returns all members except `member`.
    pub(crate) fn others(&self, member: Option<&Member>) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(move |other| member.is_none_or(|member| member.name != other.name))
    }

    /// Returns whether the cluster's migration was abandoned.
    pub(super) fn is_abandoned(&self) -> bool {
        self.record.join().is_some_and(|join| join.phase == JoinPhase::Abandoned)
    }

    /// Returns whether a member may be replaced because its HashKV result differs from that of a quorum. All
    /// members must run the same version, because etcd releases have differed in what they hash.
    pub(super) fn may_outvote(&self) -> bool {
        let versions = || self.members.iter().map(|member| member.version);
        self.desired.maintenance.replace_corrupt && versions().min() == versions().max()
    }

    /// Returns whether a CA comes from the user or from the source cluster of a migration. Such a CA may issue any name.
    pub(crate) fn is_imported_ca(&self, ca: &CaId) -> bool {
        self.user_cas.contains(ca)
            || self.record.join.as_ref().is_some_and(|join| join.authorities.contains(ca))
    }

    /// Returns how long clients get to load a new CA or certificate during a rotation.
    pub(crate) fn rotation_window(&self) -> Duration {
        self.desired.rotation_window.unwrap_or(self.policy.propagation_delay)
    }

    /// Returns whether the NOSPACE alarm is raised.
    pub fn is_full(&self) -> bool {
        let reports = self.members.iter().filter_map(|member| member.report.as_ref());
        reports.flat_map(|report| &report.alarms).any(|alarm| alarm == NOSPACE)
    }

    /// Returns whether a command has stopped all members, and nothing is wrong with their data.
    pub(super) fn is_stopped(&self) -> bool {
        if self.record.cluster_id.is_none() || self.members.is_empty() {
            return false;
        }

        self.members.iter().all(|member| {
            let has_intact_data = member.data_loss_evidence().is_none() && member.data.risk().is_none();
            member.blocker == Some(Blocker::Stopped) && has_intact_data
        })
    }

    /// Returns whether the cluster is asleep, with all members stopped.
    pub(super) fn is_asleep(&self) -> bool {
        self.desired.asleep && self.record.cluster_id.is_some() && !self.members.iter().any(Member::running)
    }
}

/// The first member of a restored cluster, which exists alongside the members that it will replace.
#[derive(Debug, Clone, Default)]
pub struct Successor {
    /// The member, once it has been created. It is not part of [`World::members`].
    pub member: Option<Member>,
    /// Whether the data is on an existing member's volume, which makes the request a recovery. The data cannot
    /// be read until that member is gone.
    pub waits_for_volume: bool,
}

/// A snapshot of the data, kept in case a minor version change fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The minor version that the cluster was about to move to.
    pub to: Minor,
    /// The state of the snapshot.
    pub state: SnapshotState,
}

/// The state of a [`Snapshot`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SnapshotState {
    /// The snapshot is being taken.
    Running,
    /// The snapshot is complete.
    Taken {
        /// When the snapshot was completed.
        at: Timestamp,
    },
    /// The snapshot could not be taken.
    Failed {
        /// When the snapshot failed.
        at: Timestamp,
        /// The error and how to fix it.
        #[serde(rename = "why")]
        reason: String,
    },
}
