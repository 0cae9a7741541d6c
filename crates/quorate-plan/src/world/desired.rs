//! What a person asked for.

use jiff::Timestamp;

use crate::{
    auth::Users,
    certificates::Source,
    join::{Join, JoinRequest},
    maintenance::Maintenance,
    options::EtcdOptions,
    quorum::ClusterSize,
    transport::Sides,
    version::EtcdVersion,
};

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
