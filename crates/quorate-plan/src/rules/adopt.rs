//! A cluster that comes back: the volumes that a deleted cluster of the same name left are taken up, if a person says so.
//!
//! Starting anew beside them in silence would look like a loss of all data, so without that word nothing is made.

use jiff::Timestamp;

use crate::{
    changes::{recreate, start, tls_migration},
    decision::{Decision, Operation, OperationKind},
    name::{ClusterId, MemberName},
    quorum::quorum,
    step::Step,
    world::{Incarnation, World},
};

/// What to do about volumes that were left, and about members that were made from such; `None` when there are none.
pub fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    if !world.orphaned_volumes.is_empty() {
        let adopts = world.desired.adopt && world.incarnations.iter().all(Incarnation::is_adopted);
        return Some(if adopts { adopt(world) } else { Decision::wait(bootstrap(), refusal(world)) });
    }
    let back: Vec<_> = world.incarnations.iter().filter(|one| one.is_adopted()).collect();
    if back.is_empty() {
        return None;
    }
    if let Some(cluster_id) = agreed(&back) {
        let steps = vec![Step::RecordFormed { cluster_id }];
        return Some(Decision::act(bootstrap(), steps, format!("the cluster with ID {cluster_id} is back")));
    }
    if let Some(decision) = recreate::before_formed(world, now) {
        return Some(decision);
    }
    let ready = back.iter().filter(|one| one.report.as_ref().is_some_and(|r| r.ready)).count();
    let blocked = back.iter().find_map(|one| start::obstacle(one));
    let detail = blocked.map(|why| format!("; {why}")).unwrap_or_default();
    Some(Decision::wait(
        bootstrap(),
        format!(
            "{} members start on the volumes that were left: {ready} of them serve, and a quorum has to{detail}",
            back.len()
        ),
    ))
}

/// Why nothing is made, and what a person can do.
pub fn refusal(world: &World) -> String {
    let left = names(world.orphaned_volumes.iter());
    if world.desired.adopt {
        let new = names(world.incarnations.iter().filter(|one| !one.is_adopted()).map(|one| &one.name));
        return format!(
            "new members ({new}) were made before the volumes of a former cluster of this name were seen ({left}), and only one \
             of the two can go on: delete the EtcdMembers of the new ones and their claims to bring the former cluster back with \
             its data, or those of the former one to start without that"
        );
    }
    format!(
        "volumes of a former cluster of this name are there ({left}), so no new one is made over them: set \
         spec.bootstrap.adopt to true to bring that cluster back with its data; to start anew without that, delete its \
         EtcdMembers, if there are any, and their claims"
    )
}

fn names<'n>(members: impl Iterator<Item = &'n MemberName>) -> String {
    members.map(|name| name.0.as_str()).collect::<Vec<_>>().join(", ")
}

/// One volume that is left of several is no quorum, so that member is told to go on alone. It may be there already, if the
/// platform was interrupted while it took up its volume.
fn adopt(world: &World) -> Decision {
    let alone = world.orphaned_volumes.len() == 1
        && world.incarnations.iter().all(|one| world.orphaned_volumes.contains(&one.name));
    let transport = tls_migration::returning(world);
    let adopt = |name: &MemberName| Step::Adopt { name: name.clone(), alone, transport: transport.clone() };
    let steps = world.orphaned_volumes.iter().map(adopt).collect();
    Decision::act(
        bootstrap(),
        steps,
        format!("{} volumes of the former cluster are taken up", world.orphaned_volumes.len()),
    )
}

/// The ID of the cluster, if a quorum of the members serves and nobody names another one.
fn agreed(back: &[&Incarnation]) -> Option<ClusterId> {
    let reports: Vec<_> = back.iter().filter_map(|one| one.report.as_ref()).collect();
    let serving = reports.iter().filter(|report| report.ready).count();
    let first = reports.first()?.cluster_id;
    (serving >= quorum(back.len()) && reports.iter().all(|report| report.cluster_id == first))
        .then_some(first)
}

fn bootstrap() -> Operation {
    Operation::on_cluster(OperationKind::Bootstrap)
}
