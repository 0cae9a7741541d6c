//! The simulated state: the members on the platform, the etcd cluster, the spec, the record and the time.

use std::{collections::HashSet, fmt::Write as _};

use jiff::Timestamp;
use quorate_plan::{
    Admission, Attempts, ClusterId, ClusterSize, Contents, Data, Deferral, Desired, Draining, EtcdOptions,
    EtcdVersion, Member, MemberId, MemberName, Policy, Process, Record, Report, Sides, Transport,
    certificates::{Certificates, LeafFacts, Source},
    evidence::Integrity,
};

use crate::{
    access::Access,
    availability::Availability,
    comparisons::Comparisons,
    configuration::Configurations,
    coverage::Coverage,
    environment::Environment,
    etcd::Etcd,
    expiry::{Expiry, RenewalBlocked},
    in_place::Settings,
    lasting::Lasting,
    log::Log,
    machines::Machines,
    pods::Pod,
    rng::Rng,
    security::Security,
    snapshots::SavedSnapshot,
    versions::VersionState,
};

/// A member on the platform, with its etcd process.
pub struct SimMember {
    pub uid: u32,
    pub name: MemberName,
    pub created: i64,
    pub version: EtcdVersion,
    pub options: EtcdOptions,
    /// The generation of `spec.storage` that the member was created with.
    pub storage: u64,
    pub transport: Transport,
    /// The transport that the process was started with. It never loads CAs afterward.
    pub started_with: Transport,
    pub leaf: Sides<Option<LeafFacts>>,
    pub expiry: Expiry,
    pub node: String,
    /// The machine of the member that this member was reserved to replace.
    pub predecessor_node: Option<String>,
    pub pod: Pod,
    pub admission: Option<Admission>,
    pub draining: Option<i64>,
    pub returned: Option<i64>,
    pub restart_requested: Option<i64>,
    pub replace_requested: bool,
    pub process: State,
    /// Whether the member was ever started. Recorded before the first start.
    pub started: bool,
    /// Whether the data directory has its files. A process keeps running after its directory is emptied.
    pub has_data: bool,
    /// Whether the files are corrupt, so that every start fails with a corresponding log message.
    pub corrupt: bool,
    /// Whether starts fail for an external reason.
    pub blocked: bool,
    /// Whether the member started on an emptied data directory, so that it may vote for any candidate.
    pub amnesia: bool,
    /// Whether the process has opened its data and communicates with its peers.
    pub joined: bool,
    pub boot_at: i64,
    /// The number of consecutive exits before the last start.
    pub exits: u32,
    /// Whether the process has seen a leader. Its client port is closed until then.
    pub served: bool,
    /// The earliest time at which its current connections could have been established.
    pub linked: i64,
    /// The network partition. Only members of the same group can reach each other.
    pub group: u8,
    /// Whether the member catches up slowly, as over a slow link.
    pub slow: bool,
    pub log: Log,
    pub commit: u64,
    pub form: VersionState,
    /// When the member was last a healthy voter in the true state.
    pub healthy_at: i64,
    /// Whether the member got its configuration while it was failing anyway, and not because of a bad spec.
    pub had_nothing_to_lose: bool,
    /// The last report, which a stale probe returns again.
    pub last_report: Option<(i64, Report)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum State {
    NotStarted,
    Running { since: i64 },
    Exited { at: i64, failures: u32, log_line: &'static str },
    Blocked { at: i64 },
}

pub struct Model {
    pub now: i64,
    pub rng: Rng,
    pub members: Vec<SimMember>,
    /// The members of a deleted cluster, of which only the volumes are left.
    pub volumes: Vec<SimMember>,
    pub machines: Machines,
    pub environment: Environment,
    pub availability: Availability,
    pub security: Security,
    /// etcd's users and their watches, in the seeds that are about them.
    pub access: Option<Access>,
    /// The machine of the voter that a member would replace if it were reserved in this pass.
    pub predecessor_node: Option<String>,
    pub etcd: Option<Etcd>,
    pub record: Record,
    pub configurations: Configurations,
    /// The cluster ID that was recorded at bootstrap, even if the record has been damaged since.
    pub formed: Option<ClusterId>,
    pub desired: Desired,
    /// The generation of `spec.storage`.
    pub storage: u64,
    /// The generation of `spec.storage` for which no volume can be provisioned, if any.
    pub missing_class: Option<u64>,
    /// Whether volumes of earlier storage generations are too small for a snapshot.
    pub full: bool,
    /// Whether the platform restarts members on its own.
    pub supervised: bool,
    /// The generation of `spec.podTemplate`.
    pub template: u64,
    /// Whether every new member has to wait for a node to be provisioned.
    pub slow_nodes: bool,
    pub policy: Policy,
    /// The CAs. Leaf certificates are stored with their holders.
    pub certificates: Sides<Certificates>,
    pub client_leaf: Sides<Option<LeafFacts>>,
    pub snapshots: Vec<SavedSnapshot>,
    /// Whether snapshots are stored on the volume of the member that took them.
    pub snapshots_on_volumes: bool,
    /// Whether the write load is very low.
    pub quiet: bool,
    /// Whether certificates are renewed before they expire, as on the real platforms.
    pub renews: bool,
    pub renewal_blocked: RenewalBlocked,
    /// Every member name that was ever used.
    pub names: HashSet<MemberName>,
    /// Whether etcd is kept from starting on an emptied data directory, as on the real platforms.
    pub guard: bool,
    /// Whether faults are still being injected.
    pub faulty: bool,
    /// Injects one of the faults that this seed is about.
    pub inject: fn(&mut Self),
    /// When the current partition heals.
    pub heal_at: Option<i64>,
    /// Until when the operator is down.
    pub down_until: i64,
    /// Until when the operator cannot reach any member.
    pub cut_off_until: i64,
    /// Whether faults may destroy the data of a majority.
    pub may_lose_majority: bool,
    pub comparisons: Comparisons,
    pub lasting: Option<Lasting>,
    pub attempts: Option<Attempts>,
    pub in_place: Settings,
    /// The UID of a follower that etcd has marked as inactive, although it is serving.
    pub inactive: Option<u32>,
    pub deferral: Option<Deferral>,
    /// Whether each decision is repeated with random messages. Doing so for every seed would double the run time.
    pub checks_messages: bool,
    pub next_uid: u32,
    pub coverage: Coverage,
    pub trace: Option<String>,
    /// The last line of the trace, to suppress repetitions.
    last_trace_line: String,
}

impl Model {
    pub fn new(seed: u64, traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let size = random_size(&mut rng);
        let may_lose_majority = rng.per_mille(250);
        let tls = Sides { peer: random_source(&mut rng), client: random_source(&mut rng) };
        let version = random_version(&mut rng);
        let (quiet, snapshots_on_volumes) = (rng.per_mille(400), rng.per_mille(500));
        let (supervised, slow_nodes, full) = (rng.per_mille(400), rng.per_mille(100), rng.per_mille(300));
        Self {
            now: 1_000_000,
            checks_messages: seed.is_multiple_of(8),
            rng,
            members: Vec::new(),
            volumes: Vec::new(),
            machines: Machines::default(),
            environment: Environment::default(),
            availability: Availability::default(),
            security: Security::default(),
            access: None,
            predecessor_node: None,
            etcd: None,
            record: Record::default(),
            configurations: Configurations { trials_run_etcd: seed.is_multiple_of(2), ..Default::default() },
            formed: None,
            desired: Desired {
                size,
                version,
                options: EtcdOptions::default(),
                pod: None,
                tls,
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
            },
            storage: 0,
            missing_class: None,
            full,
            supervised,
            template: 0,
            slow_nodes,
            // These are shorter than in production, because only the order of events matters.
            policy: Policy {
                learner_timeout: std::time::Duration::from_secs(40),
                max_backoff: std::time::Duration::from_secs(8),
                ca_lifetime: std::time::Duration::from_secs(150),
                certificate_lifetime: std::time::Duration::from_secs(60),
                ..Policy::default()
            },
            certificates: Sides::default(),
            client_leaf: Sides::default(),
            snapshots: Vec::new(),
            snapshots_on_volumes,
            quiet,
            renews: true,
            renewal_blocked: RenewalBlocked::default(),
            names: HashSet::new(),
            guard: true,
            faulty: true,
            inject: Self::fault,
            heal_at: None,
            down_until: 0,
            cut_off_until: 0,
            may_lose_majority,
            comparisons: Comparisons::default(),
            lasting: None,
            attempts: None,
            in_place: Settings::default(),
            inactive: None,
            deferral: None,
            next_uid: 1,
            coverage: Coverage::default(),
            trace: traced.then(String::new),
            last_trace_line: String::new(),
        }
    }

    pub fn trace_event(&mut self, description: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            let (since, description) = (self.now - 1_000_000, description());
            if description != self.last_trace_line {
                let _ = writeln!(trace, "{:>5}.{:03}  {description}", since / 1000, since % 1000);
                self.last_trace_line = description;
            }
        }
    }

    pub fn index(&self, name: &MemberName) -> Option<usize> {
        self.members.iter().position(|member| member.name == *name)
    }

    pub fn member_by_uid(&self, uid: u32) -> Option<&SimMember> {
        self.members.iter().find(|member| member.uid == uid)
    }

    /// Returns a member as the platform reports it.
    pub fn observe_member(&self, member: &SimMember, report: Option<Report>) -> Member {
        let (peer_url, second_peer_url) = member.urls();
        Member {
            name: member.name.clone(),
            peer_url,
            second_peer_url,
            client_url: String::new(),
            created: at(member.created),
            version: member.version,
            options: member.options.clone(),
            transport: member.transport.clone(),
            admission: member.admission.clone(),
            process: match (self.unready(member), &member.process) {
                (Some(since), _) => Process::Blocked { reason: "its Pod is not ready".into(), at: at(since) },
                // The guard is waiting to be told to start etcd, and the kubelet reports only a running
                // process.
                (None, State::NotStarted) if self.is_cut_off() => {
                    Process::Running { since: at(member.created) }
                }
                (None, State::NotStarted) => Process::NotStarted,
                (None, State::Running { since }) => Process::Running { since: at(*since) },
                (None, State::Exited { at: when, failures, log_line }) => {
                    Process::Exited { at: at(*when), failures: *failures, log_tail: (*log_line).to_owned() }
                }
                (None, State::Blocked { at: when }) => {
                    Process::Blocked { reason: "its port is taken".into(), at: at(*when) }
                }
            },
            data: if self.is_cut_off() {
                // While the members are unreachable, only what has been recorded is known.
                Data::known(member.started && self.formed.is_some(), member.started)
            } else if member.corrupt && member.has_data && member.exits >= 2 && !member.running() {
                Data { started: member.started, contents: Contents::Inspected(Integrity::CorruptLog) }
            } else {
                Data::known(member.started, member.has_data)
            },
            supervised: self.supervised,
            supervisor_responded: self.in_place.is_edited(),
            pod: self.pod_settings(member.pod.template, self.in_place.setting(member)),
            has_unknown_template: false,
            server_only: false,
            blocker: None,
            resources: self.in_place.resources(member, self.now),
            unready_since: match member.process {
                State::Running { since } if self.supervised && !member.served => Some(at(since)),
                _ => self.unready(member).or(self.in_place.unready_since(member, self.now)).map(at),
            },
            drift: self.drift(member),
            ephemeral: false,
            closed: member.is_closed().then(|| "a container beside it is not ready".into()),
            clock_offset: None,
            misplaced: (member.storage != self.storage).then(|| "its volume is another one".into()),
            shrinks_to: None,
            keeps_address: false,
            awaits_probe: false,
            awaits_service: false,
            active_peers: None,
            on_cloud_node: false,
            in_place: self.in_place.observe(member),
            lost_since: None,
            draining: member.draining.map(at).map(Draining::seen),
            returned: member.returned.max(member.pod.returned(self.now)).map(at),
            restart_requested: member.restart_requested.map(at),
            replace_requested: member.replace_requested,
            node: member.node.clone(),
            report,
        }
    }
}

impl SimMember {
    pub fn running(&self) -> bool {
        matches!(self.process, State::Running { .. })
    }

    /// Returns whether a sidecar keeps clients from a member that has them, or that would have them without its drain.
    pub fn is_closed(&self) -> bool {
        self.pod.has_failing_sidecar() && (self.pod.has_open_gate() || self.draining.is_some())
    }

    /// Stops the process. Data that existed only in its open files is lost.
    pub fn stop_process(&mut self, now: i64, failures: u32, log_line: &'static str) {
        self.process = State::Exited { at: now, failures, log_line };
        self.exits = failures;
        self.joined = false;
        self.served = false;
        self.form.exit();
        if !self.has_data {
            self.forget();
        }
    }

    /// Drops the member's data, once its files are deleted and no process has them open.
    pub fn forget(&mut self) {
        self.log = Log::default();
        self.commit = 0;
        self.form = VersionState::default();
    }

    /// Makes the process crash or be killed.
    pub fn exit(&mut self, now: i64, log_line: &'static str) {
        let failures = match self.process {
            State::Running { since } if now - since > 10_000 => 1,
            _ => self.exits + 1,
        };
        self.stop_process(now, failures, log_line);
    }

    /// Returns whether the data is permanently lost, even if a process still has the files open.
    pub fn lost(&self) -> bool {
        self.corrupt || (self.started && !self.has_data)
    }
}

pub fn at(milliseconds: i64) -> Timestamp {
    Timestamp::from_millisecond(milliseconds).unwrap()
}

pub fn version(text: &str) -> EtcdVersion {
    text.parse().unwrap()
}

/// Returns a random initial version for a cluster.
pub fn random_version(rng: &mut Rng) -> EtcdVersion {
    version(["3.5.35", "3.6.16", "3.6.16", "3.6.17", "3.7.3"][rng.below(5)])
}

/// Returns a random version for a spec edit. It may be valid, skip a minor version, or be below a version
/// floor.
pub fn edited_version(rng: &mut Rng) -> EtcdVersion {
    let common = ["3.5.35", "3.5.36", "3.6.16", "3.6.16", "3.6.17", "3.7.3", "3.7.3"];
    let old = ["3.5.31", "3.6.10"];
    version(if rng.per_mille(100) {
        old[rng.below(2)]
    } else {
        common[rng.below(7)]
    })
}

/// Returns valid options. Different numbers give different options with mutually incompatible timing.
pub fn good_options(number: i64) -> EtcdOptions {
    let (heartbeat, election) = [(100, 1_000), (500, 5_000), (2_000, 50_000)][number as usize];
    EtcdOptions {
        snapshot_count: Some(1000 + number),
        heartbeat_interval: Some(heartbeat),
        election_timeout: Some(election),
        ..EtcdOptions::default()
    }
}

/// Returns options that make etcd exit on every start.
pub fn bad_options() -> EtcdOptions {
    EtcdOptions { extra_args: [("no-such-flag".into(), String::new())].into(), ..EtcdOptions::default() }
}

pub fn random_source(rng: &mut Rng) -> Source {
    if rng.per_mille(500) {
        Source::Managed
    } else {
        Source::None
    }
}

/// Returns whether these options make etcd exit on every start.
pub fn is_bad(options: &EtcdOptions) -> bool {
    options.extra_args.contains_key("no-such-flag")
}

/// Returns whether either of two members with these options can be the leader of the other.
pub fn are_compatible(one: &EtcdOptions, other: &EtcdOptions) -> bool {
    let heartbeat = |of: &EtcdOptions| of.heartbeat_interval.unwrap_or(100);
    let election = |of: &EtcdOptions| of.election_timeout.unwrap_or(1_000);
    election(one) >= 5 * heartbeat(other) && election(other) >= 5 * heartbeat(one)
}

pub fn random_size(rng: &mut Rng) -> ClusterSize {
    ClusterSize::new([3, 3, 3, 5, 5, 7, 9][rng.below(7)]).unwrap()
}

pub fn id_of(uid: u32) -> MemberId {
    MemberId(u64::from(uid).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
}
