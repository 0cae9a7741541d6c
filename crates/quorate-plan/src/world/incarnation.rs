//! A member as its platform has it.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::report::Report;
use crate::{
    evidence,
    name::{MemberId, MemberName},
    options::EtcdOptions,
    transport::{Scheme, Transport},
    version::EtcdVersion,
};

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
