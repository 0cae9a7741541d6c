//! Infers the state of a member's data. The operator cannot inspect a volume directly.

#![deny(clippy::disallowed_methods)]

use std::time::Duration;

use quorate_member::guard::protocol::{ExitReport, GuardReport, Phase};
use quorate_plan::{Admission, ClusterState, Contents, Data, elapsed};

use super::{Facts, container::restarts_soon};
use crate::cache::cached::{ContainerView, MemberView, PodView};

/// Returns whether etcd is known to have been started on the member's volume.
///
/// This is the case if the start is recorded, the guard reports it, the member is an initial member of a
/// cluster that has formed, or the member was created on an existing volume.
pub(crate) fn started(member: &MemberView, formed: bool, guard: Option<&GuardReport>) -> bool {
    let admission = member.object.spec.admission.as_ref();
    let is_initial_member = admission.is_some_and(|admission| admission.state == ClusterState::New);

    member.started()
        || admission.is_some_and(Admission::is_over_data)
        || guard.is_some_and(|guard| guard.started)
        || (formed && is_initial_member)
}

/// How long a new etcd process may take to create its files. Until then, an empty data directory does not
/// mean data loss.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// The same until data has been seen. On its first start, etcd queries its peers and waits for several fsyncs.
const FIRST_START_GRACE_PERIOD: Duration = Duration::from_secs(60);

/// Returns whether etcd has written data, and whether that data is still present.
pub(crate) fn data(facts: &Facts<'_>) -> Data {
    let started = !is_creating_files(facts) && started(facts.member, facts.formed, facts.guard);
    if facts.volume_gone.is_some() || is_given_up(facts) {
        return Data { started, contents: Contents::Absent };
    }

    let contents = contents(facts, started);
    if contents != Contents::Absent && facts.pvc.is_some_and(|pvc| pvc.identity.deleting) {
        return Data { started, contents: Contents::Terminating };
    }

    Data { started, contents }
}

/// Returns whether etcd has started too recently to have written any files.
fn is_creating_files(facts: &Facts<'_>) -> bool {
    let grace = if facts.member.started() {
        STARTUP_GRACE_PERIOD
    } else {
        FIRST_START_GRACE_PERIOD
    };

    facts.guard.is_some_and(|guard| {
        guard.phase == Phase::Running
            && !guard.has_data()
            && guard.since.is_some_and(|since| elapsed(since, facts.now) < grace)
    })
}

fn contents(facts: &Facts<'_>, started: bool) -> Contents {
    match (facts.guard, facts.old_guard) {
        (Some(guard), _) => guard.data.clone().into(),
        // Without a report, assume that the data exists as long as the volume does.
        (None, _) if started && volume_exists(facts) => after_crash(facts).unwrap_or(Contents::Present),
        // The guard may have started etcd without the operator's knowledge.
        (None, Some(message)) => Contents::Unreadable(message.to_owned()),
        (None, None) => Contents::Absent,
    }
}

/// Returns the damage or the error that the guard found before its container exited. Missing data is left to the next
/// guard, because the data may be back by then.
fn after_crash(facts: &Facts<'_>) -> Option<Contents> {
    let ContainerView { running: None, ended: Some(termination), .. } = &facts.pod?.container else {
        return None;
    };

    match ExitReport::split(&termination.message).0?.contents() {
        Contents::Absent => None,
        contents => Some(contents),
    }
}

/// Returns whether the member's PVC is being deleted, and etcd will not run on it again. The deletion cannot be canceled,
/// and no new Pod can mount the PVC. This is how an administrator declares the data of a failed member lost.
pub(crate) fn is_given_up(facts: &Facts<'_>) -> bool {
    facts.pvc.is_some_and(|pvc| pvc.identity.deleting) && !facts.pod.is_some_and(|pod| may_serve(facts, pod))
}

/// Returns whether etcd runs in a Pod, or may run there again.
fn may_serve(facts: &Facts<'_>, pod: &PodView) -> bool {
    if pod.identity.deleting || pod.has_terminated() {
        return false;
    }

    match facts.guard {
        Some(guard) => guard.phase != Phase::Refused,
        None if facts.node_failed => false,
        None => pod.container.running.is_some() || restarts_soon(&pod.container),
    }
}

/// Returns whether the member's data is in an emptyDir, and is therefore deleted with its Pod.
pub(crate) fn is_ephemeral(facts: &Facts<'_>) -> bool {
    let storage = facts.member.object.spec.storage.as_ref();
    storage.is_some_and(|storage| storage.empty_dir.is_some())
}

fn volume_exists(facts: &Facts<'_>) -> bool {
    if is_ephemeral(facts) {
        facts.pod.is_some_and(|pod| !pod.identity.deleting)
    } else {
        facts.pvc.is_some_and(|pvc| pvc.phase != "Lost")
    }
}
