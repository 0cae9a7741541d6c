//! The status of each member.

use super::{ClusterStatus, MemberStatus, Role};
use crate::{
    Incarnation, Membership, Process, Report, World,
    changes::start,
    join::JoinPhase,
    links,
    view::{ListedMember, View},
};

/// Describes the listed and the unlisted members, sorted by name.
pub(super) fn all(view: &View<'_>, previous: Option<&ClusterStatus>) -> Vec<MemberStatus> {
    let world = view.world;
    let confirmed = matches!(world.membership, Membership::Known(_));
    let leader = view.leader().filter(|_| confirmed);
    let entries = view
        .listed_members()
        .map(|entry| listed(view, entry, confirmed, leader == Some(entry.listed.id)));
    let without_list = world.record.cluster_id.is_some() && view.listed_members().next().is_none();
    let others = view.unlisted().map(|member| match without_list && member.data.started {
        true => remembered(existing(world, member), previous),
        false => existing(world, member),
    });
    let mut members: Vec<_> = entries.chain(others).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    if world.sleeps() {
        members
            .iter_mut()
            .for_each(|member| member.message = Some("the cluster is asleep".into()));
    }
    members
}

/// Fills in the last known ID and role of a started member while no member returns the member list.
fn remembered(member: MemberStatus, previous: Option<&ClusterStatus>) -> MemberStatus {
    let before = previous.and_then(|status| status.members.iter().find(|known| known.name == member.name));
    let role = before
        .and_then(MemberStatus::role)
        .filter(|role| *role == Role::Learner)
        .unwrap_or(Role::Voter);
    MemberStatus { id: member.id.clone().or_else(|| before?.id.clone()), role: role.to_string(), ..member }
}

fn listed(view: &View<'_>, entry: &ListedMember<'_>, confirmed: bool, leads: bool) -> MemberStatus {
    let world = view.world;
    let join = world.record.open_join();
    let base = match entry.incarnation {
        Some(member) => existing(world, member),
        None if entry.unmanaged && join.is_some() => MemberStatus {
            name: entry.label(),
            peer_url: entry.listed.peer_urls.join(","),
            client_url: entry.old.map(|member| member.client_url.clone()).unwrap_or_default(),
            message: (!entry.serving(world)).then(|| "this source member is not serving".into()),
            ..reported(entry.report())
        },
        None => MemberStatus {
            name: entry.label(),
            peer_url: entry.listed.peer_urls.join(","),
            message: Some(match entry.unmanaged {
                true => entry.unmanaged_message(),
                false => "etcd lists this member, but it no longer exists".into(),
            }),
            ..MemberStatus::default()
        },
    };
    // A member may have started since the list was read.
    let unstarted = entry.listed.name.is_empty() && !entry.serving(world);
    let role = match (leads, entry.listed.learner, unstarted) {
        (true, ..) => Role::Leader,
        (_, _, true) => Role::Unstarted,
        (_, true, _) => Role::Learner,
        _ => Role::Voter,
    };
    let retires = entry.unmanaged && join.is_some_and(|join| join.phase == JoinPhase::Retiring);
    let draining = entry.is_drained() || retires;
    let closed = entry
        .incarnation
        .and_then(|member| member.closed.clone())
        .or_else(|| links::hold(view, entry));
    let ready = confirmed && !entry.listed.learner && entry.serving(world) && !draining && closed.is_none();
    let message = if ready {
        None
    } else {
        base.message
            .or_else(|| draining.then(|| "its clients are being drained".into()))
            .or(closed.map(|reason| format!("clients are not routed to it: {reason}")))
    };
    MemberStatus { id: Some(entry.listed.id.to_string()), role: role.to_string(), ready, message, ..base }
}

fn existing(world: &World, member: &Incarnation) -> MemberStatus {
    let report = member.report.as_ref();
    MemberStatus {
        name: member.name.0.clone(),
        role: Role::Unstarted.to_string(),
        ready: false,
        version: Some(report.map_or_else(|| member.version.to_string(), |report| report.version.clone())),
        peer_url: member.peer_url.clone(),
        client_url: member.client_url.clone(),
        node: member.node.clone(),
        message: problem(world, member),
        ..reported(report)
    }
}

fn reported(report: Option<&Report>) -> MemberStatus {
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
pub(super) fn problem(world: &World, member: &Incarnation) -> Option<String> {
    if let Some(reason) = member
        .data_loss_evidence()
        .or_else(|| world.unobserved(member))
        .or_else(|| member.data.risk())
    {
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
