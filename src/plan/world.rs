//! Everything a decision looks at, as plain values: what is wanted, what exists, what etcd says.
//!
//! A platform and the etcd clients fill a [`World`] anew for every pass; nothing in it is remembered from the last one
//! except the [`Record`], which holds the facts that can't be observed again.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    answers::{MissingRole, Silence},
    auth::{AuthStore, Users},
    backups::Backups,
    certificates::{Certificates, Source},
    divergence::Divergence,
    evidence,
    hosts::Host,
    join::{Join, JoinPhase, JoinRequest},
    maintenance::{Findings, Maintenance, NOSPACE},
    name::{ClusterId, MemberId, MemberName},
    options::EtcdOptions,
    policy::Policy,
    quorum::ClusterSize,
    transport::{AuthorityId, PeerDomain, Scheme, Sides, Transport},
    version::{EtcdVersion, Minor},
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

/// A member that others run.
#[derive(Debug, Clone)]
pub struct OldMember {
    /// Where it is asked.
    pub client_url: String,
    /// What it says of itself, if it answered in this pass.
    pub report: Option<Report>,
    /// Whether it has not yet reached the learner that runs now.
    pub misses_learner: bool,
}

/// The first member of a cluster with other data, beside the members of the one whose place it takes.
#[derive(Debug, Clone, Default)]
pub struct Successor {
    /// The member, once it is made. It is none of [`World::incarnations`].
    pub member: Option<Incarnation>,
    /// Whether its data is on the volume of a member that is there, and can't be read before that is gone.
    pub waits_for_volume: bool,
}

/// What an etcd process is made from: a member keeps it until a roll gives it another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe {
    /// The version of etcd.
    pub version: EtcdVersion,
    /// Its options.
    pub options: EtcdOptions,
    /// How it is reached, and whom it trusts.
    pub transport: Transport,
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

/// The spec, checked and in the words of this module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Desired {
    /// How many members.
    pub size: ClusterSize,
    /// Which version of etcd.
    pub version: EtcdVersion,
    /// Which options of etcd.
    pub options: EtcdOptions,
    /// Who the certificates of each side are from.
    pub tls: Sides<Source>,
    /// Keep a listener in plain text for clients beside that under TLS.
    pub client_plaintext: bool,
    /// When a person asked for new authorities, last.
    pub rotate: Option<Timestamp>,
    /// The text before the UID in `--initial-cluster-token`; the cluster's name when absent.
    pub token: Option<String>,
    /// Take up the volumes that a former cluster of this name left.
    pub adopt: bool,
    /// The first member begins with the data of a backup, or of a former member, and the others join it.
    pub restores: bool,
    /// No cluster is formed: the members join one that others run.
    pub joins: bool,
    /// How a person wants that to end.
    pub join_request: Option<JoinRequest>,
    /// Look and report, touch nothing.
    pub paused: bool,
    /// No member runs.
    pub asleep: bool,
    /// What is done for the database without a person.
    pub maintenance: Maintenance,
    /// Whether etcd's authentication is on; `None` leaves that to people.
    pub auth: Option<bool>,
    /// The users; `None` while the platform does not know them yet.
    pub users: Option<Users>,
    /// Replace members whose place differs from one that would be made now, where only another place mends that.
    pub replaces_misplaced: bool,
    /// What the spec says that can't be applied: one sentence each. It ends up in the condition `SpecApplied`.
    pub not_applied: Vec<String>,
    /// What is applied and will do harm one day: one sentence each, beside `SpecApplied`.
    pub warnings: Vec<String>,
    /// What is known to keep members from serving with it: one sentence each. Nothing is rolled out while there is any.
    pub unfit: Vec<String>,
}

impl Desired {
    /// Puts off what the old members could not follow, or would be left with.
    pub fn hold_for(&mut self, join: &Join) {
        self.tls = Sides::each(|side| if *join.tls.get(side) { Source::Managed } else { Source::None });
        (self.client_plaintext, self.asleep, self.maintenance.make_space) = (false, false, false);
        (self.auth, self.users) = (None, None);
        if self.version.minor() != join.version.minor() {
            self.version = join.version;
        }
        self.warnings.push(
            "another minor version, TLS, users and sleep wait until the old members are retired".into(),
        );
    }

    /// Whether every client has to show a certificate.
    pub fn knows_clients(&self) -> bool {
        self.tls.client.under_tls() && !self.client_plaintext
    }

    /// Whether the cluster has to have a password.
    pub fn needs_password(&self) -> bool {
        !self.knows_clients()
            && (self.auth == Some(true) || self.users.as_ref().is_some_and(|users| !users.is_empty()))
    }
}

/// The facts that can't be observed again. They are written down before anything relies on them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The ID of the cluster, once it formed. From then on no member starts with the state `new` again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// How many names were given out; the next member gets the name after this one.
    pub serial: u64,
    /// Where peers reach the member that was made last, unless its name stands in the URL: a learner that lost its place before
    /// it ever started is known by nothing else.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newest: Vec<String>,
    /// How the cluster was joined, if others formed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<Join>>,
}

impl Record {
    /// That of a cluster which is about to be joined.
    pub fn of_join(join: Join) -> Self {
        Self { cluster_id: Some(join.cluster_id), join: Some(Box::new(join)), ..Self::default() }
    }

    /// The join of this very cluster.
    pub fn join(&self) -> Option<&Join> {
        self.join.as_deref().filter(|join| Some(join.cluster_id) == self.cluster_id)
    }

    /// The same, while there are old members.
    pub fn open_join(&self) -> Option<&Join> {
        self.join().filter(|join| join.is_open())
    }

    /// Whether an authority is one of the old members'.
    pub(super) fn took_over(&self, authority: &AuthorityId) -> bool {
        self.join.as_ref().is_some_and(|join| join.authorities.contains(authority))
    }
}

/// One life of a member on the platform: a name, a place for data, a process or Pod.
#[derive(Debug, Clone)]
pub struct Incarnation {
    /// Its name, never used again.
    pub name: MemberName,
    /// Where its peers reach it; in plain text, while it listens under both schemes.
    pub peer_url: String,
    /// Where its peers reach it under TLS, while it listens under both schemes.
    pub second_peer_url: Option<String>,
    /// Where clients are told to reach it: under TLS as soon as the spec wants that for clients and the member listens so,
    /// in plain text as soon as it does not and the member does; else the only way there is.
    pub client_url: String,
    /// When it was made.
    pub created: Timestamp,
    /// The version of etcd it is made for.
    pub version: EtcdVersion,
    /// The options it is made with: those of each start until a roll changes them.
    pub options: EtcdOptions,
    /// How it is reached, and whom it trusts: that of each start until a roll changes it. A process that was started with
    /// another one than is recorded here shows in `behind`.
    pub transport: Transport,
    /// How it enters the cluster; `None` while it is only reserved, which means it must not start yet.
    pub admission: Option<Admission>,
    /// What its process does.
    pub process: Process,
    /// What its data folder holds.
    pub data: Data,
    /// Whether the platform starts it again by itself whenever it ends. A start is then only asked for at first, and to
    /// make it anew from a spec that changed.
    pub supervised: bool,
    /// What its platform would make otherwise now, in words; version and options are compared apart from it.
    pub behind: Option<String>,
    /// Whether its data goes with its process's place, so that it loses them when it is made anew.
    pub ephemeral: bool,
    /// Why clients are not sent to it although it may serve them, in words: something beside etcd keeps its place from being
    /// ready.
    pub closed: Option<String>,
    /// How far the clock of its machine is ahead of the one that decides, where that is another machine and it said so.
    pub ahead: Option<SignedDuration>,
    /// How its place differs from one that would be made now, in words, where only another place mends that.
    pub misplaced: Option<String>,
    /// Since when its data is seen to be lost, where that can be told.
    pub lost_since: Option<Timestamp>,
    /// Whether clients are told to leave it.
    pub draining: Option<Draining>,
    /// When clients were told last that they may come back to it.
    pub returned: Option<Timestamp>,
    /// When a person asked for a restart, last.
    pub restart_requested: Option<Timestamp>,
    /// Whether a person asked to have it replaced.
    pub replace_requested: bool,
    /// Where it runs, for people to read; empty on one machine.
    pub node: String,
    /// What it says of itself, if it answered in this pass.
    pub report: Option<Report>,
}

/// What an etcd process is told about the cluster at its first start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Admission {
    /// `--initial-cluster-state`.
    pub state: ClusterState,
    /// `--initial-cluster`: names and peer URLs. etcd starts only if the entry of the member itself is what it advertises
    /// (`--initial-advertise-peer-urls`).
    pub initial_cluster: Vec<Peer>,
    /// `--initial-cluster-token`.
    pub token: String,
    /// The ID etcd gave it when it was added; a member of a bootstrap gets its ID only by forming the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<MemberId>,
}

impl Admission {
    /// That of a member made over a volume that was there: it knows its peers from its data, and nobody tells it any.
    pub fn over_data() -> Self {
        Self { state: ClusterState::Existing, initial_cluster: Vec::new(), token: String::new(), id: None }
    }

    /// Whether it is that of a member made over a volume that was there.
    pub fn is_over_data(&self) -> bool {
        self.state == ClusterState::Existing && self.initial_cluster.is_empty()
    }
}

/// One entry of `--initial-cluster`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Peer {
    /// The member's name.
    pub name: String,
    /// Its peer URL.
    pub url: String,
}

/// `--initial-cluster-state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClusterState {
    /// The member is one of those that form the cluster.
    New,
    /// The member joins a cluster that exists.
    Existing,
}

/// What a member's process does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Process {
    /// It was never started.
    NotStarted,
    /// It runs.
    Running {
        /// Since when.
        since: Timestamp,
    },
    /// It ended.
    Exited {
        /// When.
        at: Timestamp,
        /// How often it ended in a row without having run for a while; 0 after a planned stop.
        failures: u32,
        /// The last lines of its log.
        last_words: String,
    },
    /// It can't be started, for a reason outside of it: a taken port, a missing binary.
    Blocked {
        /// What is in the way, and what to do about it.
        why: String,
        /// When it was tried last.
        at: Timestamp,
    },
}

/// What a member's data folder holds, compared with what is recorded of this incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Data {
    /// Whether etcd was ever started on it: written down before the first start, and in doubt only while the process
    /// of that first start runs and was not seen to write anything yet.
    pub started: bool,
    /// Whether both a write-ahead log and a database are there now.
    pub present: bool,
}

/// What a member says of itself: the answer to Status, with its health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Its own ID.
    pub id: MemberId,
    /// The cluster it belongs to.
    pub cluster_id: ClusterId,
    /// The leader it knows.
    pub leader: Option<MemberId>,
    /// Its raft term; 0 where etcd's authentication keeps it from the operator.
    pub term: u64,
    /// Whether it calls itself a learner.
    pub learner: bool,
    /// The last raft entry it has.
    pub raft_index: u64,
    /// The last raft entry it applied.
    pub applied_index: u64,
    /// The size of its database file, in bytes.
    pub db_size: i64,
    /// The part of it in use, in bytes.
    pub db_size_in_use: i64,
    /// The version of its binary.
    pub version: String,
    /// The minor version that its data has the form of: it follows the cluster version. etcd 3.5 does not tell it.
    pub storage: Option<Minor>,
    /// The minor version to which the cluster may go down, while such a downgrade is enabled.
    pub downgrade: Option<Minor>,
    /// The cluster version; asked only while the minor version is about to change.
    pub cluster_version: Option<Minor>,
    /// How many raft snapshots its process took; asked only before an upgrade that needs them.
    pub raft_snapshots: Option<u64>,
    /// The revision of its key space.
    pub revision: i64,
    /// The alarms raised for it, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// Whether it serves linearizable reads as a voter: its own `/readyz`.
    pub ready: bool,
}

/// The member list of etcd.
#[derive(Debug, Clone)]
pub enum Membership {
    /// Read linearizably, from the cluster that is recorded.
    Known(Vec<Listed>),
    /// Nobody could confirm it.
    Unknown {
        /// Why, in words.
        why: String,
        /// What some member said without a quorum. For people to read; no membership is changed upon it.
        hearsay: Vec<Listed>,
    },
}

/// One entry of etcd's member list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its ID.
    pub id: MemberId,
    /// Its name; empty until it started for the first time.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether it is a learner.
    pub learner: bool,
}

impl Listed {
    /// Whether its name, or the host of a peer URL, is one that Quorate gives to members of this cluster.
    pub fn is_named_for(&self, cluster: &str) -> bool {
        let hosts =
            self.peer_urls.iter().filter_map(|url| url.split_once("://")?.1.split(['.', ':', '/']).next());
        hosts.chain([self.name.as_str()]).any(|name| MemberName::is_of(cluster, name))
    }
}

/// Clients are told to leave a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Draining {
    /// Since when.
    pub since: Timestamp,
    /// Since when nobody sends them there any more; `None` as long as somebody does. Where others carry the word to clients,
    /// that takes as long as they do.
    pub spread: Option<Timestamp>,
}

impl Draining {
    /// Whoever is told sees it at once.
    pub fn seen(since: Timestamp) -> Self {
        Self { since, spread: Some(since) }
    }
}

impl Incarnation {
    /// One of which nothing else is known.
    pub fn new(name: MemberName, recipe: Recipe, created: Timestamp, process: Process, data: Data) -> Self {
        let Recipe { version, options, transport } = recipe;
        Self {
            name,
            version,
            options,
            transport,
            created,
            process,
            data,
            peer_url: String::new(),
            second_peer_url: None,
            client_url: String::new(),
            admission: None,
            supervised: false,
            behind: None,
            ephemeral: false,
            closed: None,
            ahead: None,
            misplaced: None,
            lost_since: None,
            draining: None,
            returned: None,
            restart_requested: None,
            replace_requested: false,
            node: String::new(),
            report: None,
        }
    }

    /// What it is made from.
    pub fn recipe(&self) -> Recipe {
        Recipe { version: self.version, options: self.options.clone(), transport: self.transport.clone() }
    }

    /// Since when clients are told to leave it, if they are.
    pub fn draining_since(&self) -> Option<Timestamp> {
        self.draining.map(|told| told.since)
    }

    /// The last words of a member that ended at every one of its last starts, two at least: once is often nothing.
    pub fn keeps_ending(&self) -> Option<&str> {
        match &self.process {
            Process::Exited { failures, last_words, .. } if *failures >= 2 => Some(last_words),
            _ => None,
        }
    }

    /// Why its data counts as lost or bad; `None` while there is no evidence.
    pub fn data_fault(&self) -> Option<String> {
        let Data { started, present } = self.data;
        let settled = match self.process {
            // One that does not answer yet may simply not have made its files yet.
            Process::Running { .. } => self.report.is_some(),
            Process::NotStarted | Process::Exited { .. } | Process::Blocked { .. } => true,
        };
        if started && !present && settled {
            return Some("its data folder is empty although it was started before".into());
        }
        evidence::of_corruption(self.keeps_ending()?)
    }

    /// Whether it was made over the volume of a former cluster: it knows its peers from its data.
    pub fn is_adopted(&self) -> bool {
        self.admission.as_ref().is_some_and(Admission::is_over_data)
    }

    /// Whether its peers reach it under one of these URLs.
    pub fn is_at(&self, peer_urls: &[String]) -> bool {
        peer_urls.iter().any(|url| *url == self.peer_url || Some(url) == self.second_peer_url.as_ref())
    }

    /// Where its peers reach it under a scheme, if it listens so.
    pub fn peer_url_under(&self, scheme: Scheme) -> Option<&str> {
        let urls = [Some(self.peer_url.as_str()), self.second_peer_url.as_deref()];
        urls.into_iter().flatten().find(|url| Scheme::of(url) == scheme)
    }

    /// Whether its process runs.
    pub fn running(&self) -> bool {
        matches!(self.process, Process::Running { .. })
    }

    /// Whether a person asked for a restart that has not happened yet. A request of the future would never be done.
    pub fn restart_due(&self, now: Timestamp) -> bool {
        match (self.restart_requested, &self.process) {
            (Some(asked), Process::Running { since }) => asked > *since && asked <= now,
            _ => false,
        }
    }
}

/// By how much clocks of several machines may differ before that counts as a clock that is wrong.
pub const CLOCKS_DIFFER: SignedDuration = SignedDuration::from_mins(5);

/// The time between two moments; zero when they are in the wrong order, as those of two clocks may be: nobody is given up
/// for a clock that is wrong.
pub fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(since)).unwrap_or_default()
}

/// How long something was waited for. A moment that lies far in the future is one of a clock that was set back since, and
/// nothing is held up until that moment comes.
pub(super) fn waited(since: Timestamp, now: Timestamp) -> Duration {
    match now.duration_since(since) < -CLOCKS_DIFFER {
        true => Duration::MAX,
        false => elapsed(since, now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_of_a_clock_that_was_ahead_is_not_waited_for() {
        let now = Timestamp::from_second(10_000).unwrap();
        let at = |second| Timestamp::from_second(second).unwrap();
        let since = |second| waited(at(second), now);
        assert_eq!(elapsed(at(13_600), now), Duration::ZERO, "nobody is given up for it");
        assert_eq!(since(9_990), Duration::from_secs(10));
        assert_eq!(since(10_030), Duration::ZERO, "clocks of several machines differ a little");
        assert_eq!(since(13_600), Duration::MAX, "an hour, which was mended");
    }
}
