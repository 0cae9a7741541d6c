//! Pure functions that decide what a member's PVC and Pod need. They do not depend on etcd, so a deleted Pod
//! is recreated within milliseconds, whatever the state of the cluster.

use std::time::Duration;

use crate::cache::cached::{MemberView, PodView, PvcView};

/// An action on one of a member's objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MemberPlan {
    /// Create the PVC.
    MakeClaim,
    /// Create the Pod.
    MakePod,
    /// Restore the Pod's cluster labels, which peers, clients and the watches need to find it.
    LabelPod,
    /// Restore the PVC's cluster labels.
    LabelClaim,
    /// Delete a terminated Pod immediately so that it can be recreated.
    DeletePod {
        /// Why the Pod terminated.
        reason: String,
    },
}

/// Returns whether the member's objects must be read from the API server. The watches do not see an object
/// whose label was removed, so the caches alone could make an existing volume appear lost.
pub(crate) fn needs_live_read(
    member: &MemberView,
    pod: Option<&PodView>,
    pvc: Option<&PvcView>,
    started: bool,
) -> bool {
    let is_pvc_missing = started && pvc.is_none() && !is_ephemeral(member);
    let is_pod_unlabeled = pod.is_some_and(|pod| pod.identity.cluster.is_none());
    let is_pvc_unlabeled = pvc.is_some_and(|pvc| pvc.identity.cluster.is_none());

    is_pvc_missing || is_pod_unlabeled || is_pvc_unlabeled
}

fn is_ephemeral(member: &MemberView) -> bool {
    let storage = member.object.spec.storage.as_ref();
    storage.is_some_and(|storage| storage.empty_dir.is_some())
}

/// Returns the actions that a member needs. `started` is whether etcd ever ran on the member's volume. If so,
/// a lost PVC is not recreated, because a voter with an empty volume would vote on writes that it has lost.
pub(crate) fn decide(
    member: &MemberView,
    pod: Option<&PodView>,
    pvc: Option<&PvcView>,
    started: bool,
) -> Vec<MemberPlan> {
    let spec = &member.object.spec;
    if spec.discarded || member.identity.deleting {
        return Vec::new();
    }

    let mut actions = Vec::new();
    if !is_ephemeral(member) {
        match pvc {
            // The PVC is being deleted, and a Pod that mounts it would only block the deletion.
            Some(pvc) if pvc.identity.deleting => return Vec::new(),
            // Never mount the PVC of another or a previous cluster. The member's status reports the conflict.
            Some(pvc) if pvc.is_of_another(&spec.cluster_uid) => return Vec::new(),
            Some(pvc) if pvc.identity.cluster.is_none() || pvc.cluster_uid.is_none() => {
                actions.push(MemberPlan::LabelClaim);
            }
            Some(_) => {}
            None if started => return Vec::new(),
            None => actions.push(MemberPlan::MakeClaim),
        }
    }

    match pod {
        None => actions.push(MemberPlan::MakePod),
        Some(pod) if pod.owner.as_ref() != Some(&member.identity.uid) => {}
        // The kubelet would also remove a Pod that is being deleted, but its cleanup takes a second or more.
        Some(pod) if pod.has_terminated() && !pod.released => actions.push(MemberPlan::DeletePod {
            reason: pod
                .message
                .clone()
                .unwrap_or_else(|| format!("the Pod's phase is {}", pod.phase)),
        }),
        Some(pod) if pod.identity.deleting => {}
        Some(pod) if pod.identity.cluster.is_none() => actions.push(MemberPlan::LabelPod),
        Some(_) => {}
    }

    actions
}

/// How long Pod creation waits for a new PVC to be bound. After that the Pod is created anyway, so that its
/// status shows why there is no volume.
const BINDING_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns how much longer Pod creation should wait for an unbound PVC, or `None` to create the Pod. `mode`
/// is the `volumeBindingMode` of the StorageClass.
///
/// With `Immediate` binding, the scheduler may assign the Pod just before the kubelet sees that the PVC is
/// bound. The kubelet then retries only after ten seconds or more.
pub(crate) fn time_to_bind(mode: &str, waited: Duration) -> Option<Duration> {
    if mode != "Immediate" {
        return None;
    }
    BINDING_TIMEOUT.checked_sub(waited).filter(|remaining| !remaining.is_zero())
}

#[cfg(test)]
mod tests {
    use quorate_api::{EtcdMember, EtcdMemberSpec};

    use super::*;
    use crate::cache::store::Identity;

    fn member() -> MemberView {
        let spec: EtcdMemberSpec = serde_json::from_value(serde_json::json!({
            "cluster": "demo", "clusterUid": "c-1", "serial": 1, "version": "3.6.16", "image": "etcd",
        }))
        .unwrap();
        let identity = Identity { uid: "m-1".into(), ..Identity::default() };
        MemberView { identity, object: EtcdMember::new("demo-a", spec) }
    }

    fn pod(phase: &str) -> PodView {
        let identity = Identity { cluster: Some("demo".into()), ..Identity::default() };
        PodView { identity, owner: Some("m-1".into()), phase: phase.into(), ..PodView::default() }
    }

    fn pvc(cluster: &str, deleting: bool) -> PvcView {
        let identity = Identity { deleting, cluster: Some("demo".into()), ..Identity::default() };
        PvcView { identity, cluster_uid: Some(cluster.into()), ..PvcView::default() }
    }

    fn actions(pod: Option<PodView>, pvc: Option<PvcView>, started: bool) -> Vec<MemberPlan> {
        decide(&member(), pod.as_ref(), pvc.as_ref(), started)
    }

    #[test]
    fn missing_objects_are_created() {
        let own_pvc = || Some(pvc("c-1", false));
        assert_eq!(actions(None, None, false), [MemberPlan::MakeClaim, MemberPlan::MakePod]);
        assert_eq!(actions(None, own_pvc(), true), [MemberPlan::MakePod]);
        assert_eq!(actions(Some(pod("Running")), own_pvc(), true), []);
        let pod = |phase, deleting, released| {
            let pod = pod(phase);
            PodView { identity: Identity { deleting, ..pod.identity }, released, ..pod }
        };
        for (pod, is_deleted) in [
            (pod("Failed", false, false), true),
            (pod("Succeeded", true, false), true),
            (pod("Running", true, false), false),
            // A finalizer holds the Pod, so deleting it again has no effect.
            (pod("Succeeded", true, true), false),
        ] {
            let actions = actions(Some(pod.clone()), own_pvc(), true);
            assert_eq!(matches!(&actions[..], [MemberPlan::DeletePod { .. }]), is_deleted, "{pod:?}");
        }
    }

    #[test]
    fn a_pod_waits_only_for_immediate_binding() {
        let second = Duration::from_secs(1);
        assert_eq!(time_to_bind("Immediate", second), Some(9 * second));
        assert_eq!(time_to_bind("Immediate", 10 * second), None, "the Pod's status shows the cause");
        assert_eq!(time_to_bind("WaitForFirstConsumer", second), None, "binding needs the Pod");
    }

    #[test]
    fn a_lost_volume_is_not_replaced_by_an_empty_volume() {
        assert_eq!(actions(None, None, true), []);
        assert_eq!(actions(None, Some(pvc("c-1", true)), true), []);
        assert_eq!(
            actions(None, Some(pvc("c-0", false)), false),
            [],
            "another cluster's volume is not mounted"
        );
    }

    #[test]
    fn an_object_that_lost_its_label_is_read_and_relabeled() {
        let (mut pod, mut pvc) = (pod("Running"), pvc("c-1", false));
        let doubt = |pod: &PodView, pvc: Option<&PvcView>, started| {
            needs_live_read(&member(), Some(pod), pvc, started)
        };
        assert!(!doubt(&pod, Some(&pvc), true) && !doubt(&pod, None, false));
        assert!(doubt(&pod, None, true), "the cache alone does not prove that a volume is lost");
        pod.identity.cluster = None;
        assert!(doubt(&pod, Some(&pvc), true));
        assert_eq!(actions(Some(pod.clone()), Some(pvc.clone()), true), [MemberPlan::LabelPod]);
        pvc.identity.cluster = None;
        assert_eq!(
            actions(Some(pod.clone()), Some(pvc), true),
            [MemberPlan::LabelClaim, MemberPlan::LabelPod]
        );
        let nameless = PvcView { cluster_uid: None, ..super::tests::pvc("c-1", false) };
        assert_eq!(actions(None, Some(nameless), true), [MemberPlan::LabelClaim, MemberPlan::MakePod]);
        let foreign = PodView { owner: Some("other".into()), ..pod };
        assert!(doubt(&foreign, None, false), "no watch reports the deletion of this Pod");
        assert_eq!(actions(Some(foreign), Some(super::tests::pvc("c-1", false)), true), []);
    }

    #[test]
    fn nothing_is_created_for_a_discarded_member_or_over_a_foreign_pod() {
        let mut gone = member();
        gone.object.spec.discarded = true;
        assert_eq!(decide(&gone, None, None, false), []);
        let foreign = PodView { owner: Some("other".into()), ..pod("Failed") };
        assert_eq!(actions(Some(foreign), Some(pvc("c-1", false)), true), []);
    }
}
