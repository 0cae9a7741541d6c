//! Diagnoses quorum loss and explains how to recover.

use std::collections::BTreeSet;

use jiff::Timestamp;

pub(crate) use crate::voters::{Voters, voters};
use crate::{
    changes::{recreate, start, template},
    configuration,
    decision::{Decision, WaitingOn},
    hosts::out_of_service,
    presence::Presence,
    quorum::quorum,
    restore, space,
    view::View,
    voters::has_ready_member,
    world::{Member, MemberListEntry, Membership, PlatformKind, World},
};

/// Waits for quorum, with a reason that explains the outage.
pub(crate) fn wait_for_quorum(world: &World, _: Timestamp) -> Option<Decision> {
    let Membership::Unknown { reason, unconfirmed_members } = &world.membership else {
        return None;
    };

    Some(Decision::wait(WaitingOn::Quorum, None, explain(world, reason, unconfirmed_members)))
}

/// Blocks all removals while a majority of the voters has lost its data, even if their processes are still
/// serving.
pub(crate) fn wait_after_data_loss(view: &View<'_>) -> Option<Decision> {
    majority_data_lost(view).map(|reason| Decision::wait(WaitingOn::Administrator, None, reason))
}

/// The kind of quorum loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    /// Too few voters have their data to form a quorum. An administrator must intervene.
    DataLost,
    /// Too few voters are running, or on machines that respond. They are restarted automatically.
    Down,
    /// No voter responds, but enough of them may be running. The cluster may well be serving its clients.
    Unreachable,
    /// Enough voters may be running, but they are electing a leader, cannot reach each other, or have only just stopped.
    NoLeader,
}

pub(crate) fn kind(world: &World, voters: &Voters<'_>) -> Outage {
    let needed = quorum(voters.count);
    let maybe_running = voters.running + voters.unobserved.len();
    let unreachable = voters
        .unobserved
        .iter()
        .filter(|member| world.unreachable_reason(member).is_some())
        .count();

    // If no voter can be observed, it is more likely the observer that is cut off.
    let has_observed_voter = voters.unobserved.len() < voters.intact.len();
    let needs_unreachable_machines =
        has_observed_voter && unreachable > 0 && maybe_running - unreachable < needed;

    // Without a member list, an even count may include a learner or a member that was just removed.
    let smallest_quorum = if voters.has_member_list || voters.unobserved.is_empty() {
        needed
    } else {
        quorum(voters.count - 1)
    };

    if voters.intact.len() < needed {
        // A recovery compares the survivors' revisions, which are final only once no member serves.
        if has_ready_member(world) {
            Outage::NoLeader
        } else {
            Outage::DataLost
        }
    } else if maybe_running < smallest_quorum || needs_unreachable_machines {
        Outage::Down
    } else if voters.intact.iter().all(|member| member.supervised && member.report.is_none()) {
        Outage::Unreachable
    } else {
        Outage::NoLeader
    }
}

/// Describes the outage and what to do about it, for the status and the CLI.
pub(crate) fn explain(world: &World, reason: &str, unconfirmed_members: &[MemberListEntry]) -> String {
    if let Some(join) = world.record.open_join() {
        let old = join.endpoints.join(", ");
        return format!(
            "cannot reach a quorum, although the source members ({old}) may still be serving their clients: \
             {reason}"
        );
    }
    if let Some(successor) = sole_successor(world) {
        return format!(
            "the previous members were removed, and {} does not serve the restored data yet",
            successor.name
        );
    }

    let voters = voters(world, unconfirmed_members);
    let kind = kind(world, &voters);
    let mut message = describe(world, kind, &voters, reason);

    for member in &voters.intact {
        if let Some(stall) = start::stall(member) {
            message += &format!("; {} {stall}", member.name);
        }
    }

    // A restore that was canceled after it removed members may have left only its own new member.
    let has_new_member = world.members.iter().any(|member| lacks_cluster_data(world, member));
    if kind == Outage::DataLost || has_new_member {
        message += &restore::rollback_advice(world);
    }

    message
}

fn lacks_cluster_data(world: &World, member: &Member) -> bool {
    match &member.report {
        Some(report) => Some(report.cluster_id) != world.record.cluster_id,
        None => member.data.is_absent(),
    }
}

fn describe(world: &World, kind: Outage, voters: &Voters<'_>, reason: &str) -> String {
    let known = format!("{} of {} voters are known to be running", voters.running, voters.count);

    match kind {
        Outage::DataLost => data_lost(world, voters),
        Outage::Down => {
            let needed = quorum(voters.count);
            let details = [
                stopped_voters(world, voters),
                unreachable_voters(world, voters),
                unreachable_machines(world, voters),
            ]
            .concat();
            format!("quorum lost: {known} and {needed} are needed{details}")
        }
        Outage::Unreachable if world.platform == PlatformKind::Local => {
            format!(
                "{known}, but none responds yet: {reason}; if this lasts, {}",
                start::network_advice(world)
            )
        }
        Outage::Unreachable => format!(
            "cannot tell whether the cluster is serving: {reason}; if this lasts, check that the members' machines \
             are up, and that NetworkPolicies and firewalls let Quorate and the members reach each other{}",
            unreachable_machines(world, voters)
        ),
        Outage::NoLeader => {
            let mut details = unreachable_voters(world, voters) + &unreachable_machines(world, voters);
            if details.is_empty() && voters.count > 1 {
                details = format!("; if this lasts, {}", start::network_advice(world));
            }

            format!(
                "{known}, but none can confirm the member list yet: {reason}{details}{}",
                stopped_voters(world, voters)
            )
        }
    }
}

/// Returns the member with the restored data, once no previous member is left.
fn sole_successor(world: &World) -> Option<&Member> {
    if world.members.is_empty() {
        world.successor.as_ref()?.member.as_ref()
    } else {
        None
    }
}

/// Describes the voters that are down, as a continuation of a message.
fn stopped_voters(world: &World, voters: &Voters<'_>) -> String {
    let down = || voters.intact.iter().filter(|member| world.presence(member) == Presence::Down);

    let mut message = String::new();
    let obstacles = start::obstacles(down().copied());
    if !obstacles.is_empty() {
        message = format!("; restarting the others with their existing data: {}", obstacles.join("; "));
    }

    if down().any(|member| member.resources.oom_killed.is_some()) {
        message += "; give the members more memory, as the MemoryPressure condition describes";
    } else if let Some(member) = down().find(|member| space::is_full(member)) {
        message += &format!("; {}", space::remedy(world, member));
    } else if down().any(|member| member.crash_loop_log().is_some()) {
        message += "; if a change of the spec makes etcd exit, revert it";
    }

    let desired = world.desired.version;
    if let Some(member) = down().find(|member| member.version.minor() != desired.minor())
        && !configuration::is_cluster_at(world, desired)
    {
        message += &format!(
            "; the minor version cannot change without a quorum, so if the members need another image or binary, first \
             choose one of etcd {}",
            member.version.minor()
        );
    }

    let blocked: Vec<_> = down()
        .filter(|member| recreate::loses_data(member) && template::difference(world, member).is_some())
        .map(|member| member.name.0.as_str())
        .collect();
    if !blocked.is_empty() {
        message += &format!(
            "; the spec change is not applied to {} until quorum is restored, because recreating the Pod would \
             lose its data: fix what keeps the existing Pod from running",
            blocked.join(", ")
        );
    }

    message
}

/// Names the voters that do not respond although their machines are not known to be unreachable.
fn unreachable_voters(world: &World, voters: &Voters<'_>) -> String {
    let others = voters
        .unobserved
        .iter()
        .filter(|member| world.unreachable_reason(member).is_none());
    let names: Vec<_> = others.map(|member| member.name.0.as_str()).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("; cannot reach {}", names.join(", "))
    }
}

/// Names the unreachable machines and, if no quorum is possible without them, the way out.
fn unreachable_machines(world: &World, voters: &Voters<'_>) -> String {
    let unreachable: Vec<_> = voters
        .unobserved
        .iter()
        .filter(|member| world.unreachable_reason(member).is_some())
        .collect();
    let machines: BTreeSet<_> = unreachable.iter().map(|member| member.node.as_str()).collect();
    let machines = Vec::from_iter(machines);
    if machines.is_empty() {
        return String::new();
    }

    let kind = if world.assigns_hosts() { "hosts" } else { "nodes" };
    let list = format!("; unreachable {kind}: {}", machines.join(", "));
    let has_quorum_without_them = voters.intact.len() - unreachable.len() >= quorum(voters.count);
    if has_quorum_without_them {
        return list;
    }

    let first_step = if world.assigns_hosts() {
        String::new()
    } else {
        format!("`{}` and, if data is then reported lost, ", out_of_service(&machines.join(" ")))
    };
    format!(
        "{list}. The cluster needs them back; if they are powered off and permanently lost, run {first_step}`quorate recover`"
    )
}

/// Returns the message for the loss of a majority's data, which Quorate never recovers from automatically.
fn data_lost(world: &World, voters: &Voters<'_>) -> String {
    if voters.lost.is_empty() && voters.intact.is_empty() {
        return "no member exists; restore a backup with `quorate restore`".to_owned();
    }

    let lost: Vec<_> = voters
        .lost
        .iter()
        .map(|(member, evidence)| format!("{} ({evidence})", member.name))
        .collect();

    let mut usable: Vec<_> = voters.intact.iter().map(|member| member.name.0.as_str()).collect();
    for (member, _) in &voters.lost {
        if crate::restore::usable_database(world, member).is_some() {
            usable.push(&member.name.0);
        }
    }

    let fallback = if usable.is_empty() {
        ". Otherwise, restore a backup with `quorate restore`".to_owned()
    } else {
        format!(
            ". Otherwise, run `quorate recover` (on Kubernetes, with -n NAMESPACE) to continue with the \
             data of {}",
            usable.join(", ")
        )
    };
    format!(
        "{}. If you can get the original data directories back, put them in place and the members restart \
         automatically (do not use an older copy, which would lose acknowledged writes){fallback}",
        data_loss_message(&lost, voters.count)
    )
}

fn data_loss_message(lost: &[String], voters: usize) -> String {
    format!(
        "the data of {} of {voters} voters is lost: {}; quorum needs {} voters, so no member is removed or \
         wiped",
        lost.len(),
        lost.join(", "),
        quorum(voters)
    )
}

/// Returns the message for the loss of a majority's data while the affected processes are still running. The
/// cluster fails as soon as they exit.
pub(crate) fn majority_data_lost(view: &View<'_>) -> Option<String> {
    if !view.majority_data_lost() {
        return None;
    }

    let lost: Vec<_> = view
        .voters
        .iter()
        .filter_map(|entry| Some(format!("{} ({})", entry.label(), entry.data_loss_evidence()?)))
        .collect();
    Some(format!(
        "{}. The cluster is available only while their processes keep running: do not stop them, and take a \
         snapshot immediately with `etcdctl snapshot save`",
        data_loss_message(&lost, view.voters.len())
    ))
}
