//! The desired state of a cluster.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;

use super::PodSettings;
use crate::{
    auth::{Users, password_marks},
    certificates::{CaChange, Source},
    join::{Join, JoinRequest},
    maintenance::Maintenance,
    options::EtcdOptions,
    quorum::ClusterSize,
    transport::Sides,
    version::EtcdVersion,
};

/// The validated spec, in the planner's types.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Desired {
    /// The number of members.
    pub size: ClusterSize,
    /// The etcd version.
    pub version: EtcdVersion,
    /// The etcd options.
    pub options: EtcdOptions,
    /// The settings of the members' Pods, on Kubernetes.
    pub pod: Option<PodSettings>,
    /// The source of the peer and client certificates.
    pub tls: Sides<Source>,
    /// Whether to keep a plaintext client listener in addition to the TLS listener.
    pub client_plaintext: bool,
    /// Whether members accept TLS clients without a certificate.
    pub server_only: bool,
    /// `spec.tls.rotationWindow`, which overrides the policy's default.
    pub rotation_window: Option<Duration>,
    /// When a CA rotation was last requested.
    pub rotate: Option<Timestamp>,
    /// The changes of CA that the platform has begun, because the user's CA or the source of certificates has changed.
    pub ca_changes: Sides<Option<Box<CaChange>>>,
    /// The prefix of `--initial-cluster-token`, before the UID. Defaults to the cluster name.
    pub token: Option<String>,
    /// Whether to adopt the volumes that a previous cluster with this name left behind.
    pub adopt: bool,
    /// What else that cluster has left.
    pub former: super::FormerCluster,
    /// Whether the first member starts from a backup or a previous member's data, and the others join it.
    pub restores: bool,
    /// Why the credentials in that backup are not in place yet. Until they are, none are generated.
    pub awaited_credentials: Option<AwaitedCredentials>,
    /// Whether to migrate an existing cluster instead of bootstrapping a new cluster.
    pub joins: bool,
    /// The request to finish or abandon the migration, if any.
    pub join_request: Option<JoinRequest>,
    /// Whether to only observe the cluster and report its status, without making changes.
    pub paused: bool,
    /// Whether all members should be stopped.
    pub asleep: bool,
    /// The database maintenance that runs automatically.
    pub maintenance: Maintenance,
    /// Whether etcd authentication should be enabled. `None` leaves the setting unmanaged.
    pub auth: Option<bool>,
    /// The desired users, or `None` until the platform has loaded them.
    pub users: Option<Users>,
    /// The UIDs of the EtcdUsers, by etcd user name. Empty outside Kubernetes.
    pub user_uids: BTreeMap<String, String>,
    /// Whether to replace members whose placement or storage cannot be changed in place.
    pub replaces_misplaced: bool,
    /// What is wrong with the spec, or risky. The `SpecApplied` condition reports these.
    pub problems: Vec<SpecProblem>,
}

/// Why the etcd version or the credentials of a backup have not been read yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwaitedCredentials {
    /// The description, which is only displayed.
    pub reason: String,
    /// Whether the restore cannot succeed until the spec or the store is changed.
    pub is_refused: bool,
}

/// A problem with one part of the spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpecProblem {
    /// What follows from the problem.
    pub kind: ProblemKind,
    /// The description, which is only displayed.
    pub message: String,
}

impl SpecProblem {
    /// Returns a problem whose cause may be transient.
    pub fn not_applied(message: String) -> Self {
        Self { kind: ProblemKind::NotApplied, message }
    }
}

/// What follows from a [`SpecProblem`]. Every kind except a warning means that the spec is not applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// The setting is applied, but risky.
    Warning,
    /// The setting is not applied. The cause may be transient, and all other changes proceed.
    NotApplied,
    /// The platform denies an object that the setting needs, for example because of a quota or a policy. All other changes
    /// proceed.
    Denied,
    /// The setting is ignored until the spec is corrected. All other changes proceed.
    Invalid,
    /// The setting is proven not to take effect, so a command stops waiting for it. All other changes proceed.
    Rejected,
    /// The setting is known to keep members from serving, which rejects the spec's
    /// [configuration](crate::configuration) without a trial.
    Unfit,
}

impl Desired {
    /// Adds a problem of this kind for each message.
    pub fn report(&mut self, kind: ProblemKind, messages: impl IntoIterator<Item = String>) {
        self.problems
            .extend(messages.into_iter().map(|message| SpecProblem { kind, message }));
    }

    /// Returns the messages of the problems of one kind.
    pub fn messages(&self, kind: ProblemKind) -> impl Iterator<Item = &str> {
        self.problems
            .iter()
            .filter(move |problem| problem.kind == kind)
            .map(|problem| problem.message.as_str())
    }

    /// Returns the messages of all problems that keep a part of the spec from being applied.
    pub fn not_applied(&self) -> impl Iterator<Item = &str> {
        self.problems
            .iter()
            .filter(|problem| problem.kind != ProblemKind::Warning)
            .map(|problem| problem.message.as_str())
    }

    /// Returns why members are known not to serve with the spec's configuration.
    pub fn unfit(&self) -> impl Iterator<Item = &str> {
        self.messages(ProblemKind::Unfit)
    }

    /// Returns whether members are known not to serve with the spec's configuration.
    pub fn is_unfit(&self) -> bool {
        self.unfit().next().is_some()
    }

    /// Defers the changes that the source members of a migration could not follow, or that would remain after
    /// it is abandoned.
    pub fn hold_for(&mut self, join: &Join) {
        self.tls = Sides::each(|side| {
            if *join.tls.get(side) {
                Source::Managed
            } else {
                Source::None
            }
        });
        self.client_plaintext = false;
        self.server_only = false;
        self.auth = None;
        self.users = None;

        self.asleep = false;
        self.maintenance.make_space = false;
        if self.version.minor() != join.version.minor() {
            self.version = join.version;
        }

        let warning = "changes to the minor version, TLS, users and spec.asleep are deferred until the migration is \
                       finished";
        self.report(ProblemKind::Warning, [warning.into()]);
    }

    /// Returns whether every client must present a certificate.
    pub fn knows_clients(&self) -> bool {
        self.tls.client.under_tls() && !self.client_plaintext && !self.server_only
    }

    /// Returns whether the cluster needs an admin password: certificates cannot identify all its clients, or a user
    /// asks for a password.
    pub fn needs_password(&self) -> bool {
        let mut users = self.users.iter().flat_map(Users::values);
        if self.knows_clients() {
            users.any(|permissions| !password_marks(permissions).is_empty())
        } else {
            self.auth == Some(true) || users.next().is_some()
        }
    }
}
