//! Reserves new members for a scale-out or a move, and selects those that may join.

use std::time::Duration;

use super::{initial_members::names, outgoing};
use crate::{
    configuration::{self, Subject},
    name::MemberName,
    retries,
    step::Step,
    timing, tls_migration,
    view::View,
    world::{Blocker, Failure, Member, MemberConfig, PlatformKind, Process, World, elapsed},
};

/// How long provisioning a member may take before it is reported as a problem. Every new Pod is blocked at
/// first, while its volume is created and its image is pulled.
const PROVISIONING_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a step for each member that is needed but not reserved yet.
pub(crate) fn missing(view: &View<'_>) -> Vec<Step> {
    let at_once = if configuration::edit(view.world).is_undecided() {
        needed(view).min(1)
    } else {
        needed(view)
    };
    let count = at_once.saturating_sub(usable(view).len());

    names(view.world)
        .take(count)
        .map(|(serial, name)| Step::Reserve {
            name,
            serial,
            config: Box::new(member_config(view.world, None)),
            admission: None,
            predecessor: outgoing::awaiting_successor(view).map(|voter| voter.member.name.clone()),
        })
        .collect()
}

/// Returns the step that adds a reserved member to etcd.
pub(crate) fn add_learner(world: &World, member: &Member) -> Step {
    let peer_url = tls_migration::joining_url(world, member).to_owned();
    Step::AddLearner { name: member.name.clone(), peer_url }
}

/// Returns how many members should be reserved. A Pod and its volume can take minutes, so on Kubernetes all missing
/// members are provisioned at once. They still join one at a time.
fn needed(view: &View<'_>) -> usize {
    let successors = usize::from(outgoing::awaiting_successor(view).is_some());
    let missing = view.world.desired_size().saturating_sub(view.managed_voters().count()) + successors;
    let at_once = if view.world.platform == PlatformKind::Kubernetes {
        missing
    } else {
        missing.min(1)
    };

    let learners = view.learners.iter().filter(|entry| !entry.unmanaged).count();
    at_once.saturating_sub(learners)
}

/// Returns the reserved members that are still needed and usable, in the order in which they join.
pub(crate) fn usable<'a>(view: &View<'a>) -> Vec<&'a Member> {
    let mut members: Vec<_> = view
        .unlisted()
        .filter(|member| member.admission.is_none() && may_join(view, member))
        .collect();
    members.sort_by_key(|member| delay(view.world, member).is_some());

    // A voter that has lost its data is about to be removed, and a member that is already reserved takes its place.
    let intact = view
        .managed_voters()
        .filter(|entry| entry.data_loss_evidence().is_none())
        .count();
    let is_short = intact + view.learners.len() < view.world.desired_size();

    let mut count = needed(view);
    if count == 0 && is_short {
        count = 1;
    }

    members.truncate(count);
    members
}

/// Returns whether a reserved member is still usable.
fn may_join(view: &View<'_>, member: &Member) -> bool {
    let world = view.world;
    if failure(view, member).is_some() {
        return hold_reason(view, member).is_some();
    }

    let is_up_to_date = configuration::is_usable_reservation(world, member) && member.misplaced.is_none();
    // The member has no data yet, so there is no reason to wait for its machine.
    let is_wanted = !member.replace_requested && world.unreachable_reason(member).is_none();
    // If the platform does not supervise members, the learner timeout counts from the reservation. A member
    // that waited long for etcd to accept it would time out as soon as it is added.
    let is_fresh = member.supervised || elapsed(member.created, view.now) < world.policy.learner_timeout / 2;
    let is_compatible = match outgoing::awaiting_successor(view) {
        Some(_) => is_current_successor(view, member),
        // With an outdated transport, the member might be unable to connect to its peers.
        None => member.transport == tls_migration::joining(world),
    };

    is_up_to_date && is_wanted && is_fresh && is_compatible
}

/// Returns how a reserved member has failed, if Kubernetes has placed it where it cannot run. The next member may be
/// placed in the same way, for example because its Pod tolerates every taint.
pub(crate) fn failure(view: &View<'_>, member: &Member) -> Option<Failure> {
    let world = view.world;
    if member.admission.is_some() || delay(world, member).is_none() {
        return None;
    }

    let has_no_volume = member.blocker == Some(Blocker::Volume) && member.misplaced.is_some();
    if has_no_volume || world.lost_node(member).is_some() {
        return Some(Failure::Data);
    }
    if outgoing::is_on_drained_node(world, member) && is_overdue(view, member) {
        return Some(Failure::Placement);
    }

    None
}

/// Returns why a reserved member is kept although it has failed, and what ends that.
fn hold_reason(view: &View<'_>, member: &Member) -> Option<String> {
    retries::hold(view.world, member, failure(view, member)?, view.now)
}

/// Adds to the [`delay`] of a reserved member what ends it, if the member is kept although it has failed.
pub(crate) fn with_remedy(view: &View<'_>, member: &Member, delay: String) -> String {
    match hold_reason(view, member) {
        Some(hold) => format!("{delay}; {hold}"),
        None => delay,
    }
}

/// Returns whether a successor still fits the cluster, which rolling updates change while the successor waits.
fn is_current_successor(view: &View<'_>, successor: &Member) -> bool {
    if let Some(Blocker::RoomTakenBy(name)) = &successor.blocker
        && !is_outgoing_voter(view, name)
    {
        return false;
    }

    // A successor that waits keeps its predecessor from being removed, also while that member restarts.
    view.unhealthy_managed().next().is_some()
        || successor.template() == member_config(view.world, Some(successor)).template
}

fn is_outgoing_voter(view: &View<'_>, name: &MemberName) -> bool {
    view.voters
        .iter()
        .any(|entry| entry.is(name) && outgoing::Outgoing::from_voter(view, entry).is_some())
}

/// Returns why a reserved member is not provisioned yet. It is added to etcd only afterward, so that an
/// unschedulable Pod does not occupy the learner slot and peers do not look up a name that does not exist
/// yet.
pub(crate) fn delay(world: &World, member: &Member) -> Option<String> {
    if outgoing::is_on_drained_node(world, member) {
        return Some(format!("its node {} is being drained", member.node));
    }

    match &member.process {
        Process::Blocked { reason, .. } if member.supervised => Some(reason.clone()),
        _ => None,
    }
}

/// Returns whether a new member has had the usual time to be provisioned.
pub(crate) fn is_overdue(view: &View<'_>, member: &Member) -> bool {
    elapsed(member.created, view.now) >= PROVISIONING_TIMEOUT
}

/// Returns what a new member is built from, or what `reserved` would be built from now. Its timing is compatible with
/// all other members, at any stage of a rolling update.
pub(crate) fn member_config(world: &World, reserved: Option<&Member>) -> MemberConfig {
    let mut chosen = configuration::choose(world, Subject::Joining(reserved)).configuration;
    chosen.options = timing::joining(world.others(reserved).map(|member| &member.options), &chosen.options);

    configuration::build(world, chosen, tls_migration::joining(world), world.desired.server_only)
}
