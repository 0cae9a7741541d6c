//! The named invariants. They are checked against the true state, not against what a mutation shows the
//! planner.

use quorate_plan::{
    Admission, Change, ClusterState, Data, Decision, Member, MemberListEntry, Membership, ProbeError, Scheme,
    Side, Step, TrialError, World, certificates::Source, quorum, transport::Listen,
};

use crate::{
    etcd::UNMANAGED_PEER_URL,
    minors,
    model::{Model, SimMember, State, are_compatible, is_bad},
    moves, trust,
};

pub const ON_PROOF: &str = "data is given up only on proof";
pub const TRIED: &str = "no restart without a trial";

#[derive(Debug)]
pub struct Violation {
    pub invariant: &'static str,
    pub detail: String,
}

impl Violation {
    pub fn new(invariant: &'static str, detail: impl Into<String>) -> Self {
        Self { invariant, detail: detail.into() }
    }
}

pub fn require(
    holds: bool,
    invariant: &'static str,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation::new(invariant, detail()))
    }
}

/// Checks which steps a decision contains, and how many of each kind.
pub fn decision(world: &World, decision: &Decision) -> Result<(), Violation> {
    let steps = decision.steps();
    let all = || format!("{steps:?}");
    // Before the cluster has formed, there is nothing to disrupt.
    let formed = world.record.cluster_id.is_some();
    let disrupts = |step: &&Step| match step {
        Step::Stop { .. }
        | Step::Remove { .. }
        | Step::MoveLeader { .. }
        | Step::UpdateInPlace { .. }
        | Step::Reconnect { .. } => true,
        Step::Recreate { .. } => formed,
        _ => false,
    };
    require(steps.iter().filter(disrupts).count() <= 1, "one disruptive step", all)?;
    let changes = |step: &&Step| {
        matches!(
            step,
            Step::AddLearner { .. }
                | Step::Promote { .. }
                | Step::Remove { .. }
                | Step::MoveLeader { .. }
                | Step::UpdatePeerUrl { .. }
        )
    };
    let changes = steps.iter().filter(changes).count();
    require(changes <= 1, "one membership change", all)?;
    require(!world.desired.paused || steps.is_empty(), "paused", all)?;
    let says_so = |member: &Member| {
        !member.supervised
            || member.report.is_some()
            || world.unresponsive.get(&member.name) == Some(&ProbeError::NoLeader)
    };
    let abandoned = decision.reason().contains("did not form within");
    require(!abandoned || world.members.iter().any(says_so), "no cluster is given up unheard", all)?;
    let confirmed = matches!(world.membership, Membership::Known(_));
    require(confirmed || changes == 0, "unconfirmed list", all)?;
    if let Membership::Known(list) = &world.membership {
        let voters: Vec<_> = list.iter().filter(|member| !member.learner).collect();
        let lost = voters.iter().filter(|voter| lost(world, voter)).count();
        let takes = |step: &Step| match step {
            Step::Stop { .. } => true,
            Step::Recreate { name, .. } => {
                world.members.iter().any(|member| member.name == *name && member.running())
            }
            Step::Remove { id, .. } => voters.iter().any(|voter| voter.id == *id),
            _ => false,
        };
        require(
            voters.len() - lost >= quorum(voters.len()) || !steps.iter().any(takes),
            "hands off when a majority's data is lost",
            all,
        )?;
    }
    Ok(())
}

fn lost(world: &World, listed: &MemberListEntry) -> bool {
    let member = world.members.iter().find(|member| member.is_at(&listed.peer_urls));
    member.is_none_or(|member| member.data_loss_evidence().is_some())
}

/// Checks a step just before it is executed. `from` is when the observation began.
pub fn step(model: &Model, world: &World, from: i64, step: &Step) -> Result<(), Violation> {
    let all = || format!("{step:?}");
    let formed = model.formed.is_some();
    let list: &[MemberListEntry] = match &world.membership {
        Membership::Known(list) => list,
        Membership::Unknown { .. } => &[],
    };
    let is_unmanaged =
        |listed: &MemberListEntry| listed.peer_urls.iter().any(|url| url == UNMANAGED_PEER_URL);
    let open = list.iter().any(|member| member.learner && !is_unmanaged(member));
    match step {
        Step::Reserve { name, .. } => require(!model.names.contains(name), "names are never used again", all),
        Step::Admit { admission: Admission { state: ClusterState::New, .. }, .. } => {
            require(!formed, "state new only before the cluster formed", all)
        }
        Step::Start { name, .. } => {
            let emptied = world
                .members
                .iter()
                .any(|member| member.name == *name && member.data == Data::known(true, false));
            require(!emptied, "no start on an emptied directory", all)
        }
        Step::AddLearner { .. } => {
            require(list.iter().all(|member| !member.learner), "one learner", all)?;
            let leaving = world
                .members
                .iter()
                .any(|member| member.admission.is_some() && !list.iter().any(|l| member.is_at(&l.peer_urls)));
            require(!leaving, "one membership change", all)
        }
        Step::Promote { name, .. } => {
            ready_to_vote(world, name, all)?;
            moves::check_promotion(world, list, all)
        }
        Step::Remove { id, .. } => {
            let Some(listed) = list.iter().find(|item| item.id == *id) else {
                return Ok(());
            };
            require(!is_unmanaged(listed), "unmanaged members are kept", all)?;
            if listed.learner {
                return Ok(());
            }
            // The successor of a move is not promoted while a voter is unhealthy, so that voter has to go first.
            let is_repair = !moves::is_healthy(world, listed)
                && list.iter().filter(|member| !member.learner).count() == world.desired.size.get();
            let truth = model.members.iter().find(|member| member.is_at(&listed.peer_urls[0]));
            let is_intact = truth.is_some_and(|member| !member.lost() && !model.machines.is_off(member));
            require(!is_intact || !lost(world, listed), ON_PROOF, all)?;
            moves::check_removal(model, world, listed, all)?;
            require(!open || is_repair, "one membership change", all)?;
            check_removal_is_safe(model, &listed.peer_urls[0], all)?;
            check_disruption_is_safe(model, from, &listed.peer_urls[0], all)
        }
        Step::Stop { name } | Step::Recreate { name, .. } => {
            let Some(index) = model.index(name) else {
                return Ok(());
            };
            let machine = model.machines.for_member(&model.members[index]);
            let unreachable = machine.is_some_and(|machine| model.machines.noticed(machine, from));
            require(!unreachable, "no restart on an unreachable machine", all)?;
            if let Step::Recreate { config: template, .. } = step {
                trust::secrets(model, index, &template.transport, all)?;
                minors::renewed(model, &model.members[index], template.version)?;
            }
            check_disruption_is_safe(model, from, &model.members[index].url(Scheme::Http), all)
        }
        Step::Discard { name } if formed => {
            let confirmed = matches!(world.membership, Membership::Known(_));
            let member = world.members.iter().find(|member| member.name == *name);
            let listed = member.is_some_and(|item| list.iter().any(|l| item.is_at(&l.peer_urls)));
            require(confirmed && !listed, "wiped only after the removal was read back", all)?;
            let truth = model.index(name).map(|index| &model.members[index]);
            let member = truth.is_some_and(|sim_member| {
                sim_member.started
                    && model.etcd.as_ref().is_some_and(|etcd| etcd.entry(sim_member.uid).is_some())
            });
            require(!member, "wiped only after the removal was read back", all)
        }
        Step::UseAuthority { side, id } => trust::used(model, *side, id, all),
        Step::DropAuthority { side, id } => trust::dropped(model, *side, id, all),
        _ => Ok(()),
    }
}

/// Checks that a member that serves in a confirmed cluster restarts only after that exact change has passed its
/// trial, or as much of it as can run.
pub fn tried(world: &World, step: &Step) -> Result<(), Violation> {
    let serves = |member: &&Member| {
        member.name.0 == step.member()
            && member.running()
            && member.report.as_ref().is_some_and(|report| report.ready)
    };
    let expected = match (step, world.members.iter().find(serves), &world.membership) {
        (Step::Stop { .. }, Some(member), Membership::Known(_)) => (member.template(), member.pod.as_ref()),
        (Step::Recreate { config, .. }, Some(_), Membership::Known(_)) => {
            (config.template().clone(), config.pod())
        }
        _ => return Ok(()),
    };
    let is_expected = |change: &Change| matches!(change, Change::Restart(config) if (config.template().clone(), config.pod()) == expected);

    let mut passed = world
        .trials
        .finished
        .iter()
        .filter(|trial| matches!(trial.result, Ok(()) | Err(TrialError::Skipped)));
    require(passed.any(|trial| trial.member.0 == step.member() && is_expected(&trial.change)), TRIED, || {
        format!("{step:?}")
    })
}

/// Returns the members that are in etcd's member list.
pub fn members(model: &Model) -> impl Iterator<Item = &SimMember> {
    let listed =
        |member: &&SimMember| model.etcd.as_ref().is_some_and(|etcd| etcd.entry(member.uid).is_some());
    model.members.iter().filter(listed)
}

fn ready_to_vote(
    world: &World,
    name: &quorate_plan::MemberName,
    all: impl FnOnce() -> String,
) -> Result<(), Violation> {
    let newest = world
        .members
        .iter()
        .filter_map(|member| member.report.as_ref())
        .filter(|report| report.ready)
        .map(|report| report.raft_index)
        .max();
    let learner = world
        .members
        .iter()
        .find(|member| member.name == *name)
        .and_then(|member| member.report.as_ref());
    let near = learner.zip(newest).is_some_and(|(learner, newest)| {
        newest.saturating_sub(learner.applied_index) <= world.policy.max_learner_lag
    });
    require(near, "promoted only when caught up", all)
}

/// Checks the permanent removal of a voter and its data.
fn check_removal_is_safe(model: &Model, url: &str, all: impl Fn() -> String) -> Result<(), Violation> {
    let (Some(etcd), Some(member)) = (&model.etcd, model.members.iter().find(|member| member.is_at(url)))
    else {
        return Ok(());
    };
    if member.lost() || member.replace_requested {
        return Ok(());
    }
    require(!model.known_to_differ(), "nobody is given up while the data differ", &all)?;
    let surplus = etcd.voters() > model.desired.size.get();
    require(surplus || !is_bad(&member.options), "nobody is given up for a bad spec", &all)
}

/// Checks that a voter may be taken down, temporarily or permanently.
fn check_disruption_is_safe(
    model: &Model,
    from: i64,
    url: &str,
    all: impl Fn() -> String,
) -> Result<(), Violation> {
    let Some(etcd) = &model.etcd else {
        return Ok(());
    };
    let Some(member) = model.members.iter().find(|member| member.is_at(url)) else {
        return Ok(());
    };
    if !etcd.voter(member.uid) || !etcd.ready(member, &model.members) {
        return Ok(());
    }
    let is_withheld = model.access.as_ref().is_some_and(|access| !access.has_admitted_clients);
    let leads = etcd.leader == Some(member.uid) && etcd.leader_since < from;
    // An operator without the root role leaves the transfer to etcd's shutdown.
    require(!leads || is_withheld || !model.has_operator_access(), "leadership is handed over first", &all)?;
    let drain = model.policy.drain_period.as_millis() as i64;
    let draining = member.draining.is_some_and(|since| model.now - since >= drain);
    // Clients are not sent to a member that is reported as down, or whose Pod is not ready.
    let has_no_clients = model.machines.hides_start(member) || member.is_closed() || is_withheld;
    require(draining || has_no_clients, "clients are told first", &all)?;
    let settle = model.policy.settle_delay.as_millis() as i64;
    // A member that receives no client traffic can go without disturbing clients.
    let young = !member.is_closed()
        && !is_withheld
        && model.members.iter().any(|other| {
            other.uid != member.uid
                && etcd.voter(other.uid)
                && matches!(other.process, State::Running { since } if model.now - since < settle)
        });
    require(!young, "a pause between two", &all)?;
    let rest = model
        .members
        .iter()
        .filter(|other| other.uid != member.uid && etcd.voter(other.uid) && other.healthy_at >= from)
        .count();
    let needed = quorum(etcd.voters());
    require(rest >= needed, "the rest is a quorum", || {
        format!("{}: {rest} healthy voters are left of {}", all(), etcd.voters())
    })
}

/// Checks the invariants of the state itself, after every step and every fault.
pub fn state(model: &Model) -> Result<(), Violation> {
    let is_victim =
        |member: &SimMember| !member.lost() && !member.had_nothing_to_lose && model.has_bad_spec(member);
    let bad = |uid: u32| model.member_by_uid(uid).is_some_and(is_victim);
    let formed = model.formed.is_some();
    let damaged = model
        .etcd
        .iter()
        .flat_map(|etcd| &etcd.entries)
        .filter(|member| !member.learner && bad(member.uid))
        .count();
    require(!formed || damaged <= 1, "a bad spec reaches one member", || {
        format!("{damaged} voters cannot start")
    })?;
    let options: Vec<_> = model.members.iter().map(|member| &member.options).collect();
    let apart = options
        .iter()
        .find_map(|one| Some((one, options.iter().find(|other| !are_compatible(one, other))?)));
    require(!formed || apart.is_none(), "times go together", || format!("{apart:?}"))?;
    let learners = model.etcd.as_ref().map_or(0, |etcd| etcd.learners());
    require(learners <= 1, "one learner", || format!("{learners} learners"))?;
    minors::state(model)?;
    model
        .etcd
        .as_ref()
        .map_or(Ok(()), |etcd| trust::check_connectivity(model, etcd))
}

/// Checks that the true state matches the spec.
pub fn converged(model: &Model) -> Result<(), String> {
    let Some(etcd) = &model.etcd else {
        return Err("no cluster".into());
    };
    let desired = model.desired.size.get();
    if etcd.voters() != desired || etcd.learners() != 0 || model.members.len() != desired {
        return Err(format!(
            "{} voters, {} learners, {} places",
            etcd.voters(),
            etcd.learners(),
            model.members.len()
        ));
    }
    for member in &model.members {
        if !etcd.healthy(member, &model.members) || member.draining.is_some() || member.replace_requested {
            return Err(format!("{} is not healthy or about to leave", member.name));
        }
        if member.options != model.desired.options || member.version != model.desired.version {
            return Err(format!("{} has other options or another version than the spec", member.name));
        }
        if model.drift(member).is_some() || model.in_place.observe(member).due.is_some() {
            return Err(format!("{} has another podTemplate than the spec says", member.name));
        }
        if member.storage != model.storage && model.desired.replaces_misplaced {
            return Err(format!("{} has another volume than the spec says", member.name));
        }
        for side in Side::ALL {
            let (channel, certificates) = (member.transport.get(side), model.certificates.get(side));
            let (desired, trust) = match model.desired.tls.get(side) {
                Source::None => (Listen::Plain, Default::default()),
                _ => (Listen::Tls, certificates.trusted()),
            };
            if channel.listen != desired || channel.trust != trust {
                return Err(format!("{}: {side} is {channel:?}, and {desired:?} is wanted", member.name));
            }
            if desired == Listen::Tls
                && member.leaf.get(side).as_ref().map(|leaf| &leaf.issuer) != certificates.issuer.as_ref()
            {
                return Err(format!("{}: its {side} certificate is not of the issuer", member.name));
            }
        }
    }
    for side in Side::ALL {
        let known = &model.certificates.get(side).authorities;
        if *model.desired.tls.get(side) == Source::Managed && known.len() != 1 {
            return Err(format!("{} authorities are left on the {side} side", known.len()));
        }
    }
    let scheme = if model.desired.tls.peer == Source::None {
        Scheme::Http
    } else {
        Scheme::Https
    };
    match etcd.entries.iter().find(|entry| Scheme::from_url(&entry.url) != scheme) {
        Some(entry) => Err(format!("{} is still in the list", entry.url)),
        None => Ok(()),
    }
}

/// Returns whether every voter that has its data is running.
pub fn intact_run(model: &Model) -> bool {
    let Some(etcd) = &model.etcd else {
        return true;
    };
    let idle = |member: &crate::model::SimMember| !member.lost() && !member.running();
    !etcd
        .entries
        .iter()
        .filter(|entry| !entry.learner)
        .filter_map(|e| model.member_by_uid(e.uid))
        .any(idle)
}

/// Returns whether too few voters have their data to form a quorum.
pub fn majority_lost(model: &Model) -> bool {
    let Some(etcd) = &model.etcd else {
        return false;
    };
    let intact = |uid: u32| model.member_by_uid(uid).is_some_and(|member| !member.lost());
    let intact = etcd.entries.iter().filter(|entry| !entry.learner && intact(entry.uid)).count();
    intact < quorum(etcd.voters())
}
