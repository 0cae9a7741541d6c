//! Finds a node or zone whose loss would cost the cluster its quorum.

use super::Reason;
use crate::{Member, hosts::Host, quorum::quorum, view::View};

/// Returns the reason and message for the `AtRisk` condition. A cluster that has no other node or zone to use is
/// not reported unless a cloud can add a node, and neither is one whose members are still being added or removed.
pub(super) fn risk(view: &View<'_>) -> Option<(Reason, String)> {
    if view.managed_voters().count() != view.world.desired_size() {
        return None;
    }

    let can_add_node = view.world.members.iter().any(|member| member.on_cloud_node);
    if let Some(message) = concentration_risk(view, "node", |host| &host.name, can_add_node) {
        return Some((Reason::MembersShareNode, message));
    }

    let message = concentration_risk(view, "zone", |host| &host.zone, false)?;
    Some((Reason::MembersShareZone, message))
}

fn concentration_risk(
    view: &View<'_>,
    kind: &str,
    domain_of: impl Fn(&Host) -> &str,
    can_add: bool,
) -> Option<String> {
    let world = view.world;
    let voters = view.voters.len();
    let domains = || world.hosts.iter().map(&domain_of).filter(|name| !name.is_empty());
    let voters_in = |name: &str| -> Vec<&Member> {
        view.voters
            .iter()
            .filter_map(|entry| entry.member)
            .filter(|member| world.host_of(member).is_some_and(|host| domain_of(host) == name))
            .collect()
    };

    let crowded = domains().find(|name| voters - voters_in(name).len() < quorum(voters))?;
    let has_other = domains().any(|name| name != crowded);
    if !has_other && !can_add {
        return None;
    }

    let members = voters_in(crowded);
    // The youngest member is the least likely to lead, and the advice stays the same across elections.
    let youngest = members.iter().max_by_key(|member| member.created)?;
    let advice = if world.assigns_hosts() {
        format!("add a host in another zone, and run `quorate host remove {}`", youngest.node)
    } else if has_other {
        format!("once another {kind} can take a member, run `quorate replace {}`", youngest.name)
    } else {
        format!(
            "add nodes, which an autoscaler does only for a required anti-affinity, and run `quorate replace {}`",
            youngest.name
        )
    };

    Some(format!(
        "{kind} {crowded} has {} of {voters} voters, so losing it loses the quorum: {advice}",
        members.len()
    ))
}
