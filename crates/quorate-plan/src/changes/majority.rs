//! Decides whose data is wrong when the voters' hashes differ.
//!
//! A joining member copies the leader's data, correct or not. Its hash therefore counts against an older member only if
//! the hashes of all voters have matched since it joined.

use crate::{
    divergence::{self, Outcome},
    name::MemberName,
    quorum::quorum,
    view::{ListedMember, View},
    world::{ClusterState, Member, World},
};

/// Returns the voters against whose hash a quorum of independent copies agrees.
pub(crate) fn outvoted<'a>(view: &View<'a>) -> Vec<ListedMember<'a>> {
    view.voters.iter().filter(|voter| is_outvoted(view, voter)).copied().collect()
}

/// Returns whether a quorum of independent copies agrees on a hash other than that of `voter`.
pub(crate) fn is_outvoted(view: &View<'_>, voter: &ListedMember<'_>) -> bool {
    let hashes = hashes(view.world);
    let Some(own_hash) = find_hash(hashes, voter) else {
        return false;
    };

    hashes.iter().filter(|(_, hash)| *hash != own_hash).any(|(_, hash)| {
        let agreeing = view.voters.iter().filter(|entry| find_hash(hashes, entry) == Some(*hash));
        is_independent_quorum(view, agreeing, voter)
    })
}

/// Returns whether the voters have different data, and only an administrator can tell which is correct.
pub(crate) fn is_missing(view: &View<'_>) -> bool {
    let hashes = hashes(view.world);
    let compared = Vec::from_iter(view.voters.iter().filter_map(|voter| find_hash(hashes, voter)));

    // The member that differed may have been removed since.
    let still_differs = compared.iter().min() != compared.iter().max();
    still_differs && outvoted(view).is_empty()
}

/// Describes the mismatch, and names the members that are no second opinion.
pub(crate) fn describe(view: &View<'_>) -> String {
    let hashes = hashes(view.world);
    let mut description = divergence::describe(hashes);
    if !is_missing(view) {
        return description;
    }

    let mut copies = Vec::new();
    for voter in &view.voters {
        let (Some(member), Some(hash)) = (voter.member, find_hash(hashes, voter)) else {
            continue;
        };
        let mut opponents = view
            .voters
            .iter()
            .filter(|other| find_hash(hashes, other).is_some_and(|other| other != hash));
        if opponents.any(|other| !is_independent_copy(view.world, member, other)) {
            copies.push(member.name.0.as_str());
        }
    }

    if !copies.is_empty() {
        description += &format!("; copied from the leader, and so no second opinion: {}", copies.join(", "));
    }
    description
}

/// Returns whether the `agreeing` voters form a quorum of independent copies against `divergent`.
pub(crate) fn is_independent_quorum<'s>(
    view: &View<'_>,
    agreeing: impl Iterator<Item = &'s ListedMember<'s>>,
    divergent: &ListedMember<'_>,
) -> bool {
    let witnesses = agreeing
        .filter_map(|entry| entry.member)
        .filter(|member| is_independent_copy(view.world, member, divergent));
    witnesses.count() >= quorum(view.voters.len())
}

/// Returns each member's hash, or none unless they differ.
fn hashes(world: &World) -> &[(MemberName, u32)] {
    match world.divergence.as_ref().map(|last| &last.outcome) {
        Some(Outcome::Differ(hashes)) => hashes,
        _ => &[],
    }
}

fn find_hash(hashes: &[(MemberName, u32)], entry: &ListedMember<'_>) -> Option<u32> {
    hashes.iter().find(|(name, _)| entry.is(name)).map(|(_, hash)| *hash)
}

fn is_independent_copy(world: &World, member: &Member, divergent: &ListedMember<'_>) -> bool {
    let was_verified = world.findings.agreed.is_some_and(|agreed| member.created <= agreed);
    let is_not_newer = divergent.member.is_some_and(|divergent| member.created <= divergent.created);
    is_initial_member(member) || was_verified || is_not_newer
}

fn is_initial_member(member: &Member) -> bool {
    member
        .admission
        .as_ref()
        .is_some_and(|admission| admission.state == ClusterState::New)
}
