//! A member as the platform observes it.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    configuration::{Configuration, MemberConfig, MemberTemplate, PodSettings},
    data::Data,
    facts::{Blocker, Drift, InPlace},
    report::Report,
    resources::Resources,
};
use crate::{
    evidence,
    name::{MemberId, MemberName},
    options::EtcdOptions,
    transport::{Scheme, Transport},
    version::EtcdVersion,
};

const EMPTY: &str = "its data directory is empty although it was started before";

/// A member instance on the platform: a name, a data directory or volume, and a process or Pod.
#[derive(Debug, Clone)]
pub struct Member {
    /// The member name, which is never reused.
    pub name: MemberName,
    /// The peer URL. This is the plaintext URL while the member listens on both schemes.
    pub peer_url: String,
    /// The TLS peer URL, while the member listens on both schemes.
    pub second_peer_url: Option<String>,
    /// The advertised client URL. It has the scheme that the spec asks for as soon as the member listens on
    /// that scheme, and the member's only scheme until then.
    pub client_url: String,
    /// When the member was created.
    pub created: Timestamp,
    /// The etcd version in the member's template.
    pub version: EtcdVersion,
    /// The etcd options in the member's template. Every start uses them until a rolling update changes them.
    pub options: EtcdOptions,
    /// The settings of the member's Pod, on Kubernetes.
    pub pod: Option<PodSettings>,
    /// Whether the platform only assumes the member's template, as for a member that was started manually.
    pub has_unknown_template: bool,
    /// Whether the member's template accepts TLS clients without a certificate.
    pub server_only: bool,
    /// The listeners and trusted CAs in the member's template. Every start uses them until a rolling update
    /// changes them. If the running process was started with different settings, `drift` reports that.
    pub transport: Transport,
    /// The initial cluster configuration. `None` while the member is only reserved and must not start.
    pub admission: Option<Admission>,
    /// The state of the etcd process.
    pub process: Process,
    /// Why the process is blocked, if the cause is treated specially.
    pub blocker: Option<Blocker>,
    /// The state of the member's CPU and memory.
    pub resources: Resources,
    /// Since when the kubelet has reported the member's Pod as not ready, or elsewhere, since when the member has been in an
    /// [outage](crate::outage). Unlike a missing `report`, this cannot be due to the reconciler's own network.
    pub unready_since: Option<Timestamp>,
    /// The state of the data directory.
    pub data: Data,
    /// The changes that need no restart.
    pub in_place: InPlace,
    /// Whether the platform restarts the member on its own when it exits. If so, the planner requests only
    /// the first start, and recreates the member when the spec changes.
    pub supervised: bool,
    /// Whether the member's guard or agent responded in this pass. Always `false` in local mode.
    pub supervisor_responded: bool,
    /// A platform-specific difference from the current spec. The version and options are compared separately.
    pub drift: Option<Drift>,
    /// Whether the data is stored in the Pod, so that recreating the member loses it.
    pub ephemeral: bool,
    /// Why clients are not routed to the member although etcd may be healthy, for example because a sidecar
    /// is not ready. A drain is no such cause, and does not hide one.
    pub closed: Option<String>,
    /// Whether only the readiness probe of etcd itself keeps the member closed. That probe lags behind etcd.
    pub awaits_probe: bool,
    /// Whether the member's Pod has yet to get its readiness gate opened.
    pub awaits_service: bool,
    /// The peers to which etcd reports a connection. `None` unless the [decision needs them](crate::links::due), and empty
    /// if etcd did not respond.
    pub active_peers: Option<BTreeSet<MemberId>>,
    /// How far the clock of the member's machine is ahead of the reconciler's clock. `None` on the same
    /// machine, or if the time was not reported.
    pub clock_offset: Option<SignedDuration>,
    /// A difference in placement or storage that only replacing the member can fix, as a message.
    pub misplaced: Option<String>,
    /// The size of a successor's volume in bytes, if the member is misplaced and its own volume is larger.
    pub shrinks_to: Option<u64>,
    /// Whether a successor should take over the member's address, because clients may know no other.
    pub keeps_address: bool,
    /// When the loss of the member's data, or before that the deletion of its PVC, was first observed, if known.
    pub lost_since: Option<Timestamp>,
    /// Set while the member is drained.
    pub draining: Option<Draining>,
    /// When clients were last routed back to the member.
    pub returned: Option<Timestamp>,
    /// When a restart was last requested.
    pub restart_requested: Option<Timestamp>,
    /// Whether a replacement was requested.
    pub replace_requested: bool,
    /// The node or host that the member runs on. Empty in local mode.
    pub node: String,
    /// Whether a cloud provider runs the node, so that another node can be added.
    pub on_cloud_node: bool,
    /// The status that the member reported, if it responded in this pass.
    pub report: Option<Report>,
}

/// The initial cluster configuration that etcd gets at its first start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Admission {
    /// `--initial-cluster-state`.
    pub state: ClusterState,
    /// `--initial-cluster`: member names and peer URLs. etcd starts only if the member's own entry matches
    /// `--initial-advertise-peer-urls`.
    pub initial_cluster: Vec<Peer>,
    /// `--initial-cluster-token`.
    pub token: String,
    /// The ID that etcd assigned when the member was added. Initial members get their IDs only by forming the
    /// cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<MemberId>,
}

impl Admission {
    /// Returns the configuration for a member on an adopted volume, which reads its peers from its data.
    pub fn over_data() -> Self {
        Self { state: ClusterState::Existing, initial_cluster: Vec::new(), token: String::new(), id: None }
    }

    /// Returns whether this is the configuration for a member on an adopted volume.
    pub fn is_over_data(&self) -> bool {
        self.state == ClusterState::Existing && self.initial_cluster.is_empty()
    }
}

/// One entry of `--initial-cluster`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Peer {
    /// The member name.
    pub name: String,
    /// The peer URL.
    pub url: String,
}

/// `--initial-cluster-state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClusterState {
    /// The member is an initial member of a new cluster.
    New,
    /// The member joins an existing cluster.
    Existing,
}

/// The state of a member's etcd process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Process {
    /// The process was never started.
    NotStarted,
    /// The process is running.
    Running {
        /// When the process started.
        since: Timestamp,
    },
    /// The process has exited.
    Exited {
        /// When the process exited.
        at: Timestamp,
        /// The number of consecutive exits without a stable run in between. 0 after a planned stop.
        failures: u32,
        /// The last lines of the log.
        #[serde(rename = "last_words")]
        log_tail: String,
    },
    /// The process cannot be started for an external reason, such as a port conflict or a missing binary.
    Blocked {
        /// The problem and how to fix it.
        #[serde(rename = "why")]
        reason: String,
        /// When the start was last attempted.
        at: Timestamp,
    },
}

impl Process {
    pub(crate) fn crash_loop_log(&self) -> Option<&str> {
        match self {
            Self::Exited { failures, log_tail, .. } if *failures >= 2 => Some(log_tail),
            _ => None,
        }
    }
}

/// The progress of draining clients from a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Draining {
    /// When the drain was requested.
    pub since: Timestamp,
    /// When clients stopped being routed to the member, or `None` if they still are. This lags behind `since`
    /// if other components have to propagate the change.
    pub propagated_at: Option<Timestamp>,
}

impl Draining {
    /// Returns a drain that took effect immediately.
    pub fn seen(since: Timestamp) -> Self {
        Self { since, propagated_at: Some(since) }
    }
}

impl Member {
    /// Creates a member with all remaining fields empty.
    pub fn new(
        name: MemberName,
        template: MemberTemplate,
        created: Timestamp,
        process: Process,
        data: Data,
    ) -> Self {
        let MemberTemplate { version, options, transport } = template;
        let (options, server_only) = options.split_server_only();

        Self {
            name,
            version,
            options,
            server_only,
            transport,
            created,
            process,
            data,
            pod: None,
            has_unknown_template: false,
            peer_url: String::new(),
            second_peer_url: None,
            client_url: String::new(),
            admission: None,
            supervised: false,
            supervisor_responded: false,
            blocker: None,
            in_place: InPlace::default(),
            resources: Resources::default(),
            unready_since: None,
            drift: None,
            ephemeral: false,
            closed: None,
            clock_offset: None,
            misplaced: None,
            shrinks_to: None,
            keeps_address: false,
            awaits_probe: false,
            awaits_service: false,
            active_peers: None,
            on_cloud_node: false,
            lost_since: None,
            draining: None,
            returned: None,
            restart_requested: None,
            replace_requested: false,
            node: String::new(),
            report: None,
        }
    }

    /// Returns the member's template.
    pub fn template(&self) -> MemberTemplate {
        MemberTemplate::new(self.version, self.options.clone(), self.transport.clone(), self.server_only)
    }

    /// Returns the configuration that the member was built from.
    pub fn configuration(&self) -> Configuration {
        Configuration { version: self.version, options: self.options.clone(), pod: self.pod.clone() }
    }

    /// Returns what the member starts with if it is only restarted.
    pub(crate) fn config(&self) -> MemberConfig {
        MemberConfig { template: self.template(), pod: self.pod.clone() }
    }

    /// Returns when the member was drained, if it is drained.
    pub fn draining_since(&self) -> Option<Timestamp> {
        self.draining.map(|draining| draining.since)
    }

    /// Returns the last log lines if the member is crash looping, which means at least two consecutive exits.
    /// A single exit is often harmless.
    pub(crate) fn crash_loop_log(&self) -> Option<&str> {
        self.process.crash_loop_log()
    }

    /// Returns the evidence that the member's data is lost or corrupt, if there is any.
    pub fn data_loss_evidence(&self) -> Option<String> {
        // An I/O error can crash etcd in the same way as a damaged file.
        if self.data.is_unreadable() {
            return None;
        }

        let should_have_files = match self.process {
            // A process that is not responding yet may not have created its files yet.
            Process::Running { .. } => self.report.is_some(),
            Process::NotStarted | Process::Exited { .. } | Process::Blocked { .. } => true,
        };
        if self.data.started && self.data.is_absent() && should_have_files {
            return Some(self.describe_missing_data());
        }

        evidence::describe_damage(self.data.is_truncated(), self.data.integrity(), self.crash_loop_log()?)
    }

    fn describe_missing_data(&self) -> String {
        match &self.process {
            // Without a volume, there is no directory that could be empty.
            Process::Blocked { reason, .. } if self.blocker == Some(Blocker::Volume) => reason.clone(),
            Process::Running { .. } => "its data directory or its volume was deleted".into(),
            // A first start may have failed before it wrote anything, so the log can name the cause.
            Process::Exited { failures: 1.., log_tail: log, .. }
                if let Some(line) = evidence::exit_cause(log) =>
            {
                format!("{EMPTY}; last log line: {}", evidence::shorten(line))
            }
            _ => EMPTY.into(),
        }
    }

    /// Returns whether the member was created on a previous cluster's volume.
    pub fn is_adopted(&self) -> bool {
        self.admission.as_ref().is_some_and(Admission::is_over_data)
    }

    /// Returns whether any of `peer_urls` belongs to the member.
    pub fn is_at(&self, peer_urls: &[String]) -> bool {
        peer_urls
            .iter()
            .any(|url| *url == self.peer_url || Some(url) == self.second_peer_url.as_ref())
    }

    /// Returns the member's peer URL for `scheme`, if it listens on that scheme.
    pub(crate) fn peer_url_under(&self, scheme: Scheme) -> Option<&str> {
        let urls = [Some(self.peer_url.as_str()), self.second_peer_url.as_deref()];
        urls.into_iter().flatten().find(|url| Scheme::from_url(url) == scheme)
    }

    /// Returns whether the process is running.
    pub fn running(&self) -> bool {
        matches!(self.process, Process::Running { .. })
    }

    /// Returns whether the member's readiness gate is still closed, although the member is not drained.
    pub(crate) fn is_entering_service(&self) -> bool {
        self.awaits_service && self.draining.is_none()
    }

    /// Returns whether a requested restart is still pending. A request dated in the future is ignored,
    /// because no restart could satisfy it.
    pub(crate) fn restart_due(&self, now: Timestamp) -> bool {
        match (self.restart_requested, &self.process) {
            (Some(requested_at), Process::Running { since }) => requested_at > *since && requested_at <= now,
            _ => false,
        }
    }
}
