//! The released shape of [`crate::Desired`].

use jiff::Timestamp;

use crate::{
    ClusterSize, EtcdOptions, EtcdVersion, MemberTemplate, ProblemKind, Sides, SpecProblem, Transport,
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
    }
    to_released(desired) {
        options: EtcdOptions = desired.options.clone().with_server_only(desired.server_only),
        not_applied: Vec<String> = owned(desired.not_applied()),
        warnings: Vec<String> = owned(desired.messages(ProblemKind::Warning)),
        unfit: Vec<String> = owned(desired.unfit()),
    }
    to_current(desired) {
        options: desired.options.clone().with_server_only(false),
        server_only: desired.options.is_server_only(),
        pod: None,
        rotation_window: None,
        awaited_credentials: None,
        former: Default::default(),
        problems: problems(&desired.not_applied, &desired.warnings, &desired.unfit, &[]),
        ca_changes: Default::default(),
    }
}

pub(super) fn owned<'a>(messages: impl Iterator<Item = &'a str>) -> Vec<String> {
    messages.map(str::to_owned).collect()
}

/// Merges the released lists, of which `not_applied` repeats the messages of `unfit` and `rejected`.
pub(super) fn problems(
    not_applied: &[String],
    warnings: &[String],
    unfit: &[String],
    rejected: &[String],
) -> Vec<SpecProblem> {
    let mut problems = Vec::new();
    for message in not_applied {
        problems.push(SpecProblem { kind: ProblemKind::NotApplied, message: message.clone() });
    }

    for (kind, messages) in
        [(ProblemKind::Unfit, unfit), (ProblemKind::Rejected, rejected), (ProblemKind::Warning, warnings)]
    {
        for message in messages {
            let repeated = problems.iter_mut().find(|problem| {
                kind != ProblemKind::Warning
                    && problem.kind == ProblemKind::NotApplied
                    && problem.message == *message
            });
            match repeated {
                Some(problem) => problem.kind = kind,
                None => problems.push(SpecProblem { kind, message: message.clone() }),
            }
        }
    }

    problems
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
        *self =
            Self { not_applied: self.not_applied.clone(), unfit: self.unfit.clone(), ..Self::from(&desired) };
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
