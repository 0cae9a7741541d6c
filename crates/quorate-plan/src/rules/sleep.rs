//! A cluster that sleeps: no member runs, and each keeps its name, data and certificates. It wakes as after a loss of power.

use jiff::Timestamp;

use crate::{
    decision::{Decision, Operation, OperationKind},
    step::Step,
    view::View,
    world::{Membership, World},
};

/// Stops all members, once none is on its way in or out.
pub fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    if !world.desired.asleep {
        return None;
    }
    if let Membership::Known(list) = &world.membership {
        let view = View::new(world, list, now);
        let joins = view.learners.iter().any(|seat| !seat.by_hand);
        if joins || view.unlisted().any(|one| one.admission.is_some()) {
            return None;
        }
    }
    if world.sleeps() {
        let reason = "the cluster sleeps: spec.asleep is true, so no member runs".into();
        return Some(Decision::Wait { operation: None, reason, again: world.policy.longest_rest });
    }
    let mut running: Vec<_> = world.incarnations.iter().filter(|one| one.running()).collect();
    // The leader last: as it ends it would wait for a successor.
    running.sort_by_key(|one| one.report.as_ref().is_some_and(|report| report.leader == Some(report.id)));
    let steps = running.iter().map(|one| Step::Stop { name: one.name.clone() }).collect();
    let reason = "spec.asleep is true, so all members are stopped and keep their data";
    Some(Decision::act(Operation::on_cluster(OperationKind::Sleep), steps, reason))
}
