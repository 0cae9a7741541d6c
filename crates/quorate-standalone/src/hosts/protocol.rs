//! The agent protocol: JSON in `POST` requests over mutual TLS. Every response is a serialized `Result`.
//!
//! An upgrade does not reach all agents and commands at once, so they also work with peers of [`OLDEST_PROTOCOL`].

use std::time::Duration;

use jiff::Timestamp;
use quorate_api::{BackupStore, EtcdClusterSpec};
use quorate_etcd::SLOW_PEER_TIMEOUT;
use quorate_plan::{
    Contents, EtcdVersion, MemberName, MemberTemplate, Process, Side, Sides, Snapshot,
    certificates::Leaf,
    status::{ClusterStatus, OptionalPart},
    transport::CaId,
    version::Minor,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    change_request::ChangeRequest,
    logs::MemberLog,
    own_ca::NewCas,
    stored_state::{AgentId, HostEntry, Replica},
};
use crate::{
    backups::query::StoreQuery,
    supervisor::{added_format::Added, network::Network},
};

/// The protocol number in this program's reports.
const PROTOCOL: u64 = 2;
/// The oldest protocol whose reports are used.
const OLDEST_PROTOCOL: u64 = 2;

/// The path of a [`Request`].
pub(super) const REQUESTS: &str = "/v1";
/// The path prefix for uploading part of a snapshot. The offset is appended.
pub(super) const PARTS: &str = "/v1/snapshot/";
/// The maximum body size, in bytes.
pub(super) const BODY_LIMIT: usize = 2 << 20;

/// A request to an agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Request {
    /// Returns a [`Report`].
    Report,
    /// Returns the agent's view of the cluster as a [`AgentView`].
    #[serde(rename = "Known")]
    View,
    /// An order that only the agent with this ID carries out. The agent keeps the cluster state, and rejects
    /// a state from a superseded leader. Returns a [`Report`].
    Order(AgentId, Box<Replica>, Order),
    /// A change request for the leading agent. Returns the updated cluster state. A spec in this request lacks the
    /// [`Added`] fields, which keep their values.
    #[serde(rename = "Wish")]
    Change(ChangeRequest),
    /// The other form of a change request. See [`Self::for_change`].
    #[serde(rename = "Amend")]
    ChangeSettings(SettingsChange),
    /// Asks the leading agent to replace the admin password with this fingerprint. Returns the updated cluster state.
    RotatePassword(String),
    /// Asks the leading agent to replace the CAs with the user's. Returns the updated cluster state.
    ReplaceCas(NewCas),
    /// Returns the etcd flags of the agent's member, if it has been admitted.
    Flags(MemberName),
    /// Returns the end of a log of the agent's member.
    Log(MemberLog),
    /// Starts or stops listening temporarily on etcd's ports. Returns the ports that are already in use.
    Listen(bool),
    /// Connects to each `HOST:PORT`. Returns those that are unreachable.
    Dial(Vec<String>),
    /// Keeps the member stopped (`true`) or runs it again (`false`).
    Down(bool),
    /// Deletes all data and leaves the cluster.
    Wipe,
    /// Tries a new member, and waits for the result.
    TryFirstMember(Box<MemberTemplate>),
    /// Fails if the agent cannot write the backups of the cluster with this name to a store.
    TryStore(String, Box<BackupStore>),
    /// Creates the snapshot for [`Self::Seed`] from the member's data directory. Returns a reading of the data's
    /// [`Finding`](quorate_plan::recovery::Finding).
    Examine(MemberName),
    /// Reads the backup store. Returns a [`StoreCheck`](quorate_plan::backups::StoreCheck).
    CheckStore(Box<StoreQuery>),
    /// Creates the data of a seed member from the snapshot. Returns a description of the restored data.
    Seed(SeedOrder),
}

/// The body of [`Request::ChangeSettings`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum SettingsChange {
    /// [`ChangeRequest::Apply`] with a complete spec.
    Apply { spec: Box<EtcdClusterSpec>, hosts: Vec<HostEntry>, added: Box<Added> },
    /// Release 782ad6a sends drains, settings and logins in this form.
    #[serde(untagged)]
    Other(ChangeRequest),
}

impl From<SettingsChange> for ChangeRequest {
    fn from(amendment: SettingsChange) -> Self {
        match amendment {
            SettingsChange::Apply { mut spec, hosts, added } => {
                added.merge_into(&mut spec);
                Self::Apply(Some(spec), hosts)
            }
            SettingsChange::Other(change) => change,
        }
    }
}

/// Completes the spec in a [`Request::Change`] with the [`Added`] fields of the `accepted` spec.
///
/// Only an outdated command sends such a spec. Agents cannot recognize that command, and it must not reset the fields.
pub(super) fn complete_change(mut change: ChangeRequest, accepted: &EtcdClusterSpec) -> ChangeRequest {
    if let ChangeRequest::Apply(Some(spec), _) = &mut change {
        Added::split_off(&mut accepted.clone()).merge_into(spec);
    }
    change
}

/// An instruction from the leading agent, sent along with the cluster state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Order {
    /// Only apply the cluster state.
    Follow,
    /// Apply the cluster state, and fail if it cannot be written to disk.
    Keep,
    /// Like [`Self::Keep`], and respond once the users' files are written.
    WriteCredentials,
    /// Start the member for the first time.
    Start(MemberName),
    /// Stop the member. The agent then starts it again.
    Restart(MemberName),
    /// Restart the member with a new template.
    Recreate(MemberName, Box<MemberTemplate>),
    /// Start taking the snapshot that precedes a minor version change.
    Snapshot(MemberName, Minor),
    /// Fail if a change would fail.
    Try(Box<Trial>),
}

/// A change that an agent tries without disturbing its member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Trial {
    /// The member restarts with this template.
    Restart(MemberName, MemberTemplate),
    /// A new member on the host receives a database of this size.
    Successor(MemberTemplate, u64),
    /// This CA issues the certificates.
    #[serde(rename = "Authority")]
    Ca(Side, CaId),
}

/// The first member of a restored cluster. See [`Seed`](quorate_backup::Seed).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SeedOrder {
    pub name: MemberName,
    pub version: EtcdVersion,
    pub peer_url: String,
    pub token: String,
    #[serde(rename = "seen")]
    pub highest_revision: Option<i64>,
    pub clients: quorate_backup::ClientAccess,
}

impl Request {
    /// Wraps a change request. A spec travels with its [`Added`] fields.
    pub(super) fn for_change(change: ChangeRequest) -> Self {
        match change {
            ChangeRequest::Apply(Some(mut spec), hosts) => {
                let added = Box::new(Added::split_off(&mut spec));
                Self::ChangeSettings(SettingsChange::Apply { spec, hosts, added })
            }
            _ => Self::Change(change),
        }
    }

    /// Returns whether the request goes to all hosts and may arrive late or twice, so that the caller can go on without a
    /// host that is down.
    pub(super) fn is_broadcast(&self) -> bool {
        matches!(self, Self::Report | Self::View | Self::Order(.., Order::Follow | Order::Keep))
    }

    pub(super) fn deadline(&self) -> Duration {
        match self {
            Self::Report | Self::View | Self::Order(.., Order::Follow) => SLOW_PEER_TIMEOUT,
            // These also wait for a disk, a process or another host.
            Self::Flags(_)
            | Self::Log(_)
            | Self::Listen(_)
            | Self::Dial(_)
            | Self::Order(.., Order::Keep | Order::WriteCredentials | Order::Try(_)) => {
                SLOW_PEER_TIMEOUT + Duration::from_secs(5)
            }
            // etcd has ten seconds to shut down.
            Self::Order(..)
            | Self::Change(_)
            | Self::ChangeSettings(_)
            | Self::RotatePassword(_)
            | Self::ReplaceCas(_)
            | Self::Down(_)
            | Self::Wipe => Duration::from_secs(30),
            // Longer than the trial's own deadlines.
            Self::TryStore(..) => Duration::from_secs(60),
            Self::CheckStore(_) => StoreQuery::TIMEOUT + SLOW_PEER_TIMEOUT,
            // These copy the whole database, or wait for etcd to start. TCP detects a host that fails in the meantime.
            Self::Examine(_) | Self::Seed(_) | Self::TryFirstMember(_) => Duration::from_secs(3600),
        }
    }
}

/// An agent's view of its cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct AgentView {
    pub replica: Option<Replica>,
    /// The cluster status, if this is the leading agent.
    pub status: Option<ClusterStatus>,
    /// Why the agent's last campaign for leadership failed.
    #[serde(rename = "unelected")]
    pub election_error: Option<String>,
}

/// An agent's report on its host. It is sent with [`Self::to_json`] and read with [`Self::from_json`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Report {
    /// The ID of the reporting agent.
    pub agent: AgentId,
    /// The current time on the host. All timestamps in the report come from the host's clock.
    pub now: Timestamp,
    /// The problem that prevents the agent from managing a member, if any.
    #[serde(rename = "trouble")]
    pub problem: Option<String>,
    /// The installed etcd versions.
    pub versions: Vec<EtcdVersion>,
    /// The host's member, once its directory has been created.
    pub member: Option<MemberReport>,
    /// The certificates in use on the host.
    #[serde(rename = "leaves")]
    pub leaf_certificates: Sides<Vec<Leaf>>,
    /// The snapshots taken before minor version changes.
    pub snapshots: Vec<Snapshot>,
    /// The network settings of the host's member.
    pub network: Network,
    /// When the member's etcd last exited, if the kernel killed it for lack of memory.
    pub oom_killed: Option<Timestamp>,
    /// The capacity of the disk that holds the member's data.
    pub space: Option<quorate_plan::Space>,
    /// What the member's process is waiting for.
    pub stall: Option<quorate_plan::Stall>,
    /// The failures of the agent's optional parts.
    pub failures: Vec<(OptionalPart, String)>,
    /// What is wrong with the data that [`MemberReport::data`] counts as present.
    pub data_fault: Option<DataFault>,
    /// What the inspection of a crash-looping member's data found.
    pub integrity: Option<quorate_plan::evidence::Integrity>,
    /// The revision in the database of a member that is not running.
    pub database_revision: Option<i64>,
    /// Why the host's certificates cannot be read or renewed.
    pub certificate_faults: Sides<Option<String>>,
    /// In the response to [`Order::Try`], whether the trial was [skipped](quorate_plan::TrialError::Skipped).
    pub has_skipped_trial: bool,
    /// The generation of the agent's spec, if no leader has committed that spec.
    pub uncommitted_generation: Option<i64>,
    /// Whether `quorate down` keeps the member stopped.
    pub is_down: bool,
    /// The random ID of the agent's process. Unlike the agent ID, a clone of the disk does not share it.
    pub instance: String,
    /// The path of a backup store in a directory, and the ID that the host reads there.
    pub store_id: Option<(String, String)>,
}

impl Report {
    /// Returns the report with its protocol number.
    pub(crate) fn to_json(&self) -> serde_json::Result<Value> {
        let mut json = serde_json::to_value(self)?;
        if let Value::Object(fields) = &mut json {
            fields.insert("protocol".to_owned(), PROTOCOL.into());
            // Without this field, a recovery by release 782ad6a sends a request that no longer exists.
            fields.insert("reads_for_recovery".to_owned(), true.into());
        }
        Ok(json)
    }

    /// Parses a report. Returns `None` if the agent is too old, because what it omits would pass for a finding.
    pub(crate) fn from_json(json: Value) -> serde_json::Result<Option<Self>> {
        let protocol = json.get("protocol").and_then(Value::as_u64).unwrap_or_default();
        if protocol < OLDEST_PROTOCOL {
            return Ok(None);
        }
        serde_json::from_value(json).map(Some)
    }
}

/// The part of a report that every protocol has.
#[derive(Debug, Deserialize)]
pub(super) struct Identity {
    pub agent: AgentId,
}

/// The [`Contents`] that [`Data`] cannot express.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum DataFault {
    Unreadable(String),
    Truncated,
}

impl DataFault {
    pub(crate) fn from_contents(contents: Contents) -> Option<Self> {
        match contents {
            Contents::Unreadable(error) => Some(Self::Unreadable(error)),
            Contents::Truncated => Some(Self::Truncated),
            Contents::Present | Contents::Inspected(_) | Contents::Absent | Contents::Terminating => None,
        }
    }
}

impl From<DataFault> for Contents {
    fn from(fault: DataFault) -> Self {
        match fault {
            DataFault::Unreadable(error) => Self::Unreadable(error),
            DataFault::Truncated => Self::Truncated,
        }
    }
}

/// The state of a member's data directory. [`Report::data_fault`] and [`Report::integrity`] add the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Data {
    /// Whether etcd was ever started on the directory.
    pub started: bool,
    /// Whether the directory contains both a write-ahead log and a database. Unreadable data counts as present.
    pub present: bool,
}

impl From<&quorate_plan::Data> for Data {
    fn from(data: &quorate_plan::Data) -> Self {
        let is_usable = matches!(data.contents, Contents::Present | Contents::Inspected(_));
        Self { started: data.started, present: is_usable || data.is_unreadable() }
    }
}

/// An agent's report on its member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct MemberReport {
    pub name: MemberName,
    /// The member's template and advertised address. `None` if its directory cannot be read.
    #[serde(rename = "made")]
    pub config: Option<(MemberTemplate, std::net::IpAddr)>,
    /// The state of the etcd process.
    pub process: Process,
    /// The state of the data directory.
    pub data: Data,
}
