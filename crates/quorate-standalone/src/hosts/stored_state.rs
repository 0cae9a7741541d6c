//! The stored state: everything that is recorded about a multi-host cluster, and the rules
//! for choosing between two copies.

mod format;
mod uncommitted;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use jiff::Timestamp;
use quorate_api::manifest::hosts::{DEFAULT_PORT, HostSpec, is_dns_name};
use quorate_pki::{CaSet, Entries, Password, create_authority};
use quorate_plan::{
    Admission, MemberName, MemberTemplate, Policy, Side, Sides,
    auth::UserState,
    join::JoinRequest,
    transport::{CaId, Listen},
};
use serde::{Deserialize, Serialize};

pub(super) use self::uncommitted::Uncommitted;
use crate::{
    error::{HostsError, Result},
    supervisor::{
        Names,
        backups::BackupsFile,
        is_default,
        logins::Logins,
        network::{MemberAddresses, Network},
        state::{Ports, RecordFile},
        tls::UserFiles,
    },
};

/// The format version that this program writes.
pub(super) const FORMAT: u32 = 1;

/// Returns etcd's ports on a host with this [`HostSpec::port`].
pub(super) fn ports(first: Option<u16>) -> Ports {
    let client = first.unwrap_or(DEFAULT_PORT);
    let peer = client.saturating_add(1);
    let metrics = client.saturating_add(2);
    Ports { address: None, client, peer, metrics, uses_tls: Sides::default() }
}

/// Returns the agent's port on a host with this [`HostSpec::port`]. It follows etcd's five ports.
pub(super) fn agent_port(first: Option<u16>) -> u16 {
    ports(first).client.saturating_add(5)
}

/// Returns the network settings that the manifest gives a host.
pub(super) fn network(host: &HostSpec) -> Network {
    let listen = Sides::each(|side| host.listens_on(side));
    Network { dns_name: host.dns_name.clone(), listen, optional_client_certificates: false }
}

/// The random ID of an agent. It is stored in the agent's directory, so a wiped host gets a new ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentId(pub String);

/// The version of a cluster state. Of two copies, the one with the greater stamp wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StateVersion {
    /// How many times the cluster's data has been replaced by a restore or a recovery.
    #[serde(rename = "life")]
    pub epoch: u64,
    /// The revision at which the writer acquired the leader key, or 0 before the cluster has formed. If etcd's
    /// revision has gone back, it counts on from the previous term instead.
    pub term: i64,
    /// The Raft term if the writer is a fallback leader (etcd is out of space), and 0 otherwise. For a
    /// fallback leader, `term` is the revision at which it took over.
    pub raft_term: u64,
    /// A counter that increases with every write.
    pub number: u64,
}

impl StateVersion {
    /// Returns whether the writer of `known` has taken over from the writer of this stamp.
    pub(super) fn is_fenced_by(self, known: Self) -> bool {
        Self { number: 0, ..self } < Self { number: 0, ..known }
    }

    /// Returns the stamp of a new leader that has confirmed its leadership after it learned of `known`. The
    /// term never goes back, although the revision does when data directories are replaced with older copies.
    pub(super) fn after(self, known: Self) -> Self {
        // Fallback leaders share a term, and their Raft terms order them.
        let is_fallback = self.raft_term != 0;
        let next = if is_fallback { known.term } else { known.term + 1 };
        Self { term: self.term.max(next), ..self }
    }
}

/// The cluster state. Any etcd client can read it, so it contains no unencrypted secrets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "format::StateJson", into = "format::StateJson")]
pub struct StoredState {
    /// The format version.
    pub format: u32,
    /// The version of this copy.
    pub stamp: StateVersion,
    /// The accepted spec and the cluster record, as in local mode.
    pub cluster: RecordFile,
    /// The hosts. The agent of the first host leads until the cluster has formed.
    pub hosts: Vec<HostEntry>,
    /// The members, at most one per host.
    pub members: Vec<MemberEntry>,
    /// Whether the standard peer and client ports use TLS. The first member determines this, so that all
    /// hosts use the same ports.
    #[serde(rename = "secured")]
    pub uses_tls: Sides<bool>,
    /// The entries of [`CaSet`], without the private keys.
    pub authorities: Sides<BTreeMap<String, String>>,
    /// When a CA rotation was last requested.
    pub rotate: Option<Timestamp>,
    /// The request to finish or abandon a migration, if any.
    pub join_request: Option<JoinRequest>,
    /// The results of recent backups.
    pub backups: BackupsFile,
    /// The users whose credential files every agent maintains.
    pub(super) user_files: UserFiles,
    pub(crate) extras: Extras,
}

/// The optional parts of the cluster state. They are stored in the object `extras`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Extras {
    /// The hosts whose members are kept stopped.
    pub drained: BTreeSet<String>,
    /// The hosts that were removed or forgotten, which an outdated manifest may still list.
    pub removed: BTreeSet<String>,
    /// The CAs that the user provided.
    pub own_cas: BTreeSet<CaId>,
    /// The last request to replace the CAs with the user's.
    #[serde(skip_serializing_if = "is_default")]
    pub ca_replacements: Sides<Option<CaReplacement>>,
    /// The names in the server certificates of adopted members, which clients may rely on.
    pub server_names: BTreeSet<String>,
    /// Whether TLS clients connect without a certificate, as they did before the cluster was adopted.
    pub optional_client_certificates: bool,
    /// Whether the adoption created the admin user.
    pub made_admin: bool,
    /// The Unix group that may read the credentials of each etcd user.
    pub credential_groups: BTreeMap<String, String>,
    /// The passwords and file names of the users.
    #[serde(skip_serializing_if = "Logins::is_empty")]
    pub logins: Logins,
    #[serde(skip_serializing_if = "is_default")]
    pub passwords: PasswordHistory,
    /// Whether the last restore replaced members that all had `serverOnly` on an affected etcd version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaced_exposed_members: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) uncommitted: Uncommitted,
}

/// A request to replace the peer or client CAs. The CAs that exist show how far it has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CaReplacement {
    pub issuer: CaId,
    pub retiring: BTreeSet<CaId>,
    pub since: Timestamp,
}

/// The part of the cluster state that concerns rotations of the admin password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct PasswordHistory {
    /// The fingerprints of the passwords, the current one first and the original one last. Empty until the first
    /// rotation.
    pub fingerprints: Vec<String>,
    /// Whether the current password still has to be set in etcd.
    pub is_pending: bool,
    /// The agent CA that a removed host had, with which it could fetch a new password from any agent.
    pub leaked_agent_ca: Option<CaId>,
}

impl PasswordHistory {
    pub(crate) fn was_rotated(&self) -> bool {
        !self.fingerprints.is_empty()
    }
}

/// A host in the cluster state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostEntry {
    /// The host as the administrator specified it.
    #[serde(flatten)]
    pub spec: HostSpec,
    /// The ID of the host's agent.
    pub agent: AgentId,
    /// Whether the host is being removed. It is dropped as soon as it has no member.
    pub leaving: bool,
}

/// A member in the cluster state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct MemberEntry {
    pub name: MemberName,
    /// The ID of the agent on the member's host.
    pub agent: AgentId,
    /// When the member was created or, once it is admitted, when it was admitted.
    pub created: Timestamp,
    /// The member template, as last reported by the agent.
    #[serde(rename = "recipe")]
    pub template: MemberTemplate,
    /// How the member joins the cluster. `None` while it is only reserved.
    pub admission: Option<Admission>,
    /// Whether etcd has ever been started on the member's data directory.
    pub started: bool,
    /// When draining of the member's clients began.
    pub draining: Option<Timestamp>,
    /// When the member was last reopened to clients.
    pub returned: Option<Timestamp>,
    /// Whether a restart is pending.
    pub restart: bool,
    /// Whether an administrator requested a replacement.
    pub replace: bool,
    /// The peer URL of a manually started member. Agents do not manage such a member.
    #[serde(rename = "byHand")]
    pub manual_peer_url: Option<String>,
}

impl MemberEntry {
    pub(super) fn new(
        name: MemberName,
        agent: AgentId,
        template: MemberTemplate,
        created: Timestamp,
    ) -> Self {
        Self {
            name,
            agent,
            created,
            template,
            admission: None,
            started: false,
            draining: None,
            returned: None,
            restart: false,
            replace: false,
            manual_peer_url: None,
        }
    }
}

impl StoredState {
    /// Creates the state of a cluster that has no members yet.
    pub fn new(cluster: RecordFile, hosts: Vec<HostEntry>) -> Self {
        Self {
            format: FORMAT,
            stamp: StateVersion::default(),
            uses_tls: cluster.record.join().map(|join| join.tls).unwrap_or_default(),
            cluster,
            hosts,
            members: Vec::new(),
            authorities: Sides::default(),
            rotate: None,
            join_request: None,
            user_files: UserFiles::default(),
            extras: Extras::default(),
            backups: BackupsFile::default(),
        }
    }

    /// Returns the host with this name.
    ///
    /// # Errors
    /// Returns [`HostsError::NotFound`] if there is no such host.
    pub fn host(&self, name: &str) -> Result<&HostEntry> {
        let found = self.hosts.iter().find(|host| host.spec.name == name);
        found.ok_or_else(|| missing("host", name, self.hosts.iter().map(|host| &*host.spec.name)))
    }

    /// Returns the host that an agent runs on.
    pub(super) fn host_of(&self, agent: &AgentId) -> Option<&HostEntry> {
        self.hosts.iter().find(|host| host.agent == *agent)
    }

    /// Returns the member on a host.
    pub fn member_on(&self, host: &HostEntry) -> Option<&MemberEntry> {
        self.members.iter().find(|member| member.agent == host.agent)
    }

    /// Returns each member with its host.
    pub fn placed(&self) -> impl Iterator<Item = (&MemberEntry, &HostEntry)> {
        self.members
            .iter()
            .filter_map(|member| Some((member, self.host_of(&member.agent)?)))
    }

    pub(super) fn member_mut(&mut self, name: &MemberName) -> Result<&mut MemberEntry> {
        let missing = missing("member", &name.0, self.members.iter().map(|member| &*member.name.0));
        self.members.iter_mut().find(|member| member.name == *name).ok_or(missing)
    }

    /// Returns the ports and network settings of a member on this host.
    pub(super) fn site(&self, host: &HostSpec) -> MemberAddresses {
        let optional_client_certificates = self.extras.optional_client_certificates;
        MemberAddresses {
            ports: Ports { address: Some(host.address), uses_tls: self.uses_tls, ..ports(host.port) },
            network: Network { optional_client_certificates, ..network(host) },
        }
    }

    /// Returns the names for the certificates that an agent issues.
    pub(super) fn names(&self, agent: &AgentId) -> Names {
        let mut names = Names { admin: self.admin_name(), ..Names::from_spec(&self.cluster.spec) };
        names.for_clients.extend(self.extras.server_names.iter().cloned());

        if let Some(HostEntry { spec, .. }) = self.host_of(agent) {
            names.address = spec.host();
            let host_name = spec.name.to_ascii_lowercase();
            if is_dns_name(&host_name) {
                names.for_clients.push(host_name);
            }
        }

        names
    }

    /// Returns whether manually started members still have to be replaced.
    pub(super) fn has_manual_members(&self) -> bool {
        self.members.iter().any(|member| member.manual_peer_url.is_some())
    }

    /// Adds a new member on `host` and records its serial as used.
    pub(super) fn reserve(&mut self, member: MemberEntry, serial: u64, host: &HostSpec) {
        if self.members.is_empty() && self.cluster.record.cluster_id.is_none() {
            self.uses_tls = Sides::each(|side| member.template.transport.get(side).listen == Listen::Tls);
        }

        self.cluster.record.serial = serial;
        self.cluster.record.newest = self.site(host).urls(Side::Peer, Listen::Both);
        self.members.push(member);
    }

    /// Drops the hosts that are being removed and no longer have a member.
    pub(super) fn drop_removed_hosts(&mut self) {
        let removed = self.hosts.extract_if(.., |host| {
            host.leaving && self.members.iter().all(|member| member.agent != host.agent)
        });

        for HostEntry { spec, .. } in removed {
            self.extras.drained.remove(&spec.name);
            self.extras.removed.insert(spec.name);
        }
    }

    /// Returns whether the state lists the CA that the key file named `key` belongs to.
    fn lists(&self, side: Side, key: &str) -> bool {
        self.authorities.get(side).contains_key(&key.replace(".key", ".crt"))
    }
}

fn missing<'n>(kind: &str, name: &str, names: impl Iterator<Item = &'n str>) -> HostsError {
    HostsError::NotFound(format!(
        "{kind} {name} not found (available: {})",
        names.collect::<Vec<_>>().join(", ")
    ))
}

/// The cluster state together with its secrets. Agents store it and exchange it with each other.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Replica {
    /// The part that is also stored in etcd.
    #[serde(rename = "register")]
    pub state: StoredState,
    pub(super) keys: Sides<BTreeMap<String, String>>,
    /// The admin password. Every cluster has one from the start, so two leading agents never generate
    /// different passwords.
    pub(super) password: Option<Password>,
    /// The former admin passwords, and a new one that is about to be used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) other_passwords: Vec<Password>,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("register", &self.state).finish_non_exhaustive()
    }
}

impl From<StoredState> for Replica {
    fn from(state: StoredState) -> Self {
        Self { state, keys: Sides::default(), password: None, other_passwords: Vec::new() }
    }
}

impl Replica {
    /// Returns whether a user that etcd can accept is not recorded as created yet.
    pub fn has_pending_users(&self) -> bool {
        self.state.cluster.users.keys().any(|user| self.is_user_pending(user))
    }

    fn is_user_pending(&self, user: &str) -> bool {
        let password = self.state.logins().own_password(user, self.password.as_ref());
        if password.is_some_and(|password| password.is_too_long()) {
            return false;
        }

        let state = self.state.user_files.users.get(user);
        state.is_none_or(|state| *state == UserState::Pending)
    }

    /// Returns the newer of two copies, completed with any keys and uncommitted changes that only the older copy has.
    /// Ignores `other` if it belongs to another cluster.
    pub(super) fn merged(self, other: Self) -> Self {
        if other.state.cluster.uid != self.state.cluster.uid {
            return self;
        }

        let has_same_stamp = other.state.stamp == self.state.stamp;
        let (mut newer, older) = if other.state.stamp > self.state.stamp {
            (other, self)
        } else {
            (self, other)
        };

        for side in Side::ALL {
            for (name, key) in older.keys.get(side) {
                // The key of a new CA is distributed before the state that lists the CA.
                if has_same_stamp || newer.state.lists(side, name) {
                    newer.keys.get_mut(side).insert(name.clone(), key.clone());
                }
            }
        }

        newer.merge_passwords(&older, has_same_stamp);
        newer.state.merge_uncommitted(&older.state);
        newer
    }

    /// Returns all entries of the peer or client CAs, including the private keys.
    pub(super) fn entries(&self, side: Side) -> BTreeMap<String, String> {
        let mut entries = self.state.authorities.get(side).clone();
        entries.extend(self.keys.get(side).clone());
        entries
    }

    /// Returns the peer or client CAs.
    pub fn authorities(&self, side: Side) -> CaSet {
        if self.state.authorities.get(side).is_empty() {
            CaSet::default()
        } else {
            CaSet::from_entries(&self.entries(side))
        }
    }

    /// Adds, replaces or removes the certificates and keys of the peer or client CAs.
    pub fn change_authorities(&mut self, side: Side, changes: Entries) {
        for (name, text) in changes {
            let stored = if name.ends_with(".key") {
                &mut self.keys
            } else {
                &mut self.state.authorities
            };
            match text {
                Some(text) => stored.get_mut(side).insert(name, text),
                None => stored.get_mut(side).remove(&name),
            };
        }

        self.keys.get_mut(side).retain(|name, _| self.state.lists(side, name));
    }

    pub(super) fn add_authority(&mut self, side: Side, now: Timestamp) -> Result<()> {
        let cluster = &self.state.cluster.name;
        let entries = create_authority(&self.authorities(side), cluster, side, &Policy::default(), now)?;
        self.change_authorities(side, entries);
        Ok(())
    }
}
