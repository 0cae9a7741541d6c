//! Counts the voters of a cluster whose member list is not confirmed.

use crate::{
    presence::Presence,
    world::{Member, MemberListEntry, World},
};

/// What is known about the voters without a confirmed member list.
pub(crate) struct Voters<'a> {
    /// The number of voters in the unconfirmed member list or, without a list, on the platform.
    pub count: usize,
    /// Whether a member has returned its member list.
    pub has_member_list: bool,
    /// The voters that lost their data, each with the evidence.
    pub lost: Vec<(&'a Member, String)>,
    /// The number of voters that are known to be running with intact data.
    pub running: usize,
    /// The voters of `intact` that may or may not be running.
    pub unobserved: Vec<&'a Member>,
    /// The voters without evidence of data loss.
    pub intact: Vec<&'a Member>,
}

pub(crate) fn voters<'a>(world: &'a World, unconfirmed_members: &[MemberListEntry]) -> Voters<'a> {
    let members: Vec<_> = world
        .members
        .iter()
        .filter(|member| is_voter(member, unconfirmed_members))
        .collect();
    let listed_count = unconfirmed_members.iter().filter(|listed| !listed.learner).count();

    let lost: Vec<_> = members
        .iter()
        .filter_map(|member| member.data_loss_evidence().map(|evidence| (*member, evidence)))
        .collect();
    let intact: Vec<_> = members
        .iter()
        .filter(|member| member.data_loss_evidence().is_none())
        .copied()
        .collect();

    let with_presence =
        |presence| intact.iter().copied().filter(move |member| world.presence(member) == presence);
    Voters {
        count: if listed_count > 0 { listed_count } else { members.len() },
        has_member_list: listed_count > 0,
        lost,
        running: with_presence(Presence::Running).count(),
        unobserved: with_presence(Presence::Unobserved).collect(),
        intact,
    }
}

/// Returns whether a member has just served a linearizable read, so that a failed read of the member list proves no outage.
pub(crate) fn has_ready_member(world: &World) -> bool {
    let mut reports = world.members.iter().filter_map(|member| member.report.as_ref());
    reports.any(|report| report.ready && Some(report.cluster_id) == world.record.cluster_id)
}

fn is_voter(member: &Member, unconfirmed_members: &[MemberListEntry]) -> bool {
    // A member with data counts even if its admission cannot be read.
    let is_only_reserved = member.admission.is_none() && member.data.is_absent();
    if is_only_reserved {
        return false;
    }

    let entry = unconfirmed_members
        .iter()
        .find(|listed| listed.name == member.name.0 || member.is_at(&listed.peer_urls));
    match entry {
        Some(listed) => !listed.learner,
        // A removed member that still exists is not a voter. Counting it could hide that the others are not a quorum.
        None => unconfirmed_members.is_empty(),
    }
}
