//! The connections between followers. A follower serves as soon as it reaches the leader, so its health says nothing about
//! what happens when that leader goes down.
//!
//! Two followers have no connection if both got a new address while a DNS cache still returns the old ones, or if the
//! network separates them. Until they connect:
//!
//! * the leader is not taken down, and leadership goes only to a voter that reaches all others;
//! * a new Pod does not become ready, so the PodDisruptionBudget permits no further eviction.
//!
//! A member that is in service is never taken out, and only peers that are serving count.
//!
//! Both waits end once no DNS cache can be the cause, because etcd's report only proves a connection, not its absence: a vote
//! that times out on a previous address after the connection was made clears the report until the members connect again.
//! If the followers really are apart, one of them stops serving after the transfer, and the quorum check keeps the former leader.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;

use crate::{
    decision::{Decision, WaitingOn},
    name::{MemberId, MemberName},
    step::Step,
    view::{ListedMember, View, confirmed_view},
    world::{Deferral, Member, Process, World, waited},
};

/// How long a member's previous address may be cached: twice the 30 s of AKS and kube-dns, because caches are layered.
const CACHE_LIMIT: Duration = Duration::from_secs(60);
/// How long etcd may report a connection to a process that has exited: its read timeout of 5 s, and one failed dial.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns the members whose [`Member::active_peers`] the next decision needs.
pub fn due(world: &World, now: Timestamp) -> Vec<MemberName> {
    let Some(view) = confirmed_view(world, now) else {
        return Vec::new();
    };

    let is_leader_leaving = view.voters.iter().any(|entry| entry.is_drained() && is_leader(&view, entry));
    let has_returning_voter = view
        .voters
        .iter()
        .any(|entry| entry.is_serving(world) && is_returning(&view, entry));
    if !is_leader_leaving && !has_returning_voter {
        return Vec::new();
    }

    followers(&view).filter_map(|entry| Some(entry.member?.name.clone())).collect()
}

/// Returns the voters that do not enter service yet.
pub fn withheld(world: &World, now: Timestamp) -> Vec<MemberName> {
    let Some(view) = confirmed_view(world, now) else {
        return Vec::new();
    };

    view.voters
        .iter()
        .filter(|entry| is_returning(&view, entry))
        .filter(|entry| !entry.is_serving(world) || missing(&view, entry).is_some())
        .filter_map(|entry| Some(entry.member?.name.clone()))
        .collect()
}

/// The name of the rule that [reconnects](reconnection) a follower.
pub const RECONNECT: &str = "reconnect";

/// Returns the step that reconnects a serving follower, if the member that deferred a membership change has marked one as
/// inactive. The leader is never reconnected, because that would interrupt the replication.
pub(crate) fn reconnection(world: &World, now: Timestamp) -> Option<Step> {
    let Deferral { by, active_peers } = world.deferral.as_ref()?;
    let view = confirmed_view(world, now)?;

    let inactive = followers(&view)
        .filter(|entry| entry.listed.id != *by && !active_peers.contains(&entry.listed.id))
        .find_map(|entry| entry.member)?;
    Some(Step::Reconnect { name: inactive.name.clone(), peer: *by })
}

/// Puts a [`reconnection`] before the next attempt at a membership change.
pub(crate) fn reconnect(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let [Step::AddLearner { .. } | Step::Remove { .. } | Step::Retire { .. }] = decision.steps() else {
        return None;
    };

    let step = reconnection(view.world, view.now)?;
    let reason = format!(
        "{}; reconnecting {} first, which is serving although etcd has marked it as inactive",
        decision.reason(),
        step.member()
    );
    Some(Decision::act(decision.operation()?.clone(), vec![step], reason))
}

/// Returns why a voter that is serving does not enter service yet.
pub(crate) fn hold(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    if entry.is_serving(view.world) && is_returning(view, entry) {
        missing(view, entry)
    } else {
        None
    }
}

/// Waits while a voter does not enter service. No watch reports a new connection.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    let cause = view.voters.iter().find_map(|entry| hold(view, entry))?;
    Some(Decision::wait(WaitingOn::Member, None, format!("waiting because {cause}")))
}

/// Returns why no follower could lead all the others.
pub(crate) fn obstacle_to_transfer(view: &View<'_>) -> Option<String> {
    let has_connected_follower = followers(view).any(|entry| missing(view, entry).is_none());
    if has_connected_follower {
        return None;
    }

    missing(view, followers(view).next()?)
}

/// Names the followers to which a voter has no connection, if there are any.
pub(crate) fn missing(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    if is_leader(view, entry) {
        return None;
    }

    let names: Vec<_> = followers(view)
        .filter(|other| other.listed.id != entry.listed.id && !are_linked(view, entry, other))
        .map(ListedMember::label)
        .collect();
    if names.is_empty() {
        return None;
    }

    Some(format!(
        "{} has no connection to {}; a DNS cache that has their previous addresses expires on its own, and \
         otherwise the network must allow their peer ports",
        entry.label(),
        names.join(", ")
    ))
}

fn are_linked(view: &View<'_>, a: &ListedMember<'_>, b: &ListedMember<'_>) -> bool {
    if proves_link(view, a, b) || proves_link(view, b, a) {
        return true;
    }

    let is_unobserved = peers(a).is_none() && peers(b).is_none();
    let has_waited = !is_new(view, a) && !is_new(view, b) && has_leader_waited(view);
    is_unobserved || has_waited
}

/// Returns whether the report of `from` proves a connection to `to`.
fn proves_link(view: &View<'_>, from: &ListedMember<'_>, to: &ListedMember<'_>) -> bool {
    let is_reported = peers(from).is_some_and(|peers| peers.contains(&to.listed.id));
    let may_be_stale =
        age(view, to).is_some_and(|uptime| uptime < DISCONNECT_TIMEOUT && Some(uptime) < age(view, from));
    if !is_reported || may_be_stale {
        return false;
    }

    // One direction is enough for a new member, which its peers cannot dial yet. Between older members it means a
    // fault in the network, where etcd may keep writing to a connection that no longer delivers.
    let is_contradicted =
        peers(to).is_some_and(|peers| !peers.is_empty() && !peers.contains(&from.listed.id));
    !is_contradicted || is_new(view, from)
}

fn has_leader_waited(view: &View<'_>) -> bool {
    let leader = view.voters.iter().find(|entry| is_leader(view, entry));
    let draining = leader.and_then(|entry| entry.member?.draining);
    draining.is_some_and(|draining| waited(draining.since, view.now) >= CACHE_LIMIT)
}

fn peers<'a>(entry: &ListedMember<'a>) -> Option<&'a BTreeSet<MemberId>> {
    entry.member?.active_peers.as_ref()
}

/// Returns whether a member's previous address may still be cached.
fn is_new(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    age(view, entry).is_none_or(|age| age < CACHE_LIMIT)
}

/// Returns how long a member's process has been running.
fn age(view: &View<'_>, entry: &ListedMember<'_>) -> Option<Duration> {
    let Process::Running { since } = entry.member?.process else {
        return None;
    };
    Some(waited(since, view.now))
}

fn is_leader(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    view.leader() == Some(entry.listed.id)
}

fn followers<'v, 'a>(view: &'v View<'a>) -> impl Iterator<Item = &'v ListedMember<'a>> {
    view.voters
        .iter()
        .filter(|entry| entry.is_serving(view.world) && !is_leader(view, entry))
}

/// Returns whether a voter is about to enter service while both its address and that of another voter may be new.
fn is_returning(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    if !entry.member.is_some_and(Member::is_entering_service) || !is_new(view, entry) {
        return false;
    }

    view.voters
        .iter()
        .any(|other| other.listed.id != entry.listed.id && is_new(view, other))
}
