//! Test fixtures: small observed states, as a platform and etcd would produce them. The `decide` benchmark
//! uses them too.

use jiff::Timestamp;

use crate::{
    Admission, ClusterId, ClusterSize, ClusterState, Data, Desired, EtcdOptions, EtcdVersion, Member,
    MemberId, MemberListEntry, MemberName, MemberTemplate, Membership, Peer, PlatformKind, Policy, Process,
    Record, Report, Sides, Transport, World,
    divergence::{Divergence, Outcome},
    version::Minor,
};

pub const NOW: i64 = 1_000_000;
pub const CLUSTER: ClusterId = ClusterId(0xc1);

pub fn second(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

pub fn ago(seconds: i64) -> Timestamp {
    second(NOW - seconds)
}

pub fn version() -> EtcdVersion {
    "3.6.18".parse().unwrap()
}

/// Returns the name of the `serial`-th member.
pub fn name(serial: u64) -> MemberName {
    MemberName::nth("demo", "uid", serial)
}

pub fn url(serial: u64) -> String {
    format!("http://{serial}:2380")
}

pub fn report(serial: u64, leader: Option<u64>) -> Report {
    Report {
        id: MemberId(serial),
        cluster_id: CLUSTER,
        leader: leader.map(MemberId),
        term: 2,
        learner: false,
        raft_index: 1000,
        applied_index: 1000,
        db_size: 0,
        db_size_in_use: 0,
        version: "3.6.18".into(),
        storage: Some(Minor::V3_6),
        downgrade: None,
        cluster_version: None,
        raft_snapshots: None,
        revision: 1,
        alarms: Vec::new(),
        ready: true,
    }
}

/// Returns a member that is reserved but not admitted.
pub fn reserved_member(serial: u64) -> Member {
    let template = MemberTemplate {
        version: version(),
        options: EtcdOptions::default(),
        transport: Transport::default(),
    };
    let created = ago(1000 - serial.cast_signed());
    let data = Data::known(false, false);

    Member {
        peer_url: url(serial),
        node: format!("node{serial}"),
        ..Member::new(name(serial), template, created, Process::NotStarted, data)
    }
}

pub fn admission(state: ClusterState, serials: impl IntoIterator<Item = u64>) -> Admission {
    let initial_cluster = serials.into_iter().map(|n| Peer { name: name(n).0, url: url(n) }).collect();
    Admission { state, initial_cluster, token: "token".into(), id: None }
}

/// Returns a healthy voter.
pub fn member(serial: u64, leader: u64) -> Member {
    Member {
        admission: Some(admission(ClusterState::New, 1..=3)),
        process: Process::Running { since: ago(500) },
        data: Data::known(true, true),
        report: Some(report(serial, Some(leader))),
        ..reserved_member(serial)
    }
}

/// Returns the member list entry and the member of an admitted learner that has caught up.
pub fn learner(serial: u64) -> (MemberListEntry, Member) {
    let mut admission = admission(ClusterState::Existing, 1..=serial);
    admission.initial_cluster.sort();
    admission.id = Some(MemberId(serial));

    let learner = Member {
        admission: Some(admission),
        created: ago(10),
        process: Process::Running { since: ago(5) },
        report: Some(Report { learner: true, ready: false, ..report(serial, Some(1)) }),
        ..member(serial, 1)
    };
    (MemberListEntry { learner: true, ..listed(serial) }, learner)
}

pub fn listed(serial: u64) -> MemberListEntry {
    MemberListEntry {
        id: MemberId(serial),
        name: name(serial).0,
        peer_urls: vec![url(serial)],
        learner: false,
    }
}

pub fn none(size: i64) -> World {
    World {
        cluster: "demo".into(),
        uid: "uid".into(),
        platform: PlatformKind::Local,
        user_cas: Default::default(),
        desired: Desired {
            size: ClusterSize::new(size).unwrap(),
            version: version(),
            options: EtcdOptions::default(),
            tls: Sides::default(),
            awaited_credentials: None,
            former: Default::default(),
            ca_changes: Default::default(),
            client_plaintext: false,
            server_only: false,
            rotation_window: None,
            rotate: None,
            token: None,
            paused: false,
            adopt: false,
            asleep: false,
            maintenance: Default::default(),
            auth: None,
            users: None,
            user_uids: Default::default(),
            restores: false,
            joins: false,
            join_request: None,
            replaces_misplaced: false,
            problems: Vec::new(),
            pod: None,
        },
        record: Record::default(),
        members: Vec::new(),
        unresponsive: Default::default(),
        missing_role: None,
        login: Default::default(),
        rejected_logins: [].into(),
        configurations: Default::default(),
        attempts: None,
        failed_switch: Default::default(),
        trials: crate::Trials::waived(),
        deferral: None,
        is_comparing: false,
        membership: Membership::Unknown { reason: "nobody answers".into(), unconfirmed_members: Vec::new() },
        certificates: Sides::default(),
        snapshots: Vec::new(),
        divergence: None,
        orphaned_volumes: Vec::new(),
        lacks_service: false,
        pod_refusal: None,
        plaintext_volumes: Default::default(),
        successor: None,
        source_members: Vec::new(),
        backups: None,
        hosts: Vec::new(),
        auth: None,
        findings: Default::default(),
        restored: None,
        domain: None,
        policy: Policy::default(),
    }
}

pub fn compared(outcome: Outcome) -> Option<Divergence> {
    Some(Divergence { at: ago(1), took: std::time::Duration::ZERO, voters: Default::default(), outcome })
}

/// Returns a healthy cluster of members 1 to `count`, with member 1 as the leader and a desired size of
/// `size`.
pub fn cluster(count: u64, size: i64) -> World {
    World {
        record: Record { cluster_id: Some(CLUSTER), serial: count, ..Record::default() },
        members: (1..=count).map(|serial| member(serial, 1)).collect(),
        membership: Membership::Known((1..=count).map(listed).collect()),
        divergence: compared(Outcome::Agree),
        ..none(size)
    }
}
