//! The planner's quorum check, for code that stops voters or deletes their data without a step.

use jiff::Timestamp;

use crate::{
    name::MemberName,
    view::{ListedMember, View},
    world::{Member, Membership, World},
};

/// Checks that the cluster keeps its quorum without `members`. `world` must be a current observation.
///
/// # Errors
/// Returns why the members have to stay. Unknown health is such a reason.
pub fn may_take_down(world: &World, members: &[MemberName], now: Timestamp) -> Result<(), String> {
    if members.is_empty() {
        return Ok(());
    }

    let view = match &world.membership {
        Membership::Known(list) => View::new(world, list, now),
        Membership::Unknown { reason, .. } => {
            return Err(format!("no quorum confirms the member list: {reason}"));
        }
    };

    let is_leaving = |entry: &ListedMember<'_>| members.iter().any(|name| name.0 == entry.label());
    if !view.voters.iter().any(is_leaving) {
        return Ok(());
    }
    view.may_lose_all(is_leaving)?;

    // The quorum must also hold without the voters that may go down for another reason.
    let is_at_risk = |entry: &ListedMember<'_>| entry.member.and_then(risk).is_some();
    let Err(mut refusal) = view.may_lose_all(|entry| is_leaving(entry) || is_at_risk(entry)) else {
        return Ok(());
    };

    let staying = view.voters.iter().filter(|entry| !is_leaving(entry));
    for member in staying.filter_map(|entry| entry.member) {
        if let Some(cause) = risk(member) {
            refusal += &format!("; {} may go down too: {cause}", member.name);
        }
    }
    Err(refusal)
}

/// Returns why a voter may go down soon.
fn risk(member: &Member) -> Option<String> {
    if let Some(risk) = member.data.risk() {
        return Some(risk);
    }

    // A drained voter is about to be taken down by the reconciler.
    if member.draining.is_some() {
        return Some("it is being drained".into());
    }

    None
}
