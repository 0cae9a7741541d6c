//! Counts the voters of a cluster whose member list is not confirmed.

use crate::{
    presence::Presence,
    world::{Incarnation, Listed, World},
};

/// What is known about the voters without a confirmed member list.
pub struct Voters<'a> {
    /// The number of voters in the unconfirmed member list or, without a list, on the platform.
    pub count: usize,
    /// Whether a member has returned its member list.
    pub listed: bool,
    /// The voters that lost their data, each with the evidence.
    pub lost: Vec<(&'a Incarnation, String)>,
    /// The number of voters that are known to be running with intact data.
    pub running: usize,
    /// The voters of `intact` that may or may not be running.
    pub unobserved: Vec<&'a Incarnation>,
    /// The voters without evidence of data loss.
    pub intact: Vec<&'a Incarnation>,
}

pub fn voters<'a>(world: &'a World, unconfirmed_members: &[Listed]) -> Voters<'a> {
    // A removed member that still exists is not a voter. Counting it could hide that the others are not a
    // quorum.
    let voting = |member: &&Incarnation| {
        let unconfirmed = unconfirmed_members
            .iter()
            .find(|listed| listed.name == member.name.0 || member.is_at(&listed.peer_urls));
        // A member that is only reserved is not a voter either. A member with data counts even if its
        // admission cannot be read.
        (member.admission.is_some() || !member.data.is_absent())
            && unconfirmed.map_or(unconfirmed_members.is_empty(), |listed| !listed.learner)
    };
    let here: Vec<_> = world.incarnations.iter().filter(voting).collect();
    let unconfirmed = unconfirmed_members.iter().filter(|listed| !listed.learner).count();
    let lost: Vec<_> = here
        .iter()
        .filter_map(|member| member.data_loss_evidence().map(|evidence| (*member, evidence)))
        .collect();
    let intact: Vec<_> = here
        .iter()
        .filter(|member| member.data_loss_evidence().is_none())
        .copied()
        .collect();
    let those = |presence| intact.iter().copied().filter(move |member| world.presence(member) == presence);
    Voters {
        count: if unconfirmed > 0 { unconfirmed } else { here.len() },
        listed: unconfirmed > 0,
        lost,
        running: those(Presence::Running).count(),
        unobserved: those(Presence::Unobserved).collect(),
        intact,
    }
}
