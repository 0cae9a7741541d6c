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
        let may_adopt = world.desired.adopt && world.incarnations.iter().all(Incarnation::is_adopted);
        return Some(if may_adopt {
            adopt(world)
        } else {
            Decision::wait(WaitingOn::Administrator, bootstrap(), refusal(world))
        });
    }

    let adopted_members: Vec<_> = world.incarnations.iter().filter(|member| member.is_adopted()).collect();
    if adopted_members.is_empty() {
        return None;
    }

    if let Some(cluster_id) = common_cluster_id(&adopted_members) {
        let steps = vec![Step::RecordFormed { cluster_id }];
        let reason = format!("cluster {cluster_id} is running again on the adopted volumes");
        return Some(Decision::act(bootstrap(), steps, reason));
    }

    if let Some(decision) = recreate::before_formed(world, now) {
        return Some(decision);
    }

    Some(wait_for_quorum(&adopted_members))
}

fn wait_for_quorum(adopted_members: &[&Incarnation]) -> Decision {
    let ready = adopted_members
        .iter()
        .filter(|member| member.report.as_ref().is_some_and(|report| report.ready))
        .count();
    let obstacle = adopted_members.iter().find_map(|member| start::obstacle(member));
    let detail = obstacle.map(|reason| format!("; {reason}")).unwrap_or_default();

    let reason = format!(
        "waiting for quorum on the adopted volumes: {ready} of {} members are ready{detail}",
        adopted_members.len()
    );
    Decision::wait(WaitingOn::Quorum, bootstrap(), reason)
}

/// Explains why the leftover volumes block the bootstrap, and how to proceed.
pub fn refusal(world: &World) -> String {
    let left = names(world.orphaned_volumes.iter());
    if world.desired.adopt {
        let new_members = world.incarnations.iter().filter(|member| !member.is_adopted());
        let new = names(new_members.map(|member| &member.name));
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
    let volumes = &world.orphaned_volumes;
    let is_sole_volume =
        volumes.len() == 1 && world.incarnations.iter().all(|member| volumes.contains(&member.name));

    let steps = volumes
        .iter()
        .map(|name| Step::Adopt {
            name: name.clone(),
            alone: is_sole_volume,
            transport: tls_migration::returning(world, name),
        })
        .collect();
    let reason = format!("adopting {} volumes of the previous cluster", volumes.len());
    Decision::act(bootstrap(), steps, reason)
}

/// Returns the cluster ID if a quorum of the members is ready and all reports agree on the ID.
fn common_cluster_id(adopted_members: &[&Incarnation]) -> Option<ClusterId> {
    let reports: Vec<_> = adopted_members.iter().filter_map(|member| member.report.as_ref()).collect();
    let serving = reports.iter().filter(|report| report.ready).count();
    if serving < quorum(adopted_members.len()) {
        return None;
    }

    let cluster_id = reports.first()?.cluster_id;
    let all_agree = reports.iter().all(|report| report.cluster_id == cluster_id);
    all_agree.then_some(cluster_id)
}

fn bootstrap() -> Operation {
    Operation::on_cluster(OperationKind::Bootstrap)
}
