//! Everything a decision looks at, as plain values: what is wanted, what exists, what etcd says.
//!
//! A platform and the etcd clients fill a [`World`] anew for every pass; nothing in it is remembered from the last one
//! except the [`Record`], which holds the facts that can't be observed again.

mod desired;
mod incarnation;
mod record;
mod report;
mod time;

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

pub(super) use self::time::waited;
pub use self::{
    desired::Desired,
    incarnation::{Admission, ClusterState, Data, Draining, Incarnation, Peer, Process, Recipe},
    record::Record,
    report::{Listed, Membership, OldMember, Report},
    time::{CLOCKS_DIFFER, elapsed},
};
use super::{
    answers::{MissingRole, Silence},
    auth::AuthStore,
    backups::Backups,
    certificates::Certificates,
    divergence::Divergence,
    hosts::Host,
    join::JoinPhase,
    maintenance::{Findings, NOSPACE},
    name::MemberName,
    policy::Policy,
    transport::{PeerDomain, Sides},
    version::Minor,
};

/// One look at a cluster.
#[derive(Debug, Clone)]
pub struct World {
    /// The name of the cluster.
    pub cluster: String,
    /// What tells this cluster from another of the same name; part of its token.
    pub uid: String,
    /// What a person asked for.
    pub desired: Desired,
    /// The facts that can't be observed again.
    pub record: Record,
    /// The members that exist on the platform, whether etcd knows them or not.
    pub incarnations: Vec<Incarnation>,
    /// The members that others run, while their cluster is being joined.
    pub old: Vec<OldMember>,
    /// Those that run and did not say how they are in this pass.
    pub silent: BTreeMap<MemberName, Silence>,
    /// What the operator lacks while etcd's authentication is on.
    pub missing_role: Option<MissingRole>,
    /// The members of a former cluster of this name whose volumes are still there.
    pub orphaned_volumes: Vec<MemberName>,
    /// The cluster that is to take the place of this one, with other data; `None` unless a person asked for it.
    pub successor: Option<Successor>,
    /// How its backups go; `None` while the platform does not know yet.
    pub backups: Option<Backups>,
    /// What came back, if its data is from a restore.
    pub restored: Option<String>,
    /// The member list of etcd.
    pub membership: Membership,
    /// The snapshots of the data that are kept for changes of the minor version.
    pub snapshots: Vec<Snapshot>,
    /// What is known of the certificates.
    pub certificates: Sides<Certificates>,
    /// The last comparison of the members' data, if there was one.
    pub divergence: Option<Divergence>,
    /// By which members get addresses that are known before their places are; `None` where each place gets its own.
    pub domain: Option<PeerDomain>,
    /// The hosts, each for one member; none where the platform finds places by itself.
    pub hosts: Vec<Host>,
    /// etcd's users and roles; `None` while they can't be read, and where the operator has neither a certificate nor a password.
    pub auth: Option<Arc<AuthStore>>,
    /// What was found out for the care of the database.
    pub findings: Findings,
    /// How long to wait for what.
    pub policy: Policy,
}

impl World {
    /// Whether the old members go on alone.
    pub(super) fn is_abandoned(&self) -> bool {
        self.record.join().is_some_and(|join| join.phase == JoinPhase::Abandoned)
    }

    /// Whether a member is replaced whose HashKV differs from a quorum's. Releases of etcd have differed in what they hash.
    pub(super) fn may_outvote(&self) -> bool {
        let versions = || self.incarnations.iter().map(|one| one.version);
        self.desired.maintenance.replace_corrupt && versions().min() == versions().max()
    }

    /// Whether the alarm NOSPACE is raised.
    pub fn is_full(&self) -> bool {
        let reports = self.incarnations.iter().filter_map(|one| one.report.as_ref());
        reports.flat_map(|report| &report.alarms).any(|alarm| alarm == NOSPACE)
    }

    /// Whether no member runs because the spec says so.
    pub(super) fn sleeps(&self) -> bool {
        self.desired.asleep
            && self.record.cluster_id.is_some()
            && !self.incarnations.iter().any(Incarnation::running)
    }
}

/// The first member of a cluster with other data, beside the members of the one whose place it takes.
#[derive(Debug, Clone, Default)]
pub struct Successor {
    /// The member, once it is made. It is none of [`World::incarnations`].
    pub member: Option<Incarnation>,
    /// Whether its data is on the volume of a member that is there, and can't be read before that is gone.
    pub waits_for_volume: bool,
}

/// A snapshot of the data that is kept in case a change of the minor version goes wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The minor version that the cluster was about to get.
    pub to: Minor,
    /// What became of it.
    pub state: SnapshotState,
}

/// What became of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SnapshotState {
    /// It is being taken.
    Running,
    /// It is there, whole.
    Taken {
        /// Since when.
        at: Timestamp,
    },
    /// It could not be taken.
    Failed {
        /// When.
        at: Timestamp,
        /// Why, and what to do about it.
        why: String,
    },
}
