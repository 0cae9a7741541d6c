//! Checks a status against the true state.

use quorate_plan::{
    Membership, World,
    status::{
        ClusterStatus,
        ConditionType::{Available, Degraded, QuorumLost, Ready},
        Reason,
    },
};

use crate::{
    invariants::{Violation, majority_lost, require},
    model::{Model, SimMember},
};

pub const KNOWN: &str = "the status claims only what is known";
pub const GREEN: &str = "the status is never falsely green";

/// Checks the status of an observation that has just ended.
pub fn check(model: &Model, world: &World, status: &ClusterStatus) -> Result<(), Violation> {
    let Some(etcd) = model.etcd.as_ref().filter(|_| world.record.cluster_id.is_some()) else {
        return Ok(());
    };
    let observed = || format!("{:#?}", status.conditions);
    let is_false = |kind| status.get(kind).unwrap().is_false();
    let responded = |member: &SimMember| {
        world
            .members
            .iter()
            .any(|observed| observed.name == member.name && observed.report.is_some())
    };

    let message = &status.get(QuorumLost).unwrap().message;
    let claimed = message
        .split_once(" voters are known to be running")
        .map(|(before, _)| before.rsplit(' ').nth(2).unwrap().parse::<usize>().unwrap());
    let running = model
        .members
        .iter()
        .filter(|member| member.running() || responded(member))
        .count();
    require(claimed.unwrap_or_default() <= running, KNOWN, observed)?;
    if model.is_cut_off() && etcd.serving(&model.members).is_some() && !majority_lost(model) {
        let unavailable = is_false(Available) && status.reason(Available) != Some(Reason::MajorityDataLost);
        let machines_respond = model.machines.all.iter().all(|machine| machine.silence.is_none());
        require(!unavailable || !machines_respond, KNOWN, observed)?;
    }

    let voters = match &world.membership {
        Membership::Known(list) => list.iter().filter(|member| !member.learner).count(),
        Membership::Unknown { .. } => 0,
    };
    let dead = |member: &SimMember| etcd.voter(member.uid) && !member.running() && !responded(member);
    let noticed = |member: &SimMember| {
        model
            .machines
            .for_member(member)
            .is_some_and(|machine| !machine.declared_lost && model.machines.noticed(machine, model.now))
    };
    let intact = !model.members.iter().any(dead);
    require(!status.holds(Ready) || (intact && voters >= model.desired.size.get()), GREEN, observed)?;
    require(
        !is_false(Degraded) || (intact && voters >= 3 && !model.members.iter().any(noticed)),
        GREEN,
        observed,
    )
}
