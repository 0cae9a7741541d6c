//! Scales the cluster to the desired size, one member at a time.

use std::time::Duration;

use crate::{
    changes::{
        departure::{self, Purpose},
        initial_members::names,
        surplus::surplus,
        timing, tls_migration,
    },
    decision::{Decision, Operation, OperationKind},
    hosts,
    name::MemberName,
    quorum::ClusterSize,
    reason::Reason,
    step::Step,
    view::{ListedMember, View},
    world::{Incarnation, MemberTemplate, PlatformKind, Process, World, elapsed},
};

/// How long provisioning a member may take before it is reported as a problem. Every new Pod is blocked at
/// first, while its volume is created and its image is pulled.
const PROVISIONING_TIMEOUT: Duration = Duration::from_secs(60);

/// Removes one surplus voter. All surplus voters are drained together, so that clients move only once and
/// have left the second voter by the time the first is removed.
pub fn shrink(view: &View<'_>) -> Option<Decision> {
    let surplus = surplus(view);
    let victim = surplus.first()?;
    let desired = view.world.desired_size();
    let count = view.managed_voters().count();
    let reason = format!("removing {} to scale in from {count} to {desired} voters", victim.label());
    let mut decision = departure::decide_after_comparison(view, victim, Purpose::ScaleIn, &reason);
    if let Decision::Act { steps, .. } = &mut decision
        && matches!(steps.as_slice(), [Step::Drain { .. }])
    {
        let others = surplus.iter().skip(1).filter_map(|entry| entry.incarnation);
        let draining = others.filter(|member| member.running() && member.draining.is_none());
        steps.extend(draining.map(|member| Step::Drain { name: member.name.clone() }));
    }
    Some(decision)
}

/// Scales in without waiting if a voter is unhealthy or closed to clients, and removes that voter first. Does
/// nothing while the members' data diverges, because that voter may hold the correct copy.
pub fn shrink_by_unhealthy(view: &View<'_>) -> Option<Decision> {
    let open = |entry: &ListedMember<'_>| entry.incarnation.is_none_or(|member| member.closed.is_none());
    let all_healthy = view.voters.iter().all(|entry| entry.healthy(view.world) && open(entry));
    if all_healthy || view.data_differs() { None } else { shrink(view) }
}

/// Adds a missing voter before any healthy voter is taken down. Otherwise, with two of three voters left, the
/// quorum check would block the second of two replacements forever, and the first would never be completed.
///
/// Below the minimum cluster size, this applies even while the members' data diverges, because no replacement
/// request can be carried out without a third voter.
pub fn scale_out(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() && !is_below_minimum(view) { None } else { grow(view) }
}

/// Returns whether a scale-out is waiting although the cluster already has the minimum size. The new member
/// may never get a node or host, so urgent work does not wait for it.
pub fn waits_for_more(view: &View<'_>) -> bool {
    !is_below_minimum(view) && matches!(scale_out(view), Some(Decision::Wait { .. }))
}

/// Describes a cluster that cannot get its next member, or else has too few voters to tolerate a failure.
pub fn shortage(view: &View<'_>) -> Option<(Reason, String)> {
    let (voters, desired) = (view.voters.len(), view.world.desired_size());
    if voters == 0 || view.managed_voters().count() >= desired {
        return None;
    }
    let count = format!("with {voters} of {desired} voters");
    let few =
        (voters < ClusterSize::MIN as usize).then(|| format!("{count}, the cluster tolerates no failure"));
    match (few, obstacle(view)) {
        (Some(few), Some(reason)) => Some((Reason::TooFewVoters, format!("{few}, and {reason}"))),
        (None, Some(reason)) => Some((Reason::TooFewVoters, format!("{count}, {reason}"))),
        (few, None) => Some((Reason::MissingVoters, few?)),
    }
}

/// Returns what keeps the next member from being added, if that is more than the usual delay.
fn obstacle(view: &View<'_>) -> Option<String> {
    match reserved_members(view).first() {
        _ if !view.learners.is_empty() => None,
        Some(member) if elapsed(member.created, view.now) < PROVISIONING_TIMEOUT => None,
        Some(member) => {
            Some(format!("{} cannot be provisioned: {}", member.name, provisioning_delay(member)?))
        }
        // Deleting a removed member frees its host.
        None if !view.world.assigns_hosts() || view.unlisted().next().is_some() => None,
        None => hosts::choose(&view.world.hosts).err(),
    }
}

fn is_below_minimum(view: &View<'_>) -> bool {
    view.managed_voters().count() < ClusterSize::MIN as usize
}

/// Adds one learner if voters are missing. New members are reserved first, which fixes their names and addresses.
fn grow(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let desired = world.desired_size();
    let count = view.managed_voters().count();
    if count >= desired {
        return None;
    }
    let reason = format!("scaling out from {count} to {desired} voters");
    if let Some(learner) = view.learners.iter().find(|entry| entry.unmanaged) {
        return Some(Decision::wait(
            None,
            format!("{reason}, but etcd already has a learner: {}", learner.unmanaged_message()),
        ));
    }
    let operation = |name: &MemberName, since| Operation {
        kind: OperationKind::ScaleOut,
        member: Some(name.clone()),
        since,
    };
    let reserved = reserved_members(view);
    let unreserved: Vec<_> = names(world).take(reservations(view) - reserved.len()).collect();
    if let Some(member) = reserved.first() {
        let (name, operation) = (member.name.clone(), operation(&member.name, Some(member.created)));
        let Some(cause) = provisioning_delay(member) else {
            let peer_url = tls_migration::joining_url(world, member).to_owned();
            return Some(Decision::act(operation, vec![Step::AddLearner { name, peer_url }], reason));
        };
        if unreserved.is_empty() {
            return Some(Decision::wait(
                operation,
                format!("{reason}; waiting for {name} to be provisioned: {cause}"),
            ));
        }
    }
    if let Some(cause) = hosts::choose(&world.hosts).err().filter(|_| world.assigns_hosts()) {
        return Some(Decision::wait(None, format!("{reason}, but {cause}")));
    }
    let operation = operation(&unreserved.first()?.1, None);
    let reserve = |(serial, name)| Step::Reserve {
        name,
        serial,
        recipe: Box::new(member_template(world)),
        admission: None,
    };
    Some(Decision::act(operation, unreserved.into_iter().map(reserve).collect(), reason))
}

/// Returns how many members should be reserved. A Pod and its volume can take minutes, so on Kubernetes all missing
/// members are provisioned at once. They still join one at a time.
fn reservations(view: &View<'_>) -> usize {
    let missing = view.world.desired_size().saturating_sub(view.managed_voters().count());
    let at_once = if view.world.platform == PlatformKind::Kubernetes { missing } else { missing.min(1) };
    at_once.saturating_sub(view.learners.iter().filter(|entry| !entry.unmanaged).count())
}

/// Returns the reserved members that are still needed and usable, in the order in which they join.
fn reserved_members<'a>(view: &View<'a>) -> Vec<&'a Incarnation> {
    let mut members: Vec<_> =
        view.unlisted().filter(|member| member.admission.is_none() && may_join(view, member)).collect();
    members.sort_by_key(|member| provisioning_delay(member).is_some());
    members.truncate(reservations(view));
    members
}

/// Returns whether a reserved member is still usable.
fn may_join(view: &View<'_>, member: &Incarnation) -> bool {
    // An outdated member is not reused, because the spec change may be the fix for its failure to get ready.
    let up_to_date = member.drift.is_none() && member.misplaced.is_none();
    // The member has no data yet, so there is no reason to wait for its machine.
    let desired = !member.replace_requested && view.world.silence(member).is_none();
    // If the platform does not supervise members, the learner timeout counts from the reservation. A member
    // that waited long for etcd to accept it would time out as soon as it is added.
    let fresh = member.supervised || elapsed(member.created, view.now) < view.world.policy.learner / 2;
    // With an outdated transport, the member might be unable to connect to its peers.
    let reachable = member.transport == tls_migration::joining(view.world);
    up_to_date && desired && fresh && reachable
}

/// Returns why a reserved member is not provisioned yet. It is added to etcd only afterward, so that an
/// unschedulable Pod does not occupy the learner slot and peers do not look up a name that does not exist
/// yet.
fn provisioning_delay(member: &Incarnation) -> Option<&str> {
    match &member.process {
        Process::Blocked { why: reason, .. } if member.supervised => Some(reason),
        _ => None,
    }
}

/// Returns the template for a new member.
///
/// The member gets the version that the cluster runs, because versions change only through a rolling upgrade.
/// If the desired options are for another version or would keep etcd from starting, it copies the options of
/// an existing member. Its timing is compatible with all other members, at any stage of a rolling update.
fn member_template(world: &World) -> MemberTemplate {
    let oldest = world.incarnations.iter().min_by_key(|member| (member.version, member.created));
    let version = oldest.map_or(world.desired.version, |member| member.version);
    let fit = version == world.desired.version && world.desired.unfit.is_empty();
    let (options, server_only) = match oldest.filter(|_| !fit) {
        Some(member) => (&member.options, member.server_only),
        None => (&world.desired.options, world.desired.server_only),
    };
    let others = world.incarnations.iter().map(|member| &member.options);
    MemberTemplate::new(version, timing::joining(others, options), tls_migration::joining(world), server_only)
}

/// Deletes members that are not in the confirmed member list, because they were removed or never added.
pub fn delete_removed(view: &View<'_>) -> Option<Decision> {
    let reserved = reserved_members(view);
    let gone: Vec<_> =
        view.unlisted().filter(|member| reserved.iter().all(|kept| kept.name != member.name)).collect();
    let first = gone.first()?;
    let reason = match first.admission {
        Some(_) => {
            format!("deleting {}: etcd confirmed that it is no longer a member", first.name)
        }
        None => {
            let reason = match (view.world.silence(first), &first.misplaced) {
                (Some(_), _) => &format!("{} does not respond", first.node),
                (None, Some(reason)) => reason,
                (None, None) => "it is no longer needed",
            };
            format!("deleting {}, which was never added to the cluster: {reason}", first.name)
        }
    };
    let steps = gone.iter().map(|member| Step::Discard { name: member.name.clone() }).collect();
    Some(Decision::act(Operation::on_draining(OperationKind::ScaleIn, Some(first)), steps, reason))
}
