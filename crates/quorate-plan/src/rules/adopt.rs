//! Adopts the volumes that a deleted cluster of the same name left behind, if the spec allows it.
//!
//! Silently bootstrapping an empty cluster next to them would look like total data loss, so no member is
//! created unless `spec.bootstrap.adopt` is true or the volumes are deleted.
//!
//! The volumes take precedence over `spec.bootstrap.from`. If they are too few, or older than the backups, an
//! administrator has to choose, because either side may have writes that the other lacks. Clients are admitted only
//! after the cluster is recorded as formed, so they never see the older data.

use jiff::Timestamp;

use crate::{
    changes::{recreate, start},
    decision::{Decision, Operation, OperationKind, WaitingOn},
    name::{ClusterId, MemberName},
    quorum::quorum,
    step::Step,
    tls_migration,
    world::{BackupReach, Member, Process, World, elapsed},
};

/// Handles leftover volumes and the members that adopted them. Returns `None` if there are neither.
pub(crate) fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    let adopted_members = adopted_members(world);
    let has_orphans = !world.orphaned_volumes.is_empty();
    if !has_orphans && adopted_members.is_empty() {
        return wait_for_deletion(world);
    }

    // A corrected spec may be what the members need for a quorum.
    let cluster_id = common_cluster_id(&adopted_members);
    let lacks_quorum = !has_orphans && cluster_id.is_none();
    if lacks_quorum && let Some(decision) = recreate::before_formed(world, now) {
        return Some(decision);
    }

    if let Some(reason) = refusal(world, now) {
        return Some(Decision::wait(WaitingOn::Administrator, bootstrap(), reason));
    }
    if let BackupReach::Unknown(cause) = &world.desired.former.backups {
        let reason = format!(
            "checking whether the backups are newer than the PVCs: {cause}; to adopt the PVCs without that check, \
             remove spec.bootstrap.from"
        );
        return Some(Decision::wait(WaitingOn::Restore, bootstrap(), reason));
    }

    if has_orphans {
        return Some(adopt(world));
    }
    let Some(cluster_id) = cluster_id else {
        return Some(wait_for_quorum(&adopted_members));
    };

    let steps = vec![Step::RecordFormed { cluster_id }];
    let reason = format!("cluster {cluster_id} is running again on the adopted volumes");
    Some(Decision::act(bootstrap(), steps, reason))
}

fn adopted_members(world: &World) -> Vec<&Member> {
    world.members.iter().filter(|member| member.is_adopted()).collect()
}

fn is_ready(member: &Member) -> bool {
    member.report.as_ref().is_some_and(|report| report.ready)
}

fn wait_for_deletion(world: &World) -> Option<Decision> {
    let volumes = &world.desired.former.vanishing_volumes;
    if volumes.is_empty() || !world.members.is_empty() {
        return None;
    }

    let reason = format!(
        "waiting until the PVCs of the previous cluster with this name are deleted ({}); if the node of such a PVC \
         is lost, force-delete the Pod with the same name",
        names(volumes.iter())
    );
    Some(Decision::wait(WaitingOn::Member, bootstrap(), reason))
}

fn wait_for_quorum(adopted_members: &[&Member]) -> Decision {
    let ready = adopted_members.iter().filter(|member| is_ready(member)).count();
    let obstacle = start::obstacles(adopted_members.iter().copied()).into_iter().next();
    let detail = obstacle.map(|reason| format!("; {reason}")).unwrap_or_default();

    let reason = format!(
        "waiting for quorum on the adopted volumes: {ready} of {} members are ready{detail}",
        adopted_members.len()
    );
    Decision::wait(WaitingOn::Quorum, bootstrap(), reason)
}

/// Explains why the leftover volumes keep the cluster from forming, and how to proceed. Returns `None` if they do not.
pub(crate) fn refusal(world: &World, now: Timestamp) -> Option<String> {
    if world.record.cluster_id.is_some() {
        return None;
    }

    let has_orphans = !world.orphaned_volumes.is_empty();
    let may_adopt = world.desired.adopt && world.members.iter().all(Member::is_adopted);
    if has_orphans && !may_adopt {
        return Some(describe_unadopted(world));
    }

    if let Some(revision) = outdated_revision(world)
        && let BackupReach::Revision(backed_up) = world.desired.former.backups
    {
        return Some(format!(
            "the PVCs of the previous cluster are at revision {revision}, but its backups reach revision {backed_up}; \
             to restore the backups, run {}; to start from the PVCs, remove spec.bootstrap.from",
            delete_command(world)
        ));
    }

    if !has_orphans && has_too_few_volumes(world, now) {
        return Some(describe_too_few(world));
    }
    None
}

/// Returns the revision of the previous cluster's volumes if its backups reach further. A restore raises the revision
/// above all that its store has, so the comparison also holds if the cluster has since been restored elsewhere.
pub fn outdated_revision(world: &World) -> Option<i64> {
    let former = &world.desired.former;
    let BackupReach::Revision(backed_up) = former.backups else {
        return None;
    };

    let revision = former.outdated_at.or_else(|| served_revision(world))?;
    (revision < backed_up).then_some(revision)
}

/// Returns the revision of the adopted volumes, once they serve and have thus applied all committed writes.
fn served_revision(world: &World) -> Option<i64> {
    let members = adopted_members(world);
    common_cluster_id(&members)?;

    let reports = members.iter().filter_map(|member| member.report.as_ref());
    reports.map(|report| report.revision).max()
}

/// Returns whether the adopted volumes are less than a quorum of `spec.size`, and have had the time to elect a leader.
/// The previous cluster may have been smaller.
fn has_too_few_volumes(world: &World, now: Timestamp) -> bool {
    let members = adopted_members(world);
    if members.is_empty() || members.iter().any(|member| is_ready(member)) {
        return false;
    }

    let with_data: Vec<_> = members.iter().filter(|member| !member.data.is_absent()).collect();
    let restarts_alone = members.len() == 1 && with_data.len() == 1;
    if restarts_alone || with_data.len() >= quorum(world.desired_size()) {
        return false;
    }

    with_data.iter().all(|member| {
        matches!(member.process, Process::Running { since } if elapsed(since, now) >= world.policy.bootstrap_timeout)
    })
}

fn describe_too_few(world: &World) -> String {
    let mut with_data = adopted_members(world);
    with_data.retain(|member| !member.data.is_absent());

    let goal = if world.desired.restores {
        "restore the backups"
    } else {
        "start empty"
    };
    let start_over = format!("to {goal}, run {}", delete_command(world));
    if with_data.is_empty() {
        return format!("the PVCs of the previous cluster hold no data; {start_over}");
    }

    format!(
        "too few PVCs of the previous cluster hold data to form a quorum ({}); to start from one of them, delete the \
         other PVCs with their EtcdMembers, and then the last EtcdMember; \
         {start_over}",
        names(with_data.iter().map(|member| &member.name))
    )
}

/// The PVCs come first, because a PVC that has lost its EtcdMember is adopted again.
fn delete_command(world: &World) -> String {
    format!("`kubectl delete pvc,etcdmembers -l quorate.dev/cluster={}` in this namespace", world.cluster)
}

fn describe_unadopted(world: &World) -> String {
    let left = names(world.orphaned_volumes.iter());
    if world.desired.adopt {
        let new_members = world.members.iter().filter(|member| !member.is_adopted());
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
        volumes.len() == 1 && world.members.iter().all(|member| volumes.contains(&member.name));

    let steps = volumes
        .iter()
        .map(|name| Step::Adopt {
            name: name.clone(),
            is_sole_volume,
            transport: tls_migration::returning(world, name),
        })
        .collect();
    let reason = format!("adopting {} volumes of the previous cluster", volumes.len());
    Decision::act(bootstrap(), steps, reason)
}

/// Returns the cluster ID if a quorum of the members is ready and all reports agree on the ID.
fn common_cluster_id(adopted_members: &[&Member]) -> Option<ClusterId> {
    let reports: Vec<_> = adopted_members.iter().filter_map(|member| member.report.as_ref()).collect();
    let serving = reports.iter().filter(|report| report.ready).count();
    let voters = adopted_members.iter().filter(|member| may_vote(member)).count();
    if serving < quorum(voters) {
        return None;
    }

    let cluster_id = reports.first()?.cluster_id;
    let all_agree = reports.iter().all(|report| report.cluster_id == cluster_id);
    all_agree.then_some(cluster_id)
}

/// A cluster that was deleted while it grew has also left the volumes of members that never became voters.
fn may_vote(member: &Member) -> bool {
    let is_learner = member.report.as_ref().is_some_and(|report| report.learner);
    !is_learner && !member.data.is_absent()
}

fn bootstrap() -> Operation {
    Operation::on_cluster(OperationKind::Bootstrap)
}
