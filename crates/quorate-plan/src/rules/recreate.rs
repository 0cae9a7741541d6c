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
    let (entry, member, template) = view.listed_members().find_map(|entry| {
        let member = entry
            .incarnation
            .filter(|member| stays_down(member, view.now) && view.world.silence(member).is_none())?;
        let fit = member.admission.is_some()
            && member.data_loss_evidence().is_none()
            && roll::may_update_next(view, entry);
        let free =
            entry.listed.learner || fails(member) && !loses_data(member) || view.may_lose(entry).is_ok();
        let template = template::next(view.world, member).filter(|_| fit && free)?;
        let blocked = upgrade::needs_preparation(view.world, member, template.version);
        let template = if blocked { within_minor(template, member)? } else { template };
        Some((entry, member, template))
    })?;
    let cause = start::cause(member).unwrap_or_else(|| "it has not started yet".into());
    let reason = format!("{}: {cause}", roll::recreate_reason(view, member));
    Some(Decision::act(roll::operation(view, entry), vec![step(member, template)], reason))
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
    let template = template::next(world, member)?;
    let stays = template.version.minor() == member.version.minor();
    let template = if stays { template } else { within_minor(template, member)? };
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
    Some(Decision::act(operation, vec![step(member, template)], reason))
}

/// Returns `template` with the member's current version, to fix a failing member whose minor version must not
/// change yet. Returns `None` if the member is not failing or nothing else would change.
fn within_minor(template: MemberTemplate, member: &Incarnation) -> Option<MemberTemplate> {
    let template = MemberTemplate { version: member.version, ..template };
    (fails(member) && changes(&template, member)).then_some(template)
}
