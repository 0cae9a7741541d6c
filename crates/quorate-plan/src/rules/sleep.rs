//! Hibernation (`spec.asleep`). All members are stopped and keep their names, data and certificates. The
//! cluster wakes up the same way that it recovers from a power failure.

use jiff::Timestamp;

use crate::{
    decision::{Decision, Operation, OperationKind, WaitingOn},
    step::Step,
    view::View,
    world::{Contents, Membership, World},
};

/// Stops all members, once no member is being added or removed.
pub(crate) fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    if !world.desired.asleep {
        return None;
    }

    // Stopping a member on a terminating PVC would delete its data, so its move comes first.
    let has_terminating_pvc =
        world.members.iter().any(|member| member.data.contents == Contents::Terminating);
    if has_terminating_pvc || is_membership_changing(world, now) {
        return None;
    }

    if world.is_asleep() {
        // A restore can run while the cluster is asleep, which frees the capacity that its new member needs.
        if world.successor.as_ref().is_some_and(|successor| !successor.waits_for_volume) {
            return None;
        }

        let reason = "the cluster is asleep: all members stay stopped while spec.asleep is true".into();
        return Some(Decision::Wait {
            on: WaitingOn::Administrator,
            operation: None,
            reason,
            requeue_after: world.policy.max_resync_interval,
        });
    }

    let mut running: Vec<_> = world.members.iter().filter(|member| member.running()).collect();
    // Stop the leader last. Otherwise it would wait for a leadership transfer during shutdown.
    running
        .sort_by_key(|member| member.report.as_ref().is_some_and(|report| report.leader == Some(report.id)));

    let steps = running.iter().map(|member| Step::Stop { name: member.name.clone() }).collect();
    let reason = "stopping all members because spec.asleep is true; their data is kept";
    Some(Decision::act(Operation::on_cluster(OperationKind::Sleep), steps, reason))
}

fn is_membership_changing(world: &World, now: Timestamp) -> bool {
    let Membership::Known(list) = &world.membership else {
        return false;
    };

    let view = View::new(world, list, now);
    let has_learner = view.learners.iter().any(|entry| !entry.unmanaged);
    let has_removed_member = view.unlisted().any(|member| member.admission.is_some());
    has_learner || has_removed_member
}
