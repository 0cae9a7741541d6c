//! Adopts the volumes that a deleted cluster of the same name left behind, if the spec allows it.
//!
//! Silently bootstrapping an empty cluster next to them would look like total data loss, so no member is
//! created unless `spec.bootstrap.adopt` is true or the volumes are deleted.

use jiff::Timestamp;

use crate::{
    changes::{recreate, start},
    decision::{Decision, Operation, OperationKind, WaitingOn},
    name::{ClusterId, MemberName},
    quorum::quorum,
    step::Step,
    tls_migration,
    world::{Incarnation, World},
};

/// Handles leftover volumes and the members that adopted them. Returns `None` if there are neither.
pub fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    if !world.orphaned_volumes.is_empty() {
        let adopts = world.desired.adopt && world.incarnations.iter().all(Incarnation::is_adopted);
        return Some(if adopts {
            adopt(world)
        } else {
            Decision::wait(WaitingOn::Administrator, bootstrap(), refusal(world))
        });
    }
    let returned: Vec<_> = world.incarnations.iter().filter(|member| member.is_adopted()).collect();
    if returned.is_empty() {
        return None;
    }
    if let Some(cluster_id) = common_cluster_id(&returned) {
        let steps = vec![Step::RecordFormed { cluster_id }];
        return Some(Decision::act(
            bootstrap(),
            steps,
            format!("cluster {cluster_id} is running again on the adopted volumes"),
        ));
    }
    if let Some(decision) = recreate::before_formed(world, now) {
        return Some(decision);
    }
    let ready = returned
        .iter()
        .filter(|member| member.report.as_ref().is_some_and(|r| r.ready))
        .count();
    let blocked = returned.iter().find_map(|member| start::obstacle(member));
    let detail = blocked.map(|reason| format!("; {reason}")).unwrap_or_default();
    Some(Decision::wait(
        WaitingOn::Quorum,
        bootstrap(),
        format!(
            "waiting for quorum on the adopted volumes: {ready} of {} members are ready{detail}",
            returned.len()
        ),
    ))
}

/// Explains why the leftover volumes block the bootstrap, and how to proceed.
pub fn refusal(world: &World) -> String {
    let left = names(world.orphaned_volumes.iter());
    if world.desired.adopt {
        let new = names(
            world
                .incarnations
                .iter()
                .filter(|member| !member.is_adopted())
                .map(|member| &member.name),
        );
        return format!(
            "new members ({new}) were created before the volumes of a previous cluster with this name were \
             found ({left}); to adopt the previous cluster and its data, delete the EtcdMembers and PVCs of \
             the new members; to start without that data, delete those of the previous cluster"
        );
    }
    format!(
        "found volumes of a previous cluster with this name ({left}), so no new cluster is created; to \
         adopt that cluster and its data, set spec.bootstrap.adopt to true; to start without that data, \
         delete its PVCs and any remaining EtcdMembers"
    )
}

fn names<'n>(members: impl Iterator<Item = &'n MemberName>) -> String {
    members.map(|name| name.0.as_str()).collect::<Vec<_>>().join(", ")
}

/// Adopts all leftover volumes. A single leftover volume cannot form a quorum, so its member restarts as a
/// single-member cluster. That member may already exist if an earlier adoption was interrupted.
fn adopt(world: &World) -> Decision {
    let is_sole_volume = world.orphaned_volumes.len() == 1
        && world
            .incarnations
            .iter()
            .all(|member| world.orphaned_volumes.contains(&member.name));
    let transport = tls_migration::returning(world);
    let adopt = |name: &MemberName| Step::Adopt {
        name: name.clone(),
        alone: is_sole_volume,
        transport: transport.clone(),
    };
    let steps = world.orphaned_volumes.iter().map(adopt).collect();
    Decision::act(
        bootstrap(),
        steps,
        format!("adopting {} volumes of the previous cluster", world.orphaned_volumes.len()),
    )
}

/// Returns the cluster ID if a quorum of the members is ready and all reports agree on the ID.
fn common_cluster_id(returned: &[&Incarnation]) -> Option<ClusterId> {
    let reports: Vec<_> = returned.iter().filter_map(|member| member.report.as_ref()).collect();
    let serving = reports.iter().filter(|report| report.ready).count();
    let first = reports.first()?.cluster_id;
    (serving >= quorum(returned.len()) && reports.iter().all(|report| report.cluster_id == first))
        .then_some(first)
}

fn bootstrap() -> Operation {
    Operation::on_cluster(OperationKind::Bootstrap)
}
