//! Mutations of the steps that the planner returns.

use quorate_plan::{
    ClusterState, Decision, MemberConfig, MemberTemplate, Membership, OperationKind, Side, Step, Transport,
    World, certificates::Source, transport::Listen,
};

use super::Mutation;

impl Mutation {
    /// Distorts the planner's decision.
    pub fn after(self, decision: &mut Decision, world: &World) {
        let Decision::Act { steps, operation, .. } = decision else {
            return;
        };
        match self {
            Mutation::NewAfterFormed => {
                for step in steps.iter_mut() {
                    if let Step::Admit { admission, .. } = step {
                        admission.state = ClusterState::New;
                    }
                }
            }
            Mutation::RoundSkipped => skip_round(steps, world, Side::Peer),
            Mutation::ClientRoundSkipped => skip_round(steps, world, Side::Client),
            Mutation::TrustReplaced => {
                for step in steps.iter_mut() {
                    if let Step::Recreate { config: template, .. } = step
                        && let Some(newest) = world.certificates.peer.authorities.last()
                    {
                        edit(template, |template| {
                            template.transport.peer.trust.retain(|id| *id == newest.id)
                        });
                    }
                }
            }
            Mutation::JoinedInNewVersion => {
                for step in steps.iter_mut() {
                    if let Step::Reserve { config: template, .. } = step {
                        edit(template, |template| template.version = world.desired.version);
                    }
                }
            }
            Mutation::RenewSwallowed => steps.retain(|step| !matches!(step, Step::Recreate { .. })),
            Mutation::OutageWaitedOut if matches!(world.membership, Membership::Unknown { .. }) => {
                steps.retain(|step| !matches!(step, Step::Recreate { .. }));
            }
            Mutation::TimesAtOnce => {
                for step in steps.iter_mut() {
                    if let Step::Recreate { config: template, .. } = step {
                        edit(template, |template| template.options = world.desired.options.clone());
                    }
                }
            }
            Mutation::JoinedOnTheNewSpec => {
                for step in steps.iter_mut() {
                    if let Step::Reserve { config: template, .. } = step {
                        edit(template, |template| template.options = world.desired.options.clone());
                    }
                }
            }
            Mutation::StartedOnTheNewSpec => renew_before_start(steps, world),
            Mutation::DrainSwallowed => steps.retain(|step| !matches!(step, Step::Drain { .. })),
            Mutation::RemoveSwallowed => steps.retain(|step| !matches!(step, Step::Remove { .. })),
            Mutation::DiscardSwallowed => steps.retain(|step| !matches!(step, Step::Discard { .. })),
            Mutation::RecordSwallowed => steps.retain(|step| !matches!(step, Step::RecordFormed { .. })),
            Mutation::WipeBeforeReadBack => {
                if let [Step::Remove { .. }] = steps.as_slice()
                    && let Some(name) = operation.member.clone()
                {
                    steps.push(Step::Discard { name });
                }
            }
            Mutation::AddBeforeRemove if operation.kind == OperationKind::Replace => {
                for step in steps.iter_mut().filter(|step| matches!(step, Step::Remove { .. })) {
                    let serial = world.record.serial + 1;
                    let name = quorate_plan::MemberName::nth(&world.cluster, &world.uid, serial);
                    let others = world.members.first().map(|member| &member.transport);
                    let template = template(world, others.unwrap_or(&Transport::default()));
                    *step = Step::Reserve {
                        name,
                        serial,
                        predecessor: None,
                        config: Box::new(template),
                        admission: None,
                    };
                }
            }
            Mutation::RemoveBeforePromote if operation.kind == OperationKind::Replace => {
                let outgoing = world
                    .members
                    .iter()
                    .find(|member| Some(&member.name) == operation.member.as_ref());
                if let ([step @ Step::Promote { .. }], Some(report)) =
                    (steps.as_mut_slice(), outgoing.and_then(|member| member.report.as_ref()))
                {
                    *step = Step::Remove { id: report.id, name: String::new() };
                }
            }
            Mutation::TwoAtOnce => {
                if let [Step::Stop { name } | Step::Drain { name }] = steps.as_slice() {
                    let other = world.members.iter().find(|member| member.name != *name && member.running());
                    let stops: Vec<_> =
                        other.map(|item| item.name.clone()).into_iter().chain([name.clone()]).collect();
                    *steps = stops.into_iter().map(|name| Step::Stop { name }).collect();
                }
            }
            _ => {}
        }
    }
}

/// Recreates a member from the current spec whenever it is restarted.
fn renew_before_start(steps: &mut Vec<Step>, world: &World) {
    let [Step::Start { name, .. }] = steps.as_slice() else {
        return;
    };
    let Some(member) = world.members.iter().find(|member| member.name == *name) else {
        return;
    };
    let template = Box::new(template(world, &member.transport));
    steps.insert(0, Step::Recreate { name: name.clone(), config: template });
}

/// Returns the member template for the current spec.
fn template(world: &World, transport: &Transport) -> MemberConfig {
    MemberConfig::unplanned(MemberTemplate {
        version: world.desired.version,
        options: world.desired.options.clone(),
        transport: transport.clone(),
    })
}

/// Skips the round of a switch to TLS in which members listen on both schemes.
fn skip_round(steps: &mut [Step], world: &World, side: Side) {
    for step in steps {
        if let Step::Recreate { config, .. } = step
            && config.transport.get(side).listen == Listen::Both
            && *world.desired.tls.get(side) == Source::Managed
        {
            edit(config, |template| template.transport.get_mut(side).listen = Listen::Tls);
        }
    }
}

/// Changes what the planner has chosen.
fn edit(config: &mut MemberConfig, change: impl FnOnce(&mut MemberTemplate)) {
    let mut template = config.template().clone();
    change(&mut template);
    if template != *config.template() {
        *config = MemberConfig::unplanned(template);
    }
}
