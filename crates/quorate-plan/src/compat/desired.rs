//! The released shape of [`crate::Desired`].

use jiff::Timestamp;

use crate::{
    ClusterSize, EtcdOptions, EtcdVersion, MemberTemplate, Sides, Transport,
    auth::Users,
    certificates::Source,
    join::{Join, JoinRequest},
    maintenance::Maintenance,
};

crate::released! {
    /// The validated spec, in the planner's types.
    #[derive(Debug, Clone, PartialEq, Eq)]
    Desired for crate::Desired;
    same {
        size: ClusterSize,
        version: EtcdVersion,
        tls: Sides<Source>,
        client_plaintext: bool,
        rotate: Option<Timestamp>,
        token: Option<String>,
        adopt: bool,
        restores: bool,
        joins: bool,
        join_request: Option<JoinRequest>,
        paused: bool,
        asleep: bool,
        maintenance: Maintenance,
        auth: Option<bool>,
        users: Option<Users>,
        replaces_misplaced: bool,
        not_applied: Vec<String>,
        warnings: Vec<String>,
        unfit: Vec<String>,
    }
    to_released(desired) {
        options: EtcdOptions = desired.options.clone().with_server_only(desired.server_only),
    }
    to_current(desired) {
        options: desired.options.clone().with_server_only(false),
        server_only: desired.options.is_server_only(),
        pod: None,
        rotation_window: None,
        awaited_credentials: None,
        rejected: Vec::new(),
        ca_changes: Default::default(),
    }
}

impl crate::Desired {
    /// Returns the template of a member that matches the spec and has this transport.
    pub fn template(&self, transport: Transport) -> MemberTemplate {
        MemberTemplate::new(self.version, self.options.clone(), transport, self.server_only)
    }
}

impl Desired {
    /// Defers the changes that the source members of a migration could not follow.
    pub fn hold_for(&mut self, join: &Join) {
        let mut desired = crate::Desired::from(&*self);
        desired.hold_for(join);
        *self = Self::from(&desired);
    }

    /// Returns whether every client must present a certificate.
    pub fn knows_clients(&self) -> bool {
        crate::Desired::from(self).knows_clients()
    }

    /// Returns whether the cluster needs an admin password.
    pub fn needs_password(&self) -> bool {
        crate::Desired::from(self).needs_password()
    }
}
