//! The planner's quorum check, for code that stops voters or deletes their data without a step.

use jiff::Timestamp;

use crate::{
    name::MemberName,
    view::{ListedMember, View},
    world::{Membership, World},
};

/// Checks that the cluster keeps its quorum without `members`. `world` must be a current observation.
///
/// # Errors
/// Returns why the members have to stay. Unknown health is such a reason.
pub fn may_take_down(world: &World, members: &[MemberName], now: Timestamp) -> Result<(), String> {
    let view = match &world.membership {
        _ if members.is_empty() => return Ok(()),
        Membership::Known(list) => View::new(world, list, now),
        Membership::Unknown { why, .. } => return Err(format!("no quorum confirms the member list: {why}")),
    };
    let leaves = |entry: &ListedMember<'_>| members.iter().any(|name| name.0 == entry.label());
    if !view.voters.iter().any(leaves) {
        return Ok(());
    }
    view.may_lose_all(leaves)?;
    // A drained voter is about to be taken down by the reconciler.
    let doubt = |entry: &ListedMember<'_>| {
        let member = entry.incarnation?;
        let cause = member
            .data
            .risk()
            .or_else(|| member.draining.map(|_| "it is being drained".into()))?;
        (!leaves(entry)).then(|| format!("; {} may go down too: {cause}", member.name))
    };
    view.may_lose_all(|entry| leaves(entry) || doubt(entry).is_some())
        .map_err(|refusal| refusal + &view.voters.iter().filter_map(doubt).collect::<String>())
}
