//! Replaces a cluster's data, either with a backup or with the data that survived the loss of a majority.
//!
//! A new member receives the data and forms a separate cluster. The existing cluster keeps serving until the
//! new cluster does, so an unavailable backup causes no downtime. The previous members are then discarded,
//! the new cluster takes over, and more members join it through the ordinary scale-out.

use jiff::Timestamp;

use crate::{
    changes::{founding::found, start},
    decision::{Decision, Operation, OperationKind},
    step::Step,
    view::View,
    world::{Incarnation, Membership, Successor, World},
};

/// Returns the next step of the restore. While there is no step and the existing cluster has quorum, returns
/// `None` so that the other rules keep managing its members.
pub fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    let Successor { member, waits_for_volume } = world.successor.as_ref()?;
    let Some(member) = member else {
        let steps = found(world, world.domain.as_ref()?);
        return Some(act(steps, "creating a member for the restored data"));
    };
    if let Some(why) = member.misplaced.clone().or_else(|| member.data_fault()) {
        let steps = vec![Step::Discard { name: member.name.clone() }];
        return Some(act(steps, format!("recreating {}: {why}", member.name)));
    }
    let former = &world.incarnations;
    let cluster_id = member.report.as_ref().filter(|report| report.ready).map(|report| report.cluster_id);
    match cluster_id {
        Some(cluster_id) if former.is_empty() => {
            let steps = vec![Step::RecordFormed { cluster_id }];
            Some(act(steps, format!("{} has taken over as the cluster, with ID {cluster_id}", member.name)))
        }
        Some(_) => Some(discard_previous(former, format!("{} is serving the restored data", member.name))),
        None if *waits_for_volume && !former.is_empty() => {
            Some(discard_previous(former, format!("{} needs the volume of a previous member", member.name)))
        }
        None => start::decide(world, &[member], now).or_else(|| {
            let alone = former.is_empty() || matches!(world.membership, Membership::Unknown { .. });
            alone.then(|| waiting(member))
        }),
    }
}

/// Reports the progress of the restore if no other rule applies.
pub fn wait(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let member = view.world.successor.as_ref()?.member.as_ref()?;
    matches!(decision, Decision::Settled).then(|| waiting(member))
}

fn waiting(member: &Incarnation) -> Decision {
    let detail = start::cause(member).map(|why| format!(": {why}")).unwrap_or_default();
    Decision::wait(operation(), format!("waiting for {} to load the restored data{detail}", member.name))
}

/// Discards the previous members. Their data is kept (see `Platform::discard` in `quorate-engine`).
fn discard_previous(former: &[Incarnation], why: String) -> Decision {
    let steps = former.iter().map(|member| Step::Discard { name: member.name.clone() }).collect();
    act(steps, format!("{why}; removing the {} previous members and moving their data aside", former.len()))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Restore)
}

fn act(steps: Vec<Step>, reason: impl Into<String>) -> Decision {
    Decision::act(operation(), steps, reason)
}
