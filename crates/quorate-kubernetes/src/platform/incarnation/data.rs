//! Infers the state of a member's data. The operator cannot inspect a volume directly.

use std::time::Duration;

use quorate_member::guard::protocol::{GuardState, Phase};
use quorate_plan::{Admission, ClusterState, Data, elapsed};

use super::Facts;
use crate::cache::cached::MemberView;

/// Returns whether etcd is known to have been started on the member's volume.
///
/// This is the case if the start is recorded, the guard reports it, the member is an initial member of a
/// cluster that has formed, or the member was created on an existing volume.
pub fn started(member: &MemberView, formed: bool, guard: Option<&GuardState>) -> bool {
    let initial_member = |admission: &Admission| admission.state == ClusterState::New;
    member.started()
        || member.object.spec.admission.as_ref().is_some_and(Admission::is_over_data)
        || guard.is_some_and(|guard| guard.started)
        || (formed && member.object.spec.admission.as_ref().is_some_and(initial_member))
}

/// How long a new etcd process may take to create its files. Until then, an empty data directory does not
/// mean data loss.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// Returns whether etcd has written data, and whether that data is still present.
pub fn data(facts: &Facts<'_>) -> Data {
    let starting = facts.guard.is_some_and(|guard| {
        guard.phase == Phase::Running
            && !guard.present
            && guard.since.is_some_and(|since| elapsed(since, facts.now) < STARTUP_GRACE_PERIOD)
    });
    let started = !starting && started(facts.member, facts.formed, facts.guard);
    let present = match (facts.guard, facts.volume_gone) {
        (_, Some(_)) => false,
        // A PVC deletion cannot be canceled, and completes as soon as the Pod is gone.
        _ if facts.pvc.is_some_and(|pvc| pvc.identity.deleting) => false,
        (Some(guard), None) => guard.present,
        // Without the guard, assume that the data exists as long as the volume does.
        (None, None) => started && volume_exists(facts),
    };
    Data::known(started, present)
}

/// Returns whether the member's data is in an emptyDir, and is therefore deleted with its Pod.
pub fn ephemeral(facts: &Facts<'_>) -> bool {
    facts.member.object.spec.storage.as_ref().is_some_and(|storage| storage.empty_dir.is_some())
}

fn volume_exists(facts: &Facts<'_>) -> bool {
    match ephemeral(facts) {
        true => facts.pod.is_some_and(|pod| !pod.identity.deleting),
        false => facts.pvc.is_some_and(|pvc| !pvc.identity.deleting && pvc.phase != "Lost"),
    }
}
