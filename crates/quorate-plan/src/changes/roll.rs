//! The progress of a rolling update, and whether it can continue.

use super::{
    recreate::{fails, touched},
    template::{self, difference},
};
use crate::{
    configuration,
    decision::Operation,
    view::{ListedMember, View},
    world::Incarnation,
};

/// Describes the progress of the rolling update, such as `1 of 3 members updated`.
pub fn progress(view: &View<'_>) -> String {
    let members: Vec<_> = view.listed_members().filter_map(|entry| entry.incarnation).collect();
    let changed = members
        .iter()
        .filter(|member| difference(view.world, member).is_none() && member.in_place.due.is_none())
        .count();
    format!("{changed} of {} members updated", members.len())
}

/// Returns the decision reason for recreating a member.
pub fn recreate_reason(view: &View<'_>, member: &Incarnation) -> String {
    let difference = difference(view.world, member).unwrap_or_default();
    if template::is_returning(view.world, member) {
        return format!("returning {} to the known-good configuration ({difference})", member.name);
    }

    format!("recreating {} to apply the spec ({difference}; {})", member.name, progress(view))
}

/// Returns the operation that the status shows for the update of a member.
pub fn operation(view: &View<'_>, entry: &ListedMember<'_>) -> Operation {
    Operation::on_draining(template::kind(view.world, entry.incarnation), entry.incarnation)
}

/// Returns whether the member's template is unproven, that is, no healthy voter runs with the same template.
pub fn is_unproven(view: &View<'_>, member: &Incarnation) -> bool {
    let template = |member: &Incarnation| (member.template(), member.drift.clone().map(|drift| drift.cause));
    let same = |other: &Incarnation| template(other) == template(member);
    !view.healthy().any(|entry| entry.incarnation.is_some_and(same))
}

/// Returns whether `entry` may be updated next, because no other updated member is still unhealthy.
pub fn may_update_next(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    let mut learners = view.learners.iter().filter(|other| other.listed.id != entry.listed.id);
    let is_testing = |member| configuration::is_testing_candidate(view.world, member);
    if configuration::is_unproven(view.world)
        && learners.any(|other| other.incarnation.is_some_and(is_testing))
    {
        return false;
    }

    let out = |other: &&ListedMember<'_>| {
        let touched = other.incarnation.is_some_and(|member| touched(view.world, member));
        !other.healthy(view.world) && other.data_loss_evidence().is_none() && touched
    };
    // A voter that was only drained, for some other reason, sorts after voters that are up to date or
    // failing.
    let order = |other: &&ListedMember<'_>| {
        let member = other.incarnation;
        (member.is_some_and(|member| difference(view.world, member).is_some()), !member.is_some_and(fails))
    };
    view.voters
        .iter()
        .filter(out)
        .min_by_key(order)
        .is_none_or(|other| other.listed.id == entry.listed.id)
}

/// Returns a reason to wait if a healthy voter is lagging. A restarted member must catch up before the next
/// member is taken down.
pub fn lagging(view: &View<'_>) -> Option<String> {
    let reports = || {
        view.healthy()
            .filter_map(|entry| Some((entry, entry.incarnation?.report.as_ref()?)))
    };
    let newest = reports().map(|(_, report)| report.raft_index).max()?;
    let (entry, behind) = reports()
        .map(|(entry, report)| (entry, newest.saturating_sub(report.applied_index)))
        .max_by_key(|(_, behind)| *behind)?;
    (behind > view.world.policy.catch_up)
        .then(|| format!("waiting for {} to catch up: {behind} of {newest} entries behind", entry.label()))
}
