//! What is known about a member's process. The last report from an unreachable machine proves nothing.

use crate::{
    hosts::Host,
    world::{Member, PlatformKind, World},
};

/// Whether a member's process is running, as far as this pass could tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The member or its supervisor has confirmed that the process is running.
    Running,
    /// The platform has confirmed that the process is not running.
    Down,
    /// Neither the member nor its supervisor responds. It may be serving, or its machine may be gone.
    Unobserved,
}

impl World {
    /// Returns what is known about a member's process.
    pub(crate) fn presence(&self, member: &Member) -> Presence {
        let may_be_stale =
            self.unreachable_reason(member).is_some() || (member.supervised && member.running());
        let is_confirmed = member.report.is_some() || member.supervisor_responded;

        if may_be_stale && !is_confirmed {
            Presence::Unobserved
        } else if member.running() {
            Presence::Running
        } else {
            Presence::Down
        }
    }

    /// Returns the node or host of a member, if the platform reports it.
    pub(crate) fn host_of(&self, member: &Member) -> Option<&Host> {
        self.hosts.iter().find(|host| host.name == member.node)
    }

    /// Returns how many of `members` are in the zone of `member`, and how many are on its node.
    pub(crate) fn neighbors<'m>(
        &self,
        member: &Member,
        members: impl Iterator<Item = &'m Member>,
    ) -> (usize, usize) {
        let zone = |member| self.host_of(member).map(|host| host.zone.as_str());

        let mut in_zone = 0;
        let mut on_node = 0;
        for other in members {
            if zone(other) == zone(member) {
                in_zone += 1;
            }
            if other.node == member.node {
                on_node += 1;
            }
        }

        (in_zone, on_node)
    }

    /// Returns whether the planner chooses the host of a new member. On Kubernetes, the scheduler does.
    pub(crate) fn assigns_hosts(&self) -> bool {
        self.platform == PlatformKind::Hosts
    }

    /// Returns the platform's message if it has lost contact with a member's machine, so that it can neither
    /// stop nor start the member. The message names the command that gives up the machine.
    pub(crate) fn unreachable_reason(&self, member: &Member) -> Option<&str> {
        // An agent that responds may report other problems.
        if self.assigns_hosts() && member.supervisor_responded {
            return None;
        }

        self.host_of(member)?.problem.as_deref()
    }

    /// Like [`Self::silence`], but only for a Kubernetes node. A node is not ready only after a grace period, and
    /// may stop its Pods when it returns. An agent is unreachable after a single missed response, and stops nothing.
    pub(crate) fn lost_node(&self, member: &Member) -> Option<&str> {
        if self.assigns_hosts() {
            return None;
        }

        self.unreachable_reason(member)
    }

    /// Describes why a member cannot be observed, or returns `None` if it can.
    pub(crate) fn unobserved(&self, member: &Member) -> Option<String> {
        if self.presence(member) != Presence::Unobserved {
            return None;
        }

        Some(match self.unreachable_reason(member) {
            Some(reason) => reason.to_owned(),
            None if member.node.is_empty() => "it cannot be reached".to_owned(),
            None => format!("it cannot be reached on {}", member.node),
        })
    }
}
