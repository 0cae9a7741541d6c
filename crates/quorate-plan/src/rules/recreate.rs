//! Recreates stopped members from the current spec, which takes no running member down.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    changes::{
        recreate::{fails, loses_data, stays_down, step, touched},
        roll, start,
        template::{self, changes, difference},
        upgrade,
    },
    decision::{Decision, Operation},
    view::View,
    world::{Incarnation, MemberTemplate, Process, World, elapsed},
};

/// How long a process must run before it no longer counts as crash looping.
const STEADY: Duration = Duration::from_secs(10);

/// Recreates a stopped member from the current spec, if the other voters form a quorum without it or if it is
/// failing with its current template anyway.
pub fn stopped(view: &View<'_>) -> Option<Decision> {
    let (seat, member, recipe) = view.listed_members().find_map(|seat| {
        let member = seat
            .incarnation
            .filter(|member| stays_down(member, view.now) && view.world.silence(member).is_none())?;
        let fit = member.admission.is_some()
            && member.data_loss_evidence().is_none()
            && roll::may_update_next(view, seat);
        let free = seat.listed.learner || fails(member) && !loses_data(member) || view.may_lose(seat).is_ok();
        let recipe = template::next(view.world, member).filter(|_| fit && free)?;
        let held = upgrade::needs_preparation(view.world, member, recipe.version);
        let recipe = if held { within_minor(recipe, member)? } else { recipe };
        Some((seat, member, recipe))
    })?;
    let why = start::cause(member).unwrap_or_else(|| "it has not started yet".into());
    let reason = format!("{}: {why}", roll::recreate_reason(view, member));
    Some(Decision::act(roll::operation(view, seat), vec![step(member, recipe)], reason))
}

/// Recreates one failing member while there is no quorum, in case its old template is the cause. No other
/// member is recreated until that member runs, and the minor version is never changed.
pub fn without_quorum(world: &World, now: Timestamp) -> Option<Decision> {
    let out = |member: &&Incarnation| {
        let down = match member.process {
            // Without quorum no member reports its status, so only its uptime shows that it has stopped
            // crashing.
            Process::Running { since } => elapsed(since, now) < STEADY,
            Process::NotStarted => false,
            Process::Exited { .. } | Process::Blocked { .. } => true,
        };
        down && world.silence(member).is_none()
            && member.admission.is_some()
            && member.data_loss_evidence().is_none()
            && !loses_data(member)
    };
    let first = world.incarnations.iter().filter(out).find(|member| touched(world, member));
    let member = first.or_else(|| world.incarnations.iter().filter(out).find(|member| fails(member)))?;
    let recipe = template::next(world, member)?;
    let stays = recipe.version.minor() == member.version.minor();
    let recipe = if stays { recipe } else { within_minor(recipe, member)? };
    if !fails(member) || !stays_down(member, now) {
        return None;
    }
    let reason = format!(
        "recreating {} to apply the spec ({}): {}",
        member.name,
        difference(world, member).unwrap_or_default(),
        start::cause(member).unwrap_or_default()
    );
    let kind = template::kind(world, Some(member));
    let operation = Operation { kind, member: Some(member.name.clone()), since: None };
    Some(Decision::act(operation, vec![step(member, recipe)], reason))
}

/// Returns `recipe` with the member's current version, to fix a failing member whose minor version must not
/// change yet. Returns `None` if the member is not failing or nothing else would change.
fn within_minor(recipe: MemberTemplate, member: &Incarnation) -> Option<MemberTemplate> {
    let recipe = MemberTemplate { version: member.version, ..recipe };
    (fails(member) && changes(&recipe, member)).then_some(recipe)
}
