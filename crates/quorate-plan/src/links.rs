//! The connections between followers. A follower serves as soon as it reaches the leader, so its health says nothing about
//! what happens when that leader goes down.
//!
//! Two followers need a connection in only one direction. They have none if both got a new address while a DNS cache
//! still returns the old ones, or if the network separates them. Until they connect:
//!
//! * the leader is not taken down, and leadership goes only to a voter that reaches all others;
//! * a new Pod does not become ready, so the PodDisruptionBudget permits no further eviction.
//!
//! A member that is in service is never taken out, and only peers that are serving count.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    decision::{Decision, WaitingOn},
    name::MemberName,
    view::{ListedMember, View, view_of},
    world::{Incarnation, Process, World, waited},
};

/// How long a member's previous address may be cached: twice the 30 s of AKS and kube-dns, because caches are layered.
const CACHE_LIMIT: Duration = Duration::from_secs(60);

/// Returns the members whose [`Incarnation::active_peers`] the next decision needs.
pub fn due(world: &World, now: Timestamp) -> Vec<MemberName> {
    let Some(view) = view_of(world, now) else { return Vec::new() };
    let matters = |entry: &ListedMember<'_>| {
        (entry.is_drained() && is_leader(&view, entry))
            || (entry.serving(world) && is_returning(&view, entry))
    };
    if !view.voters.iter().any(matters) {
        return Vec::new();
    }
    followers(&view).filter_map(|entry| Some(entry.incarnation?.name.clone())).collect()
}

/// Returns the voters that do not enter service yet.
pub fn withheld(world: &World, now: Timestamp) -> Vec<MemberName> {
    let Some(view) = view_of(world, now) else { return Vec::new() };
    let waits = |entry: &&ListedMember<'_>| {
        is_returning(&view, entry) && (!entry.serving(world) || missing(&view, entry).is_some())
    };
    view.voters.iter().filter(waits).filter_map(|entry| Some(entry.incarnation?.name.clone())).collect()
}

/// Returns why a voter that is serving does not enter service yet.
pub(crate) fn hold(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    if entry.serving(view.world) && is_returning(view, entry) { missing(view, entry) } else { None }
}

/// Waits while a voter does not enter service. No watch reports a new connection.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    let cause = view.voters.iter().find_map(|entry| hold(view, entry))?;
    Some(Decision::wait(WaitingOn::Member, None, format!("waiting because {cause}")))
}

/// Returns why no follower could lead all the others.
pub(crate) fn obstacle_to_transfer(view: &View<'_>) -> Option<String> {
    let causes: Option<Vec<_>> = followers(view).map(|entry| missing(view, entry)).collect();
    causes?.into_iter().next()
}

/// Names the followers to which a voter has no connection, if there are any.
pub(crate) fn missing(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    let is_cut_off =
        |other: &&ListedMember<'_>| other.listed.id != entry.listed.id && !are_linked(entry, other);
    let names: Vec<_> = followers(view).filter(is_cut_off).map(ListedMember::label).collect();
    (!names.is_empty() && !is_leader(view, entry)).then(|| {
        format!(
            "{} has no connection to {}; a DNS cache that has their previous addresses expires on its own, and \
             otherwise the network must allow their peer ports",
            entry.label(),
            names.join(", ")
        )
    })
}

fn are_linked(one: &ListedMember<'_>, other: &ListedMember<'_>) -> bool {
    let reaches = |from: &ListedMember<'_>, to: &ListedMember<'_>| {
        Some(from.incarnation?.active_peers.as_ref()?.contains(&to.listed.id))
    };
    matches!((reaches(one, other), reaches(other, one)), (Some(true), _) | (_, Some(true)) | (None, None))
}

fn is_leader(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    view.leader() == Some(entry.listed.id)
}

fn followers<'v, 'a>(view: &'v View<'a>) -> impl Iterator<Item = &'v ListedMember<'a>> {
    view.voters.iter().filter(|entry| entry.serving(view.world) && !is_leader(view, entry))
}

/// Returns whether a voter is about to enter service while both its address and that of another voter may be new.
fn is_returning(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    let is_new = |member: &Incarnation| match member.process {
        Process::Running { since } => waited(since, view.now) < CACHE_LIMIT,
        Process::NotStarted | Process::Exited { .. } | Process::Blocked { .. } => true,
    };
    let mut others = view.voters.iter().filter(|other| other.listed.id != entry.listed.id);
    entry
        .incarnation
        .is_some_and(|member| member.awaits_service && member.draining.is_none() && is_new(member))
        && others.any(|other| other.incarnation.is_some_and(is_new))
}
