//! Interprets the state of a container as the kubelet reports it.

use crate::cache::cached::ContainerView;

/// The reason of a container that exited and is waiting to be restarted.
pub(crate) const BACK_OFF: &str = "CrashLoopBackOff";

/// Returns whether the kubelet has lost track of a container, as after a reboot, and has not started it again.
pub(crate) fn is_lost(container: &ContainerView) -> bool {
    let has_unknown_exit = container
        .ended
        .as_ref()
        .is_some_and(|termination| ["Unknown", "ContainerStatusUnknown"].contains(&&*termination.reason));
    let awaits_restart = container
        .waiting
        .as_ref()
        .is_none_or(|(reason, _)| is_creating(reason) || reason == BACK_OFF);

    container.running.is_none() && has_unknown_exit && awaits_restart
}

pub(crate) fn is_creating(reason: &str) -> bool {
    reason == "PodInitializing" || reason == "ContainerCreating"
}

/// Returns whether a container has exited, and is not in a crash loop.
pub(crate) fn restarts_soon(container: &ContainerView) -> bool {
    container.ended.is_some() && container.restarts < 2 && !is_lost(container)
}
