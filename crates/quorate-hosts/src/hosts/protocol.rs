//! The agent protocol: JSON in `POST` requests over mutual TLS. Every response is a serialized `Result`.

use std::{ops::Deref, time::Duration};

use jiff::Timestamp;
use quorate_api::{BackupStore, added};
use quorate_etcd::PATIENCE;
use quorate_plan::{
    Contents, EtcdVersion, MemberName, MemberTemplate, Process, Side, Sides, Snapshot,
    certificates::Leaf,
    compat::Data,
    status::{OptionalPart, Status},
    transport::AuthorityId,
    version::Minor,
};
use serde::{Deserialize, Serialize};

use super::{
    change_request::ChangeRequest,
    extras::Amendment,
    logs::MemberLog,
    own_ca::NewCas,
    stored_state::{AgentId, Replica},
};
use crate::{backups::query::StoreQuery, supervisor::network::Network};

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
    Known,
    /// An order that only the agent with this ID carries out. The agent keeps the cluster state, and rejects
    /// a state from a superseded leader. Returns a [`Report`].
    Order(AgentId, Box<Replica>, Order),
    /// A change request for the leading agent. Returns the updated cluster state.
    Wish(ChangeRequest),
    /// Like [`Self::Wish`], for changes that the first release does not know.
    Amend(Amendment),
    /// Returns the added fields as the agent would store them, which shows whether it knows them all. An agent up to
    /// 08effe3 does not know this request.
    EchoFields(Box<added::Manifest>),
    /// Asks the leading agent to replace the admin password with this fingerprint. Returns the updated cluster state.
    RotatePassword(String),
    /// Asks the leading agent to replace the CAs with the user's. Returns the updated cluster state. An agent up to 08effe3
    /// does not know this request.
    ReplaceCas(NewCas),
    /// Returns the etcd flags of the agent's member, if it has been admitted.
    Flags(MemberName),
    /// Returns the end of a log of the agent's member. The first release does not know this request.
    Log(MemberLog),
    /// Starts or stops listening temporarily on etcd's ports. Returns the ports that are already in use.
    Listen(bool),
    /// Connects to each `HOST:PORT`. Returns those that are unreachable.
    Dial(Vec<String>),
    /// Keeps the member stopped (`true`) or runs it again (`false`).
    Down(bool),
    /// Deletes all data and leaves the cluster.
    Wipe,
    /// Tries a new member, and waits for the result. Only an agent that reports [`Report::tracks_configurations`] knows
    /// this request.
    TryFirstMember(Box<MemberTemplate>),
    /// Fails if the agent cannot write the backups of the cluster with this name to a store. Only an agent that reports
    /// [`Report::tries_stores`] knows this request.
    TryStore(String, Box<BackupStore>),
    /// Creates the snapshot for [`Self::Seed`] from the member's data directory. Returns the revision.
    Salvage(MemberName),
    /// Like [`Self::Salvage`], but returns a reading of the data's [`Finding`](quorate_plan::recovery::Finding). Only an
    /// agent that reports [`Report::reads_for_recovery`] knows this request and the next.
    Examine(MemberName),
    /// Reads the backup store. Returns a [`StoreCheck`](quorate_plan::backups::StoreCheck).
    CheckStore(Box<StoreQuery>),
    /// Creates the data of a seed member from the snapshot. Returns a description of the restored data.
    Seed(SeedOrder),
}

/// An instruction from the leading agent, sent along with the cluster state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Order {
    /// Only apply the cluster state.
    Follow,
    /// Apply the cluster state, and fail if it cannot be written to disk.
    Keep,
    /// Like [`Self::Keep`], and respond once the users' files are written. An agent up to 2b27563 does not know this order.
    WriteCredentials,
    /// Start the member for the first time.
    Start(MemberName),
    /// Stop the member. The agent then starts it again.
    Restart(MemberName),
    /// Restart the member with a new template.
    Recreate(MemberName, Box<MemberTemplate>),
    /// Start taking the snapshot that precedes a minor version change.
    Snapshot(MemberName, Minor),
    /// Fail if a change would fail. Only an agent that reports [`Report::runs_trials`] knows this order.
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
    Authority(Side, AuthorityId),
}

/// The first member of a restored cluster. See [`Seed`](quorate_backup::Seed).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SeedOrder {
    pub name: MemberName,
    pub version: EtcdVersion,
    pub peer_url: String,
    pub token: String,
    pub seen: Option<i64>,
    /// Releases up to 08effe3 neither send nor read this field.
    #[serde(default)]
    pub clients: quorate_backup::ClientAccess,
}

impl Request {
    /// Returns whether the request goes to all hosts and may arrive late or twice, so that the caller can go on without a
    /// host that is down.
    pub(super) fn is_broadcast(&self) -> bool {
        matches!(self, Self::Report | Self::Known | Self::Order(.., Order::Follow | Order::Keep))
    }

    pub(super) fn deadline(&self) -> Duration {
        match self {
            Self::Report | Self::Known | Self::Order(.., Order::Follow) => PATIENCE,
            // These also wait for a disk, a process or another host.
            Self::Flags(_)
            | Self::EchoFields(_)
            | Self::Log(_)
            | Self::Listen(_)
            | Self::Dial(_)
            | Self::Order(.., Order::Keep | Order::WriteCredentials | Order::Try(_)) => {
                PATIENCE + Duration::from_secs(5)
            }
            // etcd has ten seconds to shut down.
            Self::Order(..)
            | Self::Wish(_)
            | Self::Amend(_)
            | Self::RotatePassword(_)
            | Self::ReplaceCas(_)
            | Self::Down(_)
            | Self::Wipe => Duration::from_secs(30),
            // Longer than the trial's own deadlines.
            Self::TryStore(..) => Duration::from_secs(60),
            Self::CheckStore(_) => StoreQuery::TIMEOUT + PATIENCE,
            // These copy the whole database, or wait for etcd to start. TCP detects a host that fails in the meantime.
            Self::Salvage(_) | Self::Examine(_) | Self::Seed(_) | Self::TryFirstMember(_) => {
                Duration::from_secs(3600)
            }
        }
    }
}

/// An agent's view of its cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct AgentView {
    pub replica: Option<Replica>,
    /// The cluster status, if this is the leading agent.
    pub status: Option<Status>,
    /// Why the agent's last campaign for leadership failed.
    pub unelected: Option<String>,
}

/// A [`HostReport`] with the fields that the first release lacks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub host: HostReport,
    /// The network settings of the host's member. `None` if the agent is too old to know such settings.
    #[serde(default)]
    pub network: Option<Network>,
    /// Whether the agent knows [`Request::RotatePassword`].
    #[serde(default)]
    pub rotates_password: bool,
    /// When the member's etcd last exited, if the kernel killed it for lack of memory.
    #[serde(default)]
    pub oom_killed: Option<Timestamp>,
    /// The capacity of the disk that holds the member's data.
    #[serde(default)]
    pub space: Option<quorate_plan::Space>,
    /// What the member's process is waiting for.
    #[serde(default)]
    pub stall: Option<quorate_plan::Stall>,
    /// The failures of the agent's optional parts.
    #[serde(default)]
    pub failures: Vec<(OptionalPart, String)>,
    /// What is wrong with the data that [`MemberReport::data`] counts as present.
    #[serde(default)]
    pub data_fault: Option<DataFault>,
    /// What the inspection of a crash-looping member's data found. An agent up to 2b27563 inspects nothing.
    #[serde(default)]
    pub integrity: Option<quorate_plan::evidence::Integrity>,
    /// The revision in the database of a member that is not running. An agent up to a7114d8 sends none.
    #[serde(default)]
    pub database_revision: Option<i64>,
    /// Why the host's certificates cannot be read or renewed.
    #[serde(default)]
    pub certificate_faults: Sides<Option<String>>,
    /// Whether the agent knows [`Order::Try`], and respects the name constraints of a CA.
    #[serde(default)]
    pub runs_trials: bool,
    /// In the response to [`Order::Try`], whether the trial was [skipped](quorate_plan::TrialError::Skipped).
    #[serde(default)]
    pub has_skipped_trial: bool,
    /// Whether the agent knows [`Request::TryFirstMember`], and takes edits and repairs members without a leader.
    #[serde(default)]
    pub tracks_configurations: bool,
    /// Whether the agent knows [`Request::TryStore`].
    #[serde(default)]
    pub tries_stores: bool,
    /// Whether the agent knows [`Request::Examine`] and [`Request::CheckStore`].
    #[serde(default)]
    pub reads_for_recovery: bool,
    /// The generation of the agent's spec, if no leader has committed that spec.
    #[serde(default)]
    pub uncommitted_generation: Option<i64>,
    /// Whether `quorate down` keeps the member stopped.
    #[serde(default)]
    pub is_down: bool,
    /// The random ID of the agent's process. Unlike the agent ID, a clone of the disk does not share it.
    #[serde(default)]
    pub instance: Option<String>,
    /// The path of a backup store in a directory, and the ID that the host reads there.
    #[serde(default)]
    pub store_id: Option<(String, String)>,
}

/// The [`Contents`] that agents up to 7304d5e do not distinguish from intact data.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum DataFault {
    Unreadable(String),
    Truncated,
}

impl DataFault {
    pub fn from_contents(contents: Contents) -> Option<Self> {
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

impl Deref for Report {
    type Target = HostReport;

    fn deref(&self) -> &HostReport {
        &self.host
    }
}

/// An agent's report on its host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HostReport {
    /// The ID of the reporting agent.
    pub agent: AgentId,
    /// The current time on the host. All timestamps in the report come from the host's clock.
    pub now: Timestamp,
    /// The problem that prevents the agent from managing a member, if any.
    pub trouble: Option<String>,
    /// The installed etcd versions.
    pub versions: Vec<EtcdVersion>,
    /// The host's member, once its directory has been created.
    pub member: Option<MemberReport>,
    /// The certificates in use on the host.
    pub leaves: Sides<Vec<Leaf>>,
    /// The snapshots taken before minor version changes.
    pub snapshots: Vec<Snapshot>,
}

/// An agent's report on its member.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct MemberReport {
    pub name: MemberName,
    /// The member's template and advertised address. `None` if its directory cannot be read.
    pub made: Option<(MemberTemplate, std::net::IpAddr)>,
    /// The state of the etcd process.
    pub process: Process,
    /// The state of the data directory.
    pub data: Data,
}
