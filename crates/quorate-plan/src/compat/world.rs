//! The released shape of [`crate::World`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jiff::Timestamp;

use super::{Desired, Incarnation};
use crate::{
    ClusterId, EtcdVersion, MemberName, Membership, MissingRole, OldMember, PeerDomain, PlatformKind, Policy,
    Presence, ProbeError, Record, Sides, Snapshot,
    auth::AuthStore,
    backups::Backups,
    certificates::Certificates,
    divergence::Divergence,
    hosts::Host,
    join::{Join, JoinPhase},
    maintenance::Findings,
    transport::AuthorityId,
};

crate::released! {
    /// The observed state of a cluster in one reconcile pass.
    #[derive(Debug, Clone)]
    World for crate::World;
    same {
        cluster: String,
        uid: String,
        old: Vec<OldMember>,
        silent: BTreeMap<MemberName, ProbeError>,
        missing_role: Option<MissingRole>,
        orphaned_volumes: Vec<MemberName>,
        backups: Option<Backups>,
        restored: Option<String>,
        membership: Membership,
        snapshots: Vec<Snapshot>,
        certificates: Sides<Certificates>,
        divergence: Option<Divergence>,
        domain: Option<PeerDomain>,
        hosts: Vec<Host>,
        auth: Option<Arc<AuthStore>>,
        findings: Findings,
    }
    to_released(world) {
        desired: Desired = (&world.desired).into(),
        record: Record = record_with_user_cas(&world.record, &world.user_cas, world.desired.version),
        incarnations: Vec<Incarnation> = world.members.iter().map(Into::into).collect(),
        successor: Option<Successor> = world.successor.as_ref().map(Into::into),
        policy: Policy = Policy { spread: world.rotation_window(), ..world.policy },
    }
    to_current(world) {
        platform: platform(world.domain.as_ref(), &world.hosts),
        desired: (&world.desired).into(),
        record: world.record.clone(),
        user_cas: BTreeSet::new(),
        configurations: Default::default(),
        lacks_service: false,
        plaintext_volumes: world.orphaned_volumes.iter().cloned().collect(),
        attempts: None,
        failed_switch: Default::default(),
        trials: crate::Trials::waived(),
        deferral: None,
        is_comparing: false,
        rejected_logins: BTreeSet::new(),
        members: world.incarnations.iter().map(Into::into).collect(),
        successor: world.successor.as_ref().map(Into::into),
        policy: world.policy,
    }
}

crate::released! {
    /// The first member of a restored cluster, which exists alongside the members that it will replace.
    #[derive(Debug, Clone, Default)]
    Successor for crate::Successor;
    same {
        waits_for_volume: bool,
    }
    to_released(successor) {
        member: Option<Incarnation> = successor.member.as_ref().map(Into::into),
    }
    to_current(successor) {
        member: successor.member.as_ref().map(Into::into),
    }
}

impl World {
    /// Returns what is known about a member's process.
    pub fn presence(&self, member: &Incarnation) -> Presence {
        crate::World::from(self).presence(&member.into())
    }

    /// Returns whether the NOSPACE alarm is raised.
    pub fn is_full(&self) -> bool {
        crate::World::from(self).is_full()
    }
}

/// Infers the platform, which a released observation does not name.
pub fn platform(domain: Option<&PeerDomain>, hosts: &[Host]) -> PlatformKind {
    match (domain, hosts) {
        (Some(_), _) => PlatformKind::Kubernetes,
        (None, []) => PlatformKind::Local,
        (None, _) => PlatformKind::Hosts,
    }
}

/// Returns the record of a released observation, in which the user's CAs are those of a finished migration.
pub fn record_with_user_cas(
    record: &Record,
    user_cas: &BTreeSet<AuthorityId>,
    version: EtcdVersion,
) -> Record {
    let mut record = record.clone();
    if user_cas.is_empty() {
        return record;
    }

    let join = record.join.get_or_insert_with(|| {
        Box::new(Join {
            cluster_id: ClusterId(0),
            phase: JoinPhase::Finished,
            since: Timestamp::UNIX_EPOCH,
            endpoints: Vec::new(),
            version,
            tls: Sides::default(),
            authorities: BTreeSet::new(),
            made_admin: false,
        })
    });
    join.authorities.extend(user_cas.iter().cloned());

    record
}
