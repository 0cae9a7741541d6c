//! Tells the administrator how to end a wait that may not end by itself.

use std::time::Duration;

use crate::{
    changes::{stall, start, template},
    decision::{Decision, WaitingOn},
    evidence, space,
    view::{ListedMember, View},
    world::{Blocker, Contents, Member, PlatformKind, Process, Stall, World, elapsed},
};

/// How long a member may take to start before replacing it is suggested.
const START_GRACE_PERIOD: Duration = Duration::from_secs(60);
/// The same for a member that waits for Kubernetes, which may take six minutes to detach a disk.
const INFRASTRUCTURE_GRACE_PERIOD: Duration = Duration::from_secs(600);

/// What an administrator can do about a wait.
enum Remedy<'a> {
    /// Bring an unreachable machine back or give it up, as the platform's message describes.
    Machine(&'a str),
    /// Replace a member that stays out of service.
    Replace(&'a Member),
    /// Fix a member that the quorum may need, and that a replacement would not help or is already waiting for.
    Fix(&'a Member),
}

/// Adds the remedy to the reason of a wait. Whatever a rule is waiting for, an unreachable machine or a member that
/// stays out of service holds it up.
pub(crate) fn add(world: &World, view: Option<&View<'_>>, decision: &mut Decision) {
    let Decision::Wait { on, reason, .. } = decision else {
        return;
    };

    let advice = match remedy(world, view, *on) {
        Some(Remedy::Machine(message)) => Some(message.to_owned()),
        Some(Remedy::Replace(_)) if *on == WaitingOn::Backoff => None,
        // A new member would need DNS too.
        Some(Remedy::Replace(member)) if member.resources.stall == Some(Stall::Dns) => None,
        Some(Remedy::Replace(member)) if space::is_full(member) => {
            Some(space::remedy(world, member).to_owned())
        }
        Some(Remedy::Replace(member @ Member { name, .. })) if needs_new_mount(world, member) => {
            Some(format!(
                "run `kubectl delete pod {name}`, which keeps the data and mounts the volume again; only if the errors \
             return, run `quorate replace {name}`"
            ))
        }
        Some(Remedy::Replace(Member { name, .. })) => {
            Some(format!("if {name} does not recover, fix the cause or run `quorate replace {name}`"))
        }
        Some(Remedy::Fix(member)) => start::obstacle(member)
            .map(|obstacle| format!("{obstacle}; fix that, or revert a change of the spec that caused it")),
        None => None,
    };

    // A rule that waits for an unreachable machine has quoted the same message.
    if let Some(advice) = advice
        && !reason.contains(&advice)
    {
        *reason = format!("{reason}; {advice}");
    }
}

fn remedy<'a>(world: &'a World, view: Option<&View<'a>>, on: WaitingOn) -> Option<Remedy<'a>> {
    // Without a quorum, no single member can be given up, and the reason describes the outage as a whole.
    let is_outage = world.record.cluster_id.is_some() && view.is_none_or(View::majority_data_lost);
    if is_outage || world.desired.paused || world.is_abandoned() {
        return None;
    }

    if let Some(message) = world.members.iter().find_map(|member| world.unreachable_reason(member)) {
        return Some(Remedy::Machine(message));
    }

    let view = view?;
    let member = overdue_member(view)?;

    if !replacement_helps(view) {
        // Any other wait names its own remedy.
        return (on == WaitingOn::Quorum).then_some(Remedy::Fix(member));
    }

    // The member may hold one of the last copies that can be read again.
    if world.others(Some(member)).any(|other| other.data.is_unreadable()) {
        return None;
    }

    if member.replace_requested {
        Some(Remedy::Fix(member))
    } else {
        Some(Remedy::Replace(member))
    }
}

/// Returns whether a stopped member's PVC returns I/O errors. A file system does so until it is unmounted, even if the disk
/// was unavailable only for a moment.
fn needs_new_mount(world: &World, member: &Member) -> bool {
    let error = match (&member.process, &member.data.contents) {
        (Process::Running { .. } | Process::NotStarted, _) | (_, Contents::Terminating) => return false,
        (_, Contents::Unreadable(error))
        | (Process::Exited { log_tail: error, .. } | Process::Blocked { reason: error, .. }, _) => error,
    };

    world.platform == PlatformKind::Kubernetes && !member.ephemeral && evidence::reports_io_error(error)
}

/// A replacement would fail in the same way with a bad spec, cannot run without the `root` role, and is pointless
/// during a restore. If the members' data differs, an administrator has to choose the member.
fn replacement_helps(view: &View<'_>) -> bool {
    let world = view.world;
    stall::stopped(view).is_none()
        && world.missing_role.is_none()
        && world.successor.is_none()
        && !view.data_differs()
}

/// Returns a member that has been out of service for too long, preferably one that is not about to be replaced anyway.
fn overdue_member<'a>(view: &View<'a>) -> Option<&'a Member> {
    let voters = view
        .voters
        .iter()
        .filter(|entry| is_out_of_service(view.world, entry))
        .filter_map(|entry| entry.member);
    let reserved = view.unlisted().filter(|member| member.admission.is_none());

    let overdue = voters.chain(reserved).filter(|member| is_overdue(view, member));
    overdue.min_by_key(|member| (member.data_loss_evidence().is_some(), member.replace_requested))
}

/// Returns whether a voter serves no clients, for a reason other than its defragmentation or a Pod that is due to be updated.
fn is_out_of_service(world: &World, entry: &ListedMember<'_>) -> bool {
    let Some(member) = entry.member else {
        return false;
    };

    let is_defragmenting = world.findings.defragmenting.as_ref() == Some(&member.name);
    let stays_closed = member.closed.is_some() && template::next(world, member).is_none();
    !is_defragmenting && (!entry.is_healthy(world) || stays_closed)
}

fn is_overdue(view: &View<'_>, member: &Member) -> bool {
    if needs_new_mount(view.world, member) {
        return true;
    }

    // Outside Kubernetes, a failed start is retried and gets a new time at each attempt.
    let is_retried = view.world.platform != PlatformKind::Kubernetes && member.admission.is_some();
    match member.process {
        Process::Running { since: at } => elapsed(at, view.now) >= START_GRACE_PERIOD,
        Process::Blocked { .. } if matches!(member.blocker, Some(Blocker::Manual | Blocker::Stopped)) => {
            false
        }
        Process::Blocked { at, .. } if member.blocker == Some(Blocker::Infrastructure) => {
            elapsed(at, view.now) >= INFRASTRUCTURE_GRACE_PERIOD
        }
        Process::Blocked { at, .. } => is_retried || elapsed(at, view.now) >= START_GRACE_PERIOD,
        Process::Exited { .. } => member.crash_loop_log().is_some(),
        Process::NotStarted => false,
    }
}
