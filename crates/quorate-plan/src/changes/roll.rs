//! The progress of a rolling update, and whether it can continue.

use super::{
    recreate::{is_failing_to_start, is_reached_by_update},
    template::{self, difference},
};
use crate::{
    configuration,
    decision::Operation,
    view::{ListedMember, View},
    world::{Member, World},
};

/// Describes the progress of the rolling update, such as `1 of 3 members updated`.
pub(crate) fn progress(view: &View<'_>) -> String {
    let world = view.world;
    let members = || world.members.iter().filter(|member| member.admission.is_some());
    let updated = members().filter(|member| is_updated(world, member)).count();
    format!("{updated} of {} members updated", members().count())
}

/// Returns whether a member has the spec's settings.
pub(crate) fn is_updated(world: &World, member: &Member) -> bool {
    let lacks_rejected_edit =
        configuration::is_rejected(world) && !configuration::matches_spec(world, member);

    !lacks_rejected_edit && difference(world, member).is_none() && member.in_place.due.is_none()
}

/// Returns the decision reason for recreating a member.
pub(crate) fn recreate_reason(view: &View<'_>, member: &Member) -> String {
    let world = view.world;
    let difference = difference(world, member).unwrap_or_default();
    if template::is_falling_back(world, member) {
        return format!("{} ({difference})", recreate_action(world, member));
    }

    format!("{} ({difference}; {})", recreate_action(world, member), progress(view))
}

/// Says which configuration a member is recreated from.
pub(crate) fn recreate_action(world: &World, member: &Member) -> String {
    let name = &member.name;
    if !template::is_falling_back(world, member) {
        format!("recreating {name} to apply the spec")
    } else if configuration::needed_by(world).any(|needing| needing == name) {
        format!("giving {name} the rejected edit, because it does not serve without that edit")
    } else {
        format!("returning {name} to the known-good configuration")
    }
}

/// Returns the operation that the status shows for the update of a member.
pub(crate) fn operation(view: &View<'_>, entry: &ListedMember<'_>) -> Operation {
    Operation::on_draining(template::kind(view.world, entry.member), entry.member)
}

/// Returns whether the member's template is unproven, that is, no healthy voter runs with the same template.
pub(crate) fn is_unproven(view: &View<'_>, member: &Member) -> bool {
    let template = |member: &Member| (member.template(), member.drift.clone().map(|drift| drift.cause));
    !view
        .healthy()
        .filter_map(|entry| entry.member)
        .any(|other| template(other) == template(member))
}

/// Returns whether `entry` may be updated next, because no other updated member is still unhealthy.
pub(crate) fn may_update_next(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    let world = view.world;
    let mut other_learners = view
        .learners
        .iter()
        .filter(|other| other.listed.id != entry.listed.id)
        .filter_map(|other| other.member);
    if configuration::edit(world).is_undecided()
        && other_learners.any(|learner| configuration::is_testing_candidate(world, learner))
    {
        return false;
    }

    // A voter that was only drained, for some other reason, sorts after voters that are up to date or
    // failing.
    let unhealthy = view.voters.iter().filter(|other| is_down_for_update(world, other));
    let first = unhealthy.min_by_key(|other| {
        let is_outdated = other.member.is_some_and(|member| difference(world, member).is_some());
        let is_failing = other.member.is_some_and(is_failing_to_start);
        (is_outdated, !is_failing)
    });

    first.is_none_or(|first| first.listed.id == entry.listed.id)
}

fn is_down_for_update(world: &World, entry: &ListedMember<'_>) -> bool {
    let is_touched = entry.member.is_some_and(|member| is_reached_by_update(world, member));
    !entry.is_healthy(world) && entry.data_loss_evidence().is_none() && is_touched
}

/// Returns a reason to wait if a healthy voter is lagging. A restarted member must catch up before the next
/// member is taken down.
pub(crate) fn lagging(view: &View<'_>) -> Option<String> {
    let reports = || view.healthy().filter_map(|entry| Some((entry, entry.member?.report.as_ref()?)));
    let newest = reports().map(|(_, report)| report.raft_index).max()?;
    let (entry, behind) = reports()
        .map(|(entry, report)| (entry, newest.saturating_sub(report.applied_index)))
        .max_by_key(|(_, behind)| *behind)?;
    if behind <= view.world.policy.max_learner_lag {
        return None;
    }

    Some(format!("waiting for {} to catch up: {behind} of {newest} entries behind", entry.label()))
}
