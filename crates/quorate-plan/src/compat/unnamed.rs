//! The observation that methods of 7304d5e return. A program can use these types, although it cannot name them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};

use super::{
    Data,
    desired::{owned, problems},
};
use crate::{
    Admission, Blocker, ClusterSize, Draining, Drift, EtcdOptions, EtcdVersion, MemberName, MemberTemplate,
    Membership, MissingRole, OldMember, PeerDomain, PlatformKind, PodSettings, Policy, Presence, ProbeError,
    ProblemKind, Process, Record, Report, Resources, Scheme, Sides, Snapshot, Transport,
    auth::{AuthStore, Users},
    backups::Backups,
    certificates::{CaChange, Certificates, Source},
    divergence::Divergence,
    hosts::Host,
    join::{Join, JoinRequest},
    maintenance::{Findings, Maintenance},
    transport::AuthorityId,
};

crate::released! {
    /// A copy of [`crate::World`].
    #[derive(Debug, Clone)]
    World for crate::World;
    same {
        cluster: String,
        uid: String,
        platform: PlatformKind,
        record: Record,
        old: Vec<OldMember>,
        silent: BTreeMap<MemberName, ProbeError>,
        missing_role: Option<MissingRole>,
        rejected_logins: BTreeSet<String>,
        orphaned_volumes: Vec<MemberName>,
        backups: Option<Backups>,
        restored: Option<String>,
        membership: Membership,
        snapshots: Vec<Snapshot>,
        certificates: Sides<Certificates>,
        user_cas: BTreeSet<AuthorityId>,
        divergence: Option<Divergence>,
        domain: Option<PeerDomain>,
        hosts: Vec<Host>,
        auth: Option<Arc<AuthStore>>,
        findings: Findings,
        policy: Policy,
    }
    to_released(world) {
        desired: Desired = (&world.desired).into(),
        incarnations: Vec<Incarnation> = world.members.iter().map(Into::into).collect(),
        successor: Option<Successor> = world.successor.as_ref().map(Into::into),
    }
    to_current(world) {
        desired: (&world.desired).into(),
        members: world.incarnations.iter().map(Into::into).collect(),
        successor: world.successor.as_ref().map(Into::into),
        configurations: Default::default(),
        lacks_service: false,
        plaintext_volumes: world.orphaned_volumes.iter().cloned().collect(),
        attempts: None,
        failed_switch: Default::default(),
        trials: crate::Trials::waived(),
        deferral: None,
        is_comparing: false,
    }
}

crate::released! {
    /// A copy of [`crate::Desired`].
    #[derive(Debug, Clone, PartialEq, Eq)]
    Desired for crate::Desired;
    same {
        size: ClusterSize,
        version: EtcdVersion,
        options: EtcdOptions,
        pod: Option<PodSettings>,
        tls: Sides<Source>,
        client_plaintext: bool,
        server_only: bool,
        rotation_window: Option<Duration>,
        rotate: Option<Timestamp>,
        ca_changes: Sides<Option<Box<CaChange>>>,
        token: Option<String>,
        adopt: bool,
        restores: bool,
        awaited_credentials: Option<String>,
        joins: bool,
        join_request: Option<JoinRequest>,
        paused: bool,
        asleep: bool,
        maintenance: Maintenance,
        auth: Option<bool>,
        users: Option<Users>,
        replaces_misplaced: bool,
    }
    to_released(desired) {
        not_applied: Vec<String> = owned(desired.not_applied()),
        warnings: Vec<String> = owned(desired.messages(ProblemKind::Warning)),
        unfit: Vec<String> = owned(desired.unfit()),
        rejected: Vec<String> = owned(desired.messages(ProblemKind::Rejected)),
    }
    to_current(desired) {
        problems: problems(&desired.not_applied, &desired.warnings, &desired.unfit, &desired.rejected),
        former: Default::default(),
    }
}

crate::released! {
    /// A copy of [`crate::Successor`].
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

crate::released! {
    /// A copy of [`crate::Member`].
    #[derive(Debug, Clone)]
    Incarnation for crate::Member;
    same {
        name: MemberName,
        peer_url: String,
        second_peer_url: Option<String>,
        client_url: String,
        created: Timestamp,
        version: EtcdVersion,
        options: EtcdOptions,
        server_only: bool,
        transport: Transport,
        admission: Option<Admission>,
        process: Process,
        blocker: Option<Blocker>,
        resources: Resources,
        unready_since: Option<Timestamp>,
        supervised: bool,
        supervisor_responded: bool,
        drift: Option<Drift>,
        ephemeral: bool,
        closed: Option<String>,
        clock_offset: Option<SignedDuration>,
        misplaced: Option<String>,
        shrinks_to: Option<u64>,
        keeps_address: bool,
        lost_since: Option<Timestamp>,
        draining: Option<Draining>,
        returned: Option<Timestamp>,
        restart_requested: Option<Timestamp>,
        replace_requested: bool,
        node: String,
        report: Option<Report>,
    }
    to_released(member) {
        data: Data = (&member.data).into(),
    }
    to_current(member) {
        data: member.data.into(),
        in_place: crate::InPlace::default(),
        awaits_probe: false,
        awaits_service: false,
        active_peers: None,
        on_cloud_node: false,
        pod: None,
        has_unknown_template: false,
    }
}

/// Defines methods that call the method with the same name of the current type.
macro_rules! forward {
    ($Type:ident: $($method:ident($($argument:ident: $Argument:ty),*) -> $Output:ty;)*) => {$(
        pub fn $method(&self, $($argument: $Argument),*) -> $Output {
            crate::$Type::from(self).$method($($argument),*)
        }
    )*};
}

#[expect(missing_docs, reason = "the current type documents the methods")]
impl World {
    forward!(World: is_full() -> bool;);

    pub fn presence(&self, member: &Incarnation) -> Presence {
        crate::World::from(self).presence(&member.into())
    }
}

#[expect(missing_docs, reason = "the current type documents the methods")]
impl Desired {
    forward! {
        Desired:
        template(transport: Transport) -> MemberTemplate;
        knows_clients() -> bool;
        needs_password() -> bool;
    }

    pub fn hold_for(&mut self, join: &Join) {
        let mut desired = crate::Desired::from(&*self);
        desired.hold_for(join);
        *self = Self::from(&desired);
    }
}

#[expect(missing_docs, reason = "the current type documents the methods")]
impl Incarnation {
    forward! {
        Member:
        template() -> MemberTemplate;
        draining_since() -> Option<Timestamp>;
        data_loss_evidence() -> Option<String>;
        is_adopted() -> bool;
        is_at(peer_urls: &[String]) -> bool;
        running() -> bool;
        restart_due(now: Timestamp) -> bool;
    }

    pub fn crash_loop_log(&self) -> Option<&str> {
        self.process.crash_loop_log()
    }

    pub fn peer_url_under(&self, scheme: Scheme) -> Option<&str> {
        let mut urls = [&self.peer_url].into_iter().chain(&self.second_peer_url);
        urls.find(|url| Scheme::of(url) == scheme).map(String::as_str)
    }
}

crate::convert_through!(crate::World: World, super::World);
crate::convert_through!(crate::Desired: Desired, super::Desired);
crate::convert_through!(crate::Successor: Successor, super::Successor);
crate::convert_through!(crate::Member: Incarnation, super::Incarnation);
