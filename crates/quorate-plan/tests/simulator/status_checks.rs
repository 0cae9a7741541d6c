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
    let Some(etcd) = model.etcd.as_ref().filter(|_| world.record.cluster_id.is_some()) else { return Ok(()) };
    let shown = || format!("{:#?}", status.conditions);
    let is_false = |kind| status.get(kind).unwrap().is_false();
    let answered = |place: &SimMember| {
        world.incarnations.iter().any(|one| one.name == place.name && one.report.is_some())
    };

    let message = &status.get(QuorumLost).unwrap().message;
    let claimed = message
        .split_once(" voters are known to be running")
        .map(|(before, _)| before.rsplit(' ').nth(2).unwrap().parse::<usize>().unwrap());
    let running = model.members.iter().filter(|place| place.running() || answered(place)).count();
    require(claimed.unwrap_or_default() <= running, KNOWN, shown)?;
    if model.is_cut_off() && etcd.serving(&model.members).is_some() && !majority_lost(model) {
        let unavailable = is_false(Available) && status.reason(Available) != Some(Reason::MajorityDataLost);
        let machines_respond = model.machines.all.iter().all(|machine| machine.silence.is_none());
        require(!unavailable || !machines_respond, KNOWN, shown)?;
    }

    let voters = match &world.membership {
        Membership::Known(list) => list.iter().filter(|one| !one.learner).count(),
        Membership::Unknown { .. } => 0,
    };
    let dead = |place: &SimMember| etcd.voter(place.uid) && !place.running() && !answered(place);
    let noticed = |place: &SimMember| {
        model
            .machines
            .of(place)
            .is_some_and(|machine| !machine.declared_lost && model.machines.noticed(machine, model.now))
    };
    let whole = !model.members.iter().any(dead);
    require(!status.holds(Ready) || (whole && voters >= model.desired.size.get()), GREEN, shown)?;
    require(!is_false(Degraded) || (whole && voters >= 3 && !model.members.iter().any(noticed)), GREEN, shown)
}
