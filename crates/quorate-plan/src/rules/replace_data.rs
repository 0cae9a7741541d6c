//! Other data in the place of a cluster's own: those of a backup, or what is left of a cluster that lost its majority.
//!
//! A new member gets them, and forms a cluster of its own beside the one that is there. That one serves until the new one does, so a
//! backup that can't be had costs nothing. Then its members make room, and the new cluster is this one: more members join it as they
//! would join any.

use jiff::Timestamp;

use crate::{
    changes::{founding::found, start},
    decision::{Decision, Operation, OperationKind},
    step::Step,
    view::View,
    world::{Incarnation, Membership, Successor, World},
};

/// The next act of it. While there is none, the members that are there are looked after, if they serve.
pub fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    let Successor { member, waits_for_volume } = world.successor.as_ref()?;
    let Some(member) = member else {
        let steps = found(world, world.domain.as_ref()?);
        return Some(act(steps, "a new member gets the data that a person asked for"));
    };
    if let Some(why) = member.misplaced.clone().or_else(|| member.data_fault()) {
        let steps = vec![Step::Discard { name: member.name.clone() }];
        return Some(act(steps, format!("{}: {why}; it is made anew", member.name)));
    }
    let former = &world.incarnations;
    let cluster_id = member.report.as_ref().filter(|report| report.ready).map(|report| report.cluster_id);
    match cluster_id {
        Some(cluster_id) if former.is_empty() => {
            let steps = vec![Step::RecordFormed { cluster_id }];
            Some(act(steps, format!("{} is the cluster now, with ID {cluster_id}", member.name)))
        }
        Some(_) => {
            Some(set_aside(former, format!("{} serves the data that a person asked for", member.name)))
        }
        None if *waits_for_volume && !former.is_empty() => {
            Some(set_aside(former, format!("{} needs the volume of one of them", member.name)))
        }
        None => start::decide(world, &[member], now).or_else(|| {
            let alone = former.is_empty() || matches!(world.membership, Membership::Unknown { .. });
            alone.then(|| waiting(member))
        }),
    }
}

/// Says how far it is, when nothing else is to be done.
pub fn wait(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let member = view.world.successor.as_ref()?.member.as_ref()?;
    matches!(decision, Decision::Settled).then(|| waiting(member))
}

fn waiting(member: &Incarnation) -> Decision {
    let detail = start::obstacle(member).map(|why| format!("; {why}")).unwrap_or_default();
    Decision::wait(operation(), format!("{} gets the data that a person asked for{detail}", member.name))
}

/// Their data is kept: see `Platform::discard` in `quorate-engine`.
fn set_aside(former: &[Incarnation], why: String) -> Decision {
    let steps = former.iter().map(|one| Step::Discard { name: one.name.clone() }).collect();
    act(steps, format!("{why}, so the {} members before it go, and their data is set aside", former.len()))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Restore)
}

fn act(steps: Vec<Step>, reason: impl Into<String>) -> Decision {
    Decision::act(operation(), steps, reason)
}
