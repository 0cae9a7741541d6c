//! The voters that are due for a planned move: why each is due, and which is replaced next.

use std::cmp::Reverse;

use crate::{
    space::VOLUME_OVERHEAD,
    view::{ListedMember, View},
    world::{Contents, Member, World},
};

/// Why a member is due for a move, in order of urgency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The member still serves from a PVC that is being deleted.
    Rescue,
    /// An administrator requested the replacement.
    Request,
    /// The member's Kubernetes node is being drained.
    Drain,
    /// The member has the wrong volume, or its host is being removed.
    Misplaced,
}

/// A voter that is due for a move.
#[derive(Clone, Copy)]
pub(crate) struct Outgoing<'a> {
    pub entry: ListedMember<'a>,
    pub member: &'a Member,
    pub cause: Cause,
}

impl<'a> Outgoing<'a> {
    /// Returns `None` if the voter is not due for a move.
    pub(crate) fn from_voter(view: &View<'a>, entry: &ListedMember<'a>) -> Option<Self> {
        let member = entry.member?;
        Some(Self { entry: *entry, member, cause: cause(view.world, member)? })
    }

    /// Returns the start of every decision reason in this move.
    pub(crate) fn reason(&self, world: &World) -> String {
        let Member { name, node, misplaced, .. } = self.member;
        match self.cause {
            Cause::Rescue => format!("replacing {name} because its PVC is being deleted"),
            Cause::Request => format!("replacing {name} on request"),
            Cause::Drain => format!("replacing {name} because its node {node} is being drained"),
            Cause::Misplaced => {
                let difference = misplaced.as_deref().unwrap_or_default();
                format!("replacing {name} because {difference} ({})", progress(world))
            }
        }
    }
}

/// Returns why a member is due for a move, if it is.
pub(crate) fn cause(world: &World, member: &Member) -> Option<Cause> {
    if member.data.contents == Contents::Terminating {
        Some(Cause::Rescue)
    } else if member.replace_requested {
        Some(Cause::Request)
    } else if is_on_drained_node(world, member) {
        Some(Cause::Drain)
    } else if is_misplaced(world, member) {
        Some(Cause::Misplaced)
    } else {
        None
    }
}

/// Returns whether the member's Kubernetes node is being drained, and the spec moves members off such nodes.
pub(crate) fn is_on_drained_node(world: &World, member: &Member) -> bool {
    !world.assigns_hosts() && world.host_of(member).is_some_and(|host| host.leaving)
}

/// Returns whether the member is misplaced, and the spec allows replacing it.
pub(crate) fn is_misplaced(world: &World, member: &Member) -> bool {
    member.misplaced.is_some() && world.desired.replaces_misplaced && missing_space(world, member).is_none()
}

/// Returns the size that a new volume needs, if the spec shrinks the member's volume below that size. A
/// defragmentation and a snapshot from the leader each need space for a second copy of the database.
fn missing_space(world: &World, member: &Member) -> Option<u64> {
    let offered = member.shrinks_to?;

    let sizes = world
        .members
        .iter()
        .filter_map(|member| member.report.as_ref()?.db_size.try_into().ok());
    let database: u64 = sizes.max().unwrap_or_default();
    let needed = database.saturating_mul(2).saturating_add(VOLUME_OVERHEAD);

    (needed > offered).then_some(needed)
}

/// Returns the voter to replace next. In order of preference, that is a voter that is unhealthy, already drained, closed to
/// clients, due for the most urgent cause, in the most crowded zone and node, a follower, or the oldest.
///
/// The successor counts toward its zone and node. If several voters are due, the choice therefore follows the
/// scheduler, and the members stay spread out. No voter is chosen while the members' data differs.
pub(crate) fn next<'a>(view: &View<'a>) -> Option<Outgoing<'a>> {
    if view.data_differs() {
        return None;
    }

    let world = view.world;
    let leader = view.leader();
    let due = view.voters.iter().filter_map(|entry| Outgoing::from_voter(view, entry));
    due.min_by_key(|Outgoing { entry, member, cause }| {
        (
            entry.is_healthy(world),
            !entry.is_drained(),
            member.closed.is_none(),
            *cause,
            Reverse(world.neighbors(member, world.members.iter())),
            leader == Some(entry.listed.id),
            member.created,
        )
    })
}

/// Returns the voter that a new member would replace. That is none while the cluster has to grow or shrink anyway.
pub(crate) fn awaiting_successor<'a>(view: &View<'a>) -> Option<Outgoing<'a>> {
    if view.managed_voters().count() != view.world.desired_size() {
        return None;
    }

    next(view)
}

/// Returns the `SpecApplied` message about misplaced members that are not going to be replaced.
pub(crate) fn refusal(world: &World) -> Option<String> {
    let misplaced = list_misplaced(world)?;
    if !world.desired.replaces_misplaced {
        return Some(format!(
            "spec.storage is not applied to existing members, which keep their volumes ({misplaced}); set \
             spec.storage.resizePolicy to Replace to replace them one at a time"
        ));
    }

    let needed = world.members.iter().find_map(|member| missing_space(world, member))?;
    Some(format!(
        "the volumes in spec.storage are too small, so the members keep their volumes; request at least {}Mi, \
         which is twice the database and {}Mi for etcd's log",
        needed.div_ceil(1 << 20),
        VOLUME_OVERHEAD >> 20
    ))
}

/// Returns the `SpecApplied` message about misplaced members, or `None` if there are none.
pub(crate) fn pending(world: &World) -> Option<String> {
    list_misplaced(world).map(|misplaced| format!("{}; still to be replaced: {misplaced}", progress(world)))
}

fn list_misplaced(world: &World) -> Option<String> {
    let has_formed = world.record.cluster_id.is_some();
    if !has_formed {
        return None;
    }

    let differences: Vec<_> = world
        .members
        .iter()
        .filter_map(|member| Some(format!("{}: {}", member.name, member.misplaced.as_ref()?)))
        .collect();
    (!differences.is_empty()).then(|| differences.join("; "))
}

fn progress(world: &World) -> String {
    let misplaced = world.members.iter().filter(|member| member.misplaced.is_some()).count();
    let description = if world.assigns_hosts() {
        "stay on their hosts"
    } else {
        "have the desired storage"
    };

    let size = world.desired_size();
    format!("{} of {size} members {description}", size.saturating_sub(misplaced))
}
