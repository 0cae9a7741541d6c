//! What keeps a planned change from taking down a running voter, although the quorum would allow it.

use super::{reservation, roll, template};
use crate::{
    decision::Decision,
    lockout,
    step::Step,
    tls_migration,
    view::{ListedMember, View},
    world::{Change, Contents, Member, TrialError, World},
};

/// Returns why a running voter must not be restarted or updated.
pub(crate) fn to_restart(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    let member = entry.member.filter(|member| member.running())?;
    if !is_repair(view, entry, member)
        && let Some(risk) = voters(view).find_map(data_risk)
    {
        return Some(risk);
    }

    let next = tls_migration::next(view.world, member);
    if lockout::defers_update(view.world, &member.transport, &next) && is_planned_update(view, entry, member)
    {
        return Some("authentication is not enabled yet".into());
    }

    members_to_try(view, entry, member).find_map(|member| failed_restart(view.world, member))
}

/// Asks for the trials that the restart or update of a running voter still lacks.
pub(crate) fn missing_trials(view: &View<'_>, entry: &ListedMember<'_>) -> Option<Decision> {
    let world = view.world;
    let member = entry.member.filter(|member| member.running())?;

    let steps: Vec<_> = members_to_try(view, entry, member)
        .filter_map(|member| trial(world, member, restart(world, member)))
        .collect();
    if steps.is_empty() {
        return None;
    }

    Some(Decision::trials(roll::operation(view, entry), steps))
}

/// Returns the step that tries a change, unless there is a result.
pub(crate) fn trial(world: &World, member: &Member, change: Change) -> Option<Step> {
    if world.trials.result(&member.name, &change).is_some() {
        return None;
    }

    Some(Step::Try { name: member.name.clone(), change: Box::new(change) })
}

/// Describes the failed trial of a member's next start.
pub(crate) fn failed_restart(world: &World, member: &Member) -> Option<String> {
    Some(match restart_error(world, member)? {
        TrialError::Rejected(cause) | TrialError::NoRoom(cause) => would_fail(member, cause),
        TrialError::Unknown(cause) => {
            format!("the trial for {} was inconclusive and will be repeated: {cause}", member.name)
        }
        TrialError::Skipped => return None,
    })
}

/// Like [`to_restart`], but only if a trial has proven that the change would fail.
pub(crate) fn rejection(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    members_to_try(view, entry, entry.member?).find_map(|member| match restart_error(view.world, member)? {
        TrialError::Rejected(cause) | TrialError::NoRoom(cause) => Some(would_fail(member, cause)),
        TrialError::Unknown(_) | TrialError::Skipped => None,
    })
}

fn restart_error<'w>(world: &'w World, member: &Member) -> Option<&'w TrialError> {
    world.trials.result(&member.name, &restart(world, member))?.err()
}

/// Returns why a healthy voter must not be removed before its successor exists.
pub(crate) fn to_removal(view: &View<'_>, member: &Member) -> Option<String> {
    match view.world.trials.result(&member.name, &replacement(view.world)) {
        Some(Err(TrialError::Rejected(cause) | TrialError::NoRoom(cause))) => {
            return Some(format!("its successor could not start: {cause}"));
        }
        Some(Err(TrialError::Unknown(cause))) => {
            return Some(format!("the trial for its successor was inconclusive: {cause}"));
        }
        Some(Ok(()) | Err(TrialError::Skipped)) | None => {}
    }

    voters(view)
        .filter(|other| other.name != member.name && other.data.is_unreadable())
        .find_map(data_risk)
}

/// Returns what follows the removal of a voter.
pub(crate) fn replacement(world: &World) -> Change {
    Change::Replace(reservation::member_config(world, None))
}

/// Returns what follows the stop of a member.
pub(crate) fn restart(world: &World, member: &Member) -> Change {
    Change::Restart(template::next(world, member).unwrap_or_else(|| member.config()))
}

/// Returns the members whose trials must pass before `member` stops. An update does not continue if it cannot finish, so
/// that there is little to revert.
fn members_to_try<'a>(
    view: &'a View<'_>,
    entry: &ListedMember<'_>,
    member: &'a Member,
) -> impl Iterator<Item = &'a Member> {
    let world = view.world;
    let mut members = vec![member];

    if is_planned_update(view, entry, member) {
        members.extend(voters(view).filter(|other| other.name != member.name && awaits_update(world, other)));
    }

    members.into_iter()
}

fn is_planned_update(view: &View<'_>, entry: &ListedMember<'_>, member: &Member) -> bool {
    !is_repair(view, entry, member) && template::next(view.world, member).is_some()
}

fn awaits_update(world: &World, member: &Member) -> bool {
    member.running() && world.unreachable_reason(member).is_none() && template::next(world, member).is_some()
}

/// The restart of an unhealthy member is a repair, so only what would make that restart fail holds it up.
fn is_repair(view: &View<'_>, entry: &ListedMember<'_>, member: &Member) -> bool {
    !entry.is_healthy(view.world) && member.data.contents != Contents::Terminating
}

fn voters<'a>(view: &'a View<'_>) -> impl Iterator<Item = &'a Member> {
    view.voters.iter().filter_map(|entry| entry.member)
}

fn data_risk(member: &Member) -> Option<String> {
    Some(would_fail(member, &member.data.risk()?))
}

fn would_fail(member: &Member, cause: &str) -> String {
    format!("a restart of {} would fail: {cause}", member.name)
}
