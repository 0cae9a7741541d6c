//! Bootstraps a new cluster, with all initial members at once.
//!
//! Every member of an attempt starts with the same `--initial-cluster`, the state `new` and a token that is
//! unique to the attempt. Clients are admitted only after the cluster has formed and its ID is recorded, so a
//! failed attempt can be discarded without losing data.
//!
//! A cluster that is restored from a backup is formed by the single member that has the data. The other
//! members join afterward.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    changes::{
        initial_members::{initial_size, names, reserve, reserve_all, token},
        recreate, start,
    },
    decision::{Decision, Operation, OperationKind, WaitingOn},
    name::{ClusterId, MemberName},
    probe_errors::ProbeError,
    retries,
    step::Step,
    timing, tls_migration,
    transport::Side,
    world::{Admission, ClusterState, Failure, Member, Peer, Process, World, elapsed},
};

/// The retry interval while the members are unreachable, which an administrator has to fix.
const UNREACHABLE_INTERVAL: Duration = Duration::from_secs(10);

/// Waits if members exist although the record has allocated no name. A serial is always recorded before its
/// member is created, so the record must have been lost.
pub(crate) fn wait_for_record(world: &World, _: Timestamp) -> Option<Decision> {
    if world.record.serial != 0 {
        return None;
    }

    let member = world.members.first()?;
    Some(wait(
        WaitingOn::Administrator,
        format!(
            "the cluster record was lost: member {} exists, but the record lists no member; no changes are made \
         until you restore the record from a copy",
            member.name
        ),
    ))
}

/// Returns the next step of the bootstrap.
pub(crate) fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    Some(next(world, now))
}

fn next(world: &World, now: Timestamp) -> Decision {
    let Some(admission) = world.members.iter().find_map(|member| member.admission.as_ref()) else {
        return prepare(world);
    };
    if let Some(member) = world.members.iter().find(|member| has_joined(member)) {
        return record_lost(member, "joined");
    }

    // A cluster that is serving has formed, even if the spec has changed since.
    if let Some(cluster_id) = formed_cluster_id(world) {
        let steps = vec![Step::RecordFormed { cluster_id }];
        return act(steps, format!("the cluster formed with ID {cluster_id}"));
    }

    // Clients are admitted only after the cluster ID has been recorded.
    if let Some(member) = world.members.iter().find(|member| member.returned.is_some()) {
        return record_lost(member, "served clients of");
    }

    if let Some(decision) = reserve_missing(world, admission) {
        return decision;
    }

    if let Some(reason) = failure_reason(world, admission) {
        return discard_all(world, format!("the bootstrap failed: {reason}; starting over with new members"));
    }
    for member in &world.members {
        if let Some(evidence) = member.misplaced.clone().or_else(|| member.data_loss_evidence()) {
            let cause = format!("the bootstrap failed: {}: {evidence}", member.name);
            return start_over(world, member, Failure::Data, &cause, now);
        }
    }

    if let Some(decision) = admit_rest(world, admission) {
        return decision;
    }
    if let Some(decision) = recreate::before_formed(world, now) {
        return decision;
    }

    let members: Vec<_> = world.members.iter().collect();
    match start::decide(world, &members, now) {
        Some(Decision::Act { steps, reason, .. }) => act(steps, reason),
        Some(Decision::Wait { .. } | Decision::Settled) | None => wait_to_form(world, now),
    }
}

/// Reserves the initial members, and then admits all of them. Called while no member has been admitted.
fn prepare(world: &World) -> Decision {
    let desired = initial_size(world);
    let reserved = &world.members;
    if let Some(reason) = reserved.iter().find_map(|member| difference_from_spec(world, member)) {
        return discard_all(world, reason);
    }

    if reserved.is_empty()
        && let Some(domain) = &world.domain
    {
        let reason = if world.desired.restores {
            "creating the first member from restored data; the other members join afterward".to_owned()
        } else {
            format!("bootstrapping a cluster of {desired} members")
        };
        return act(reserve_all(world, domain), reason);
    }

    if reserved.len() < desired {
        let missing = names(world).take(desired - reserved.len());
        let steps = missing.map(|initial_member| reserve(world, initial_member, None)).collect();
        return act(steps, format!("creating {desired} members for a new cluster"));
    }
    if reserved.len() > desired {
        let steps = reserved
            .iter()
            .skip(desired)
            .map(|member| Step::Discard { name: member.name.clone() })
            .collect();
        return act(steps, format!("discarding surplus members: the desired size is {desired}"));
    }

    let admission = Admission {
        state: ClusterState::New,
        initial_cluster: reserved.iter().map(peer).collect(),
        token: token(world, world.members.first().map(|member| &member.name)),
        id: None,
    };
    let steps = reserved
        .iter()
        .map(|member| Step::Admit { name: member.name.clone(), admission: admission.clone() })
        .collect();
    act(steps, format!("bootstrapping a cluster of {desired} members"))
}

/// Creates the initial members that are missing because the operator crashed or a request failed partway.
/// Unlike members that were lost, their serials were never allocated. This applies only while no member has
/// run.
fn reserve_missing(world: &World, admission: &Admission) -> Option<Decision> {
    let absent = admission
        .initial_cluster
        .iter()
        .filter(|peer| find(world, &peer.name).is_none())
        .count();
    if absent == 0 || !world.members.iter().all(|member| is_pristine(world, member)) {
        return None;
    }

    let steps: Vec<_> = names(world)
        .take(admission.initial_cluster.len())
        .filter(|(_, name)| find(world, &name.0).is_none() && is_initial_member(admission, name))
        .map(|initial_member| reserve(world, initial_member, Some(admission)))
        .collect();
    if steps.len() != absent {
        return None;
    }

    Some(act(steps, "creating the remaining initial members".into()))
}

/// Returns whether a member has never run, and still matches the spec.
fn is_pristine(world: &World, member: &Member) -> bool {
    !member.data.started && member.data.is_absent() && difference_from_spec(world, member).is_none()
}

fn is_initial_member(admission: &Admission, name: &MemberName) -> bool {
    admission.initial_cluster.iter().any(|peer| peer.name == name.0)
}

/// Describes how a member's version or TLS mode differs from the spec. Before the cluster has formed, such a
/// change restarts the bootstrap instead of updating members.
fn difference_from_spec(world: &World, member: &Member) -> Option<String> {
    let version = world.desired.version;
    if member.version != version {
        return Some(format!(
            "{} was created for etcd {}, but the spec requires {version}",
            member.name, member.version
        ));
    }

    let initial = tls_migration::initial_transport(world)?;
    for side in Side::ALL {
        let current = member.transport.get(side).listen;
        let desired = initial.get(side).listen;
        if current != desired {
            return Some(format!(
                "{} was created with {side} TLS: {}, but the spec requires {}",
                member.name,
                current.label(),
                desired.label()
            ));
        }
    }

    None
}

/// Returns the member's entry in `--initial-cluster`.
fn peer(member: &Member) -> Peer {
    Peer { name: member.name.0.clone(), url: member.peer_url.clone() }
}

/// Returns why the attempt can no longer succeed.
fn failure_reason(world: &World, admission: &Admission) -> Option<String> {
    if let Some(missing) = admission.initial_cluster.iter().find(|peer| find(world, &peer.name).is_none()) {
        return Some(format!("{} no longer exists", missing.name));
    }

    world.members.iter().find_map(|member| difference_from_spec(world, member))
}

/// Gives up an attempt that `member` has made fail, unless the previous attempt has failed too.
fn start_over(world: &World, member: &Member, failure: Failure, cause: &str, now: Timestamp) -> Decision {
    match retries::hold(world, member, failure, now) {
        Some(hold) => wait(WaitingOn::Backoff, format!("{cause}; {hold}")),
        None => {
            discard_all(world, format!("{cause}; starting over with new members")).giving_up(member, failure)
        }
    }
}

fn find<'a>(world: &'a World, name: &str) -> Option<&'a Member> {
    world.members.iter().find(|member| member.name.0 == name)
}

/// Admits the remaining members of the attempt, and discards reserved members that are not part of it.
fn admit_rest(world: &World, admission: &Admission) -> Option<Decision> {
    let mut steps = Vec::new();
    for member in world.members.iter().filter(|member| member.admission.is_none()) {
        let name = member.name.clone();
        if is_initial_member(admission, &name) {
            steps.push(Step::Admit { name, admission: admission.clone() });
        } else {
            steps.push(Step::Discard { name });
        }
    }
    if steps.is_empty() {
        return None;
    }

    Some(act(steps, "configuring the remaining initial members".into()))
}

/// Waits for the record to be restored. Without it, a cluster with data is indistinguishable from a failed
/// attempt, so no member is discarded.
fn record_lost(member: &Member, action: &str) -> Decision {
    wait(
        WaitingOn::Administrator,
        format!(
            "the cluster record was lost: {} {action} a cluster that is not recorded; no changes are made until \
         you restore the record from a copy",
            member.name
        ),
    )
}

/// Returns whether the member joined an existing cluster. Initial members never have the state `existing`.
fn has_joined(member: &Member) -> bool {
    member
        .admission
        .as_ref()
        .is_some_and(|admission| admission.state == ClusterState::Existing)
}

/// Returns the cluster ID if every member is ready and all of them report the same ID.
fn formed_cluster_id(world: &World) -> Option<ClusterId> {
    let cluster_id = world.members.first()?.report.as_ref()?.cluster_id;

    for member in &world.members {
        let report = member.report.as_ref()?;
        // The data must be present too, because from here on an empty data directory always means data loss.
        if !report.ready || report.cluster_id != cluster_id || !member.data.is_present() {
            return None;
        }
    }

    Some(cluster_id)
}

fn wait_to_form(world: &World, now: Timestamp) -> Decision {
    if let Some(decision) = handle_timeout(world, now) {
        return decision;
    }

    let obstacle = start::obstacles(&world.members).into_iter().next();
    let desired = initial_size(world);
    if desired < world.members.len()
        && let Some(reason) = &obstacle
    {
        return discard_all(
            world,
            format!("the desired size dropped to {desired}, and {reason}; starting over with new members"),
        );
    }

    let ready = world
        .members
        .iter()
        .filter(|member| member.report.as_ref().is_some_and(|report| report.ready))
        .count();
    let detail = obstacle.map(|reason| format!("; {reason}")).unwrap_or_default();
    wait(
        WaitingOn::Quorum,
        format!("the cluster is forming: {ready} of {} members are ready{detail}", world.members.len()),
    )
}

/// Returns what to do about an attempt that has used up its time, or `None` if it has not.
fn handle_timeout(world: &World, now: Timestamp) -> Option<Decision> {
    // A restored member needs no election, and may take arbitrarily long to read its database.
    if world.desired.restores {
        return None;
    }
    if world.members.iter().any(|member| member.data.is_unreadable()) {
        return None;
    }

    // The timeout counts from the last start, so a member that its environment keeps from starting does not
    // fail the attempt.
    let elections = timing::elections(world.members.iter().map(|member| &member.options));
    let limit = world.policy.bootstrap_timeout.max(elections);
    if elapsed(all_running_since(world)?, now) < limit {
        return None;
    }

    if let Some(reason) = unreachable_reason(world) {
        return Some(Decision::Wait {
            on: WaitingOn::Evidence,
            operation: Some(operation()),
            reason,
            requeue_after: UNREACHABLE_INTERVAL,
        });
    }

    let first = world.members.first()?;
    let seconds = limit.as_secs();
    let cause = format!(
        "the cluster did not form within {seconds} s: NetworkPolicies, firewalls and any service mesh must \
         let the members reach each other's peer URLs, such as {}",
        first.peer_url
    );
    Some(start_over(world, first, Failure::Timeout, &cause, now))
}

/// Returns when the last member started, or `None` if any member is not running.
fn all_running_since(world: &World) -> Option<Timestamp> {
    let mut last_start = None;
    for member in &world.members {
        let Process::Running { since } = member.process else {
            return None;
        };
        last_start = last_start.max(Some(since));
    }

    last_start
}

/// Explains why it is unknown whether the cluster formed, or returns `None` if the attempt is known to have
/// failed. The members may be healthy behind a network that blocks the operator, and then every further
/// attempt would end the same way.
fn unreachable_reason(world: &World) -> Option<String> {
    if world.members.iter().any(|member| is_known_to_fail(world, member)) {
        return None;
    }

    let unresponsive = world.members.iter().filter(|member| member.report.is_none());
    let names: Vec<_> = unresponsive.map(|member| member.name.0.as_str()).collect();
    let reason = world.unresponsive.values().find_map(|silence| match silence {
        ProbeError::Unresponsive(reason) => Some(format!(" ({reason})")),
        ProbeError::NoLeader => None,
    });

    Some(format!(
        "cannot reach {}{}; the members are running, and are kept unless etcd reports a failure; check that \
         NetworkPolicies and any service mesh allow the operator to reach all member ports",
        names.join(", "),
        reason.unwrap_or_default()
    ))
}

fn is_known_to_fail(world: &World, member: &Member) -> bool {
    !member.supervised
        || member.report.as_ref().is_some_and(|report| !report.ready)
        || world.unresponsive.get(&member.name) == Some(&ProbeError::NoLeader)
}

fn discard_all(world: &World, reason: String) -> Decision {
    let steps = world
        .members
        .iter()
        .map(|member| Step::Discard { name: member.name.clone() })
        .collect();
    act(steps, reason)
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Bootstrap)
}

fn act(steps: Vec<Step>, reason: String) -> Decision {
    Decision::act(operation(), steps, reason)
}

fn wait(on: WaitingOn, reason: String) -> Decision {
    Decision::wait(on, operation(), reason)
}
