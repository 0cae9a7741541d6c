//! The status of each member.

use super::{ClusterStatus, MemberStatus, Role};
use crate::{
    Member, Membership, Process, Report, World,
    changes::start,
    configuration,
    join::JoinPhase,
    links,
    view::{ListedMember, View},
};

/// Describes the listed and the unlisted members, sorted by name.
pub(super) fn all(view: &View<'_>, previous: Option<&ClusterStatus>) -> Vec<MemberStatus> {
    let world = view.world;
    let is_confirmed = matches!(world.membership, Membership::Known(_));
    let leader = if is_confirmed { view.leader() } else { None };
    let mut members: Vec<_> = view
        .listed_members()
        .map(|entry| from_entry(view, entry, is_confirmed, leader == Some(entry.listed.id)))
        .collect();

    let lacks_member_list = world.record.cluster_id.is_some() && members.is_empty();
    for member in view.unlisted() {
        let mut status = from_member(world, member);
        if lacks_member_list && member.data.started {
            status = with_last_known(status, previous);
        }
        members.push(status);
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));

    if world.is_asleep() {
        for member in &mut members {
            member.message = Some("the cluster is asleep".into());
        }
    }

    members
}

/// Fills in the last known ID and role of a started member while no member returns the member list.
fn with_last_known(member: MemberStatus, previous: Option<&ClusterStatus>) -> MemberStatus {
    let last_known =
        previous.and_then(|status| status.members.iter().find(|known| known.name == member.name));
    let id = member.id.clone().or_else(|| last_known?.id.clone());
    let role = match last_known.and_then(MemberStatus::role) {
        Some(Role::Learner) => Role::Learner,
        _ => Role::Voter,
    };

    MemberStatus { id, role: role.to_string(), ..member }
}

fn from_entry(
    view: &View<'_>,
    entry: &ListedMember<'_>,
    is_confirmed: bool,
    is_leader: bool,
) -> MemberStatus {
    let world = view.world;
    let base = match entry.member {
        Some(member) => from_member(world, member),
        None => without_member(world, entry),
    };

    // A member may have started since the list was read.
    let is_unstarted = entry.listed.name.is_empty() && !entry.is_serving(world);
    let role = if is_leader {
        Role::Leader
    } else if is_unstarted {
        Role::Unstarted
    } else if entry.listed.learner {
        Role::Learner
    } else {
        Role::Voter
    };

    let is_retiring =
        entry.unmanaged && world.record.open_join().is_some_and(|join| join.phase == JoinPhase::Retiring);
    let is_draining = entry.is_drained() || is_retiring;
    let closed = entry
        .member
        .and_then(|member| member.closed.clone())
        .or_else(|| links::hold(view, entry));
    let is_serving_voter = is_confirmed && !entry.listed.learner && entry.is_serving(world);
    let ready = is_serving_voter && !is_draining && closed.is_none();

    let message = if ready {
        None
    } else if base.message.is_some() {
        base.message
    } else if is_draining {
        Some("its clients are being drained".into())
    } else {
        closed.map(|reason| format!("clients are not routed to it: {reason}"))
    };

    MemberStatus { id: Some(entry.listed.id.to_string()), role: role.to_string(), ready, message, ..base }
}

/// Describes an entry of the member list that has no member on the platform.
fn without_member(world: &World, entry: &ListedMember<'_>) -> MemberStatus {
    let name = entry.label();
    let peer_url = entry.listed.peer_urls.join(",");

    let is_source_member = entry.unmanaged && world.record.open_join().is_some();
    if is_source_member {
        let client_url = entry.source_member.map(|member| member.client_url.clone()).unwrap_or_default();
        let message = if entry.is_serving(world) {
            None
        } else {
            Some("this source member is not serving".into())
        };
        return MemberStatus { name, peer_url, client_url, message, ..from_report(entry.report()) };
    }

    let message = if entry.unmanaged {
        entry.unmanaged_message()
    } else {
        "etcd lists this member, but it no longer exists".into()
    };
    MemberStatus { name, peer_url, message: Some(message), ..MemberStatus::default() }
}

fn from_member(world: &World, member: &Member) -> MemberStatus {
    let report = member.report.as_ref();
    MemberStatus {
        name: member.name.0.clone(),
        role: Role::Unstarted.to_string(),
        ready: false,
        version: version(world, member),
        peer_url: member.peer_url.clone(),
        client_url: member.client_url.clone(),
        node: member.node.clone(),
        message: problem(world, member),
        ..from_report(report)
    }
}

/// Returns the version that a member runs or has run. A version that was only requested may not even exist.
fn version(world: &World, member: &Member) -> Option<String> {
    if let Some(report) = &member.report {
        return Some(report.version.clone());
    }

    let has_served =
        configuration::known_good(world).is_none_or(|known_good| known_good.version == member.version);
    has_served.then(|| member.version.to_string())
}

fn from_report(report: Option<&Report>) -> MemberStatus {
    MemberStatus {
        id: report.map(|report| report.id.to_string()),
        version: report.map(|report| report.version.clone()),
        db_size: report.map(|report| report.db_size),
        db_size_in_use: report.map(|report| report.db_size_in_use),
        raft_index: report.map(|report| report.applied_index.cast_signed()),
        alarms: report.map(|report| report.alarms.clone()).unwrap_or_default(),
        ..MemberStatus::default()
    }
}

/// Describes why a member is not serving, if the cause is known.
pub(super) fn problem(world: &World, member: &Member) -> Option<String> {
    let reason = member
        .data_loss_evidence()
        .or_else(|| world.unobserved(member))
        .or_else(|| member.data.risk());
    if let Some(reason) = reason {
        return Some(format!("{}: {reason}", member.name));
    }

    if let Some(stall) = start::stall(member) {
        return Some(format!("{} {stall}", member.name));
    }

    match &member.process {
        Process::Running { .. } if member.report.is_none() => {
            Some(format!("{} is running but not responding yet", member.name))
        }
        _ => start::obstacle(member),
    }
}
