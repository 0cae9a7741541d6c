//! The register: all that is recorded of a cluster over hosts. Plain values, and which of two copies counts.

use std::{collections::BTreeMap, fmt, net::IpAddr};

use jiff::Timestamp;
use quorate_api::manifest::hosts::HostSpec;
use quorate_pki::{Authorities, Entries, Password};
use quorate_plan::{
    Admission, MemberName, Policy, Recipe, Side, Sides, join::JoinRequest, transport::Listen,
};
use serde::{Deserialize, Serialize};

use super::error::{HostsError, Result};
use crate::process::{
    backups::BackupsFile,
    state::{Ports, RecordFile},
    tls::UserFiles,
};

/// The format that this Quorate writes.
pub(super) const FORMAT: u32 = 1;
/// etcd's own ports, on every host.
pub(super) const PORTS: Ports = Ports {
    address: None,
    client: 2379,
    peer: 2380,
    metrics: 2381,
    secured: Sides { peer: false, client: false },
};

/// An agent: a random ID in its folder, so that a host that was wiped is another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentId(pub String);

/// Of two registers of a cluster, the one with the greater stamp counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// How often a person gave the cluster other data.
    pub life: u64,
    /// The revision at which its writer got the leader key; 0 before there is an etcd.
    pub term: i64,
    /// The raft term, if its writer stands in while etcd is full; `term` is the revision at which it began then. Else 0.
    pub raft_term: u64,
    /// Counts the writes.
    pub number: u64,
}

impl Stamp {
    /// Whether another engine has taken over from the writer of this one.
    pub(super) fn is_fenced_by(self, known: Self) -> bool {
        Self { number: 0, ..self } < Self { number: 0, ..known }
    }
}

/// The register. Every client of the cluster can read it, so nothing in it is secret.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Register {
    /// Its format.
    pub format: u32,
    /// How new it is.
    pub stamp: Stamp,
    /// The accepted spec and the record, as on one machine.
    pub cluster: RecordFile,
    /// The hosts. The first one runs the engine until the cluster formed.
    pub hosts: Vec<HostEntry>,
    /// The members.
    pub members: Vec<MemberEntry>,
    /// Which sides have TLS on etcd's own ports: as the first member began, so that ports are the same on all hosts.
    pub secured: Sides<bool>,
    /// The entries of [`Authorities`], without the keys.
    pub authorities: Sides<BTreeMap<String, String>>,
    /// When a person asked for new authorities, last.
    pub rotate: Option<Timestamp>,
    /// How a person wants a join to end.
    pub join_request: Option<JoinRequest>,
    /// How backups went.
    pub backups: BackupsFile,
    /// The users whose files every agent keeps.
    pub(super) user_files: UserFiles,
}

/// A host of the register.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostEntry {
    /// What a person said of it.
    #[serde(flatten)]
    pub spec: HostSpec,
    /// Its agent.
    pub agent: AgentId,
    /// Whether it goes as soon as it has no member.
    pub leaving: bool,
}

/// A member of the register.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberEntry {
    /// Its name.
    pub name: MemberName,
    /// The agent of its host.
    pub agent: AgentId,
    /// When it was made, or admitted.
    pub created: Timestamp,
    /// What it is made from, as its agent told last.
    pub recipe: Recipe,
    /// How it enters the cluster.
    pub admission: Option<Admission>,
    /// Whether etcd was ever started on its data.
    pub started: bool,
    /// Since when clients are told to leave it.
    pub draining: Option<Timestamp>,
    /// When they were told last that they may come back.
    pub returned: Option<Timestamp>,
    /// Whether a restart is asked for and not done yet.
    pub restart: bool,
    /// Whether a person asked to have it replaced.
    pub replace: bool,
    /// Its peer URL, if it was started by hand. No agent touches it then.
    pub by_hand: Option<String>,
}

impl MemberEntry {
    pub(super) fn new(name: MemberName, agent: AgentId, recipe: Recipe, created: Timestamp) -> Self {
        Self {
            name,
            agent,
            created,
            recipe,
            admission: None,
            started: false,
            draining: None,
            returned: None,
            restart: false,
            replace: false,
            by_hand: None,
        }
    }
}

impl Register {
    /// That of a cluster without members.
    pub fn new(cluster: RecordFile, hosts: Vec<HostEntry>) -> Self {
        Self {
            format: FORMAT,
            stamp: Stamp::default(),
            secured: cluster.record.join().map(|join| join.tls).unwrap_or_default(),
            cluster,
            hosts,
            members: Vec::new(),
            authorities: Sides::default(),
            rotate: None,
            join_request: None,
            user_files: UserFiles::default(),
            backups: BackupsFile::default(),
        }
    }

    /// The host of a name.
    ///
    /// # Errors
    /// When there is none.
    pub fn host(&self, name: &str) -> Result<&HostEntry> {
        let found = self.hosts.iter().find(|one| one.spec.name == name);
        found.ok_or_else(|| missing("host", name, self.hosts.iter().map(|one| &*one.spec.name)))
    }

    /// The host of an agent.
    pub(super) fn host_of(&self, agent: &AgentId) -> Option<&HostEntry> {
        self.hosts.iter().find(|one| one.agent == *agent)
    }

    /// The member of a host.
    pub fn member_on(&self, host: &HostEntry) -> Option<&MemberEntry> {
        self.members.iter().find(|one| one.agent == host.agent)
    }

    /// Each member with its host.
    pub fn placed(&self) -> impl Iterator<Item = (&MemberEntry, &HostEntry)> {
        self.members.iter().filter_map(|one| Some((one, self.host_of(&one.agent)?)))
    }

    pub(super) fn member_mut(&mut self, name: &MemberName) -> Result<&mut MemberEntry> {
        let missing = missing("member", &name.0, self.members.iter().map(|one| &*one.name.0));
        self.members.iter_mut().find(|one| one.name == *name).ok_or(missing)
    }

    pub(super) fn ports(&self, address: IpAddr) -> Ports {
        Ports { address: Some(address), secured: self.secured, ..PORTS }
    }

    /// Whether members that were started by hand are still to be replaced.
    pub(super) fn takes_in(&self) -> bool {
        self.members.iter().any(|one| one.by_hand.is_some())
    }

    /// Gives out a name for a member at an address.
    pub(super) fn reserve(&mut self, member: MemberEntry, serial: u64, address: IpAddr) {
        if self.members.is_empty() && self.cluster.record.cluster_id.is_none() {
            self.secured = Sides::each(|side| member.recipe.transport.get(side).listen == Listen::Tls);
        }
        self.cluster.record.serial = serial;
        self.cluster.record.newest = self.ports(address).urls(Side::Peer, Listen::Both);
        self.members.push(member);
    }

    /// Lets the hosts go that leave and have no member.
    pub(super) fn drop_left_hosts(&mut self) {
        self.hosts.retain(|host| !host.leaving || self.members.iter().any(|one| one.agent == host.agent));
    }

    /// Whether it has the authority that a key belongs to.
    fn lists(&self, side: Side, key: &str) -> bool {
        self.authorities.get(side).contains_key(&key.replace(".key", ".crt"))
    }
}

fn missing<'n>(kind: &str, name: &str, names: impl Iterator<Item = &'n str>) -> HostsError {
    HostsError::NotFound(format!(
        "there is no {kind} {name}; there are {}",
        names.collect::<Vec<_>>().join(", ")
    ))
}

/// The register with the private keys of its authorities: what agents keep, and hand to each other.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Replica {
    /// What etcd has too.
    pub register: Register,
    pub(super) keys: Sides<BTreeMap<String, String>>,
    /// That of the administrator. Every cluster has one from the start, so no two engines make one each.
    pub(super) password: Option<Password>,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("register", &self.register).finish_non_exhaustive()
    }
}

impl From<Register> for Replica {
    fn from(register: Register) -> Self {
        Self { register, keys: Sides::default(), password: None }
    }
}

impl Replica {
    /// The newer of two, with the keys that it lacks from the older one. That of another cluster is passed over.
    pub(super) fn merged(self, other: Self) -> Self {
        if other.register.cluster.uid != self.register.cluster.uid {
            return self;
        }
        // The key of a new authority comes before the register that lists it.
        let same = other.register.stamp == self.register.stamp;
        let (mut newer, older) =
            if other.register.stamp > self.register.stamp { (other, self) } else { (self, other) };
        for side in Side::ALL {
            let wanted =
                older.keys.get(side).iter().filter(|(name, _)| same || newer.register.lists(side, name));
            newer.keys.get_mut(side).extend(wanted.map(|(name, key)| (name.clone(), key.clone())));
        }
        newer.password = newer.password.or(older.password);
        newer
    }

    /// All entries of the authorities of a side.
    pub(super) fn entries(&self, side: Side) -> BTreeMap<String, String> {
        self.register.authorities.get(side).clone().into_iter().chain(self.keys.get(side).clone()).collect()
    }

    /// The CAs of one side.
    pub fn authorities(&self, side: Side) -> Authorities {
        match self.register.authorities.get(side).is_empty() {
            true => Authorities::default(),
            false => Authorities::of(&self.entries(side)),
        }
    }

    /// Adds, replaces or removes the certificates and keys of one side's CAs.
    pub fn change_authorities(&mut self, side: Side, changes: Entries) {
        for (name, text) in changes {
            let kept = if name.ends_with(".key") { &mut self.keys } else { &mut self.register.authorities };
            match text {
                Some(text) => kept.get_mut(side).insert(name, text),
                None => kept.get_mut(side).remove(&name),
            };
        }
        self.keys.get_mut(side).retain(|name, _| self.register.lists(side, name));
    }

    pub(super) fn add_authority(&mut self, side: Side, now: Timestamp) -> Result<()> {
        let name = format!("{} {side} authority", self.register.cluster.name);
        let entries = self.authorities(side).with_another(&name, now, Policy::default().authority_life)?;
        self.change_authorities(side, entries);
        Ok(())
    }
}
