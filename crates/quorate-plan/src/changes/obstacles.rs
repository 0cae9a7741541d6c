//! What keeps a planned change from taking down a running voter, although the quorum would allow it.

use super::template;
use crate::{
    view::{ListedMember, View},
    world::{Contents, Incarnation},
};

/// Returns why a running voter must not be restarted or updated.
pub fn to_restart(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    let member = entry.incarnation.filter(|member| member.running())?;
    // The restart of an unhealthy member is a repair, so only what would make that restart fail holds it up.
    if !entry.healthy(view.world) && member.data.contents != Contents::Terminating {
        return unprepared(member);
    }
    // An update does not continue if it cannot finish, so that there is little to revert.
    let updates = |member: &Incarnation| template::next(view.world, member).is_some();
    let in_same_update = |other: &&Incarnation| updates(member) && updates(other);
    voters(view)
        .find_map(at_risk)
        .or_else(|| unprepared(member))
        .or_else(|| voters(view).filter(in_same_update).find_map(unprepared))
}

/// Returns why a healthy voter must not be removed before its successor exists.
pub fn to_removal(view: &View<'_>, member: &Incarnation) -> Option<String> {
    if let Some(cause) = &member.unprepared.replacement {
        return Some(format!("its successor could not start: {cause}"));
    }
    voters(view).filter(|other| other.name != member.name && other.data.is_unreadable()).find_map(at_risk)
}

fn voters<'a>(view: &View<'a>) -> impl Iterator<Item = &'a Incarnation> {
    view.voters.iter().filter_map(|entry| entry.incarnation)
}

fn unprepared(member: &Incarnation) -> Option<String> {
    Some(format!("{} could not start again: {}", member.name, member.unprepared.restart.as_ref()?))
}

fn at_risk(member: &Incarnation) -> Option<String> {
    Some(format!("{} could not start again: {}", member.name, member.data.risk()?))
}
