//! What keeps a known member there: its claim and its Pod. Pure, and ignorant of etcd, so that a deleted Pod is back in
//! milliseconds, whatever else is going on.

use std::time::Duration;

use crate::cache::{
    cached::{ClaimView, MemberView, PodView},
    store::Identity,
};

/// One thing to do for a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberPlan {
    /// Make its claim.
    MakeClaim,
    /// Make its Pod.
    MakePod,
    /// Give its Pod back the labels of its cluster, by which peers, clients and the watches find it.
    LabelPod,
    /// The same for its claim.
    LabelClaim,
    /// Delete its Pod, which ended for good, at once: another one takes its place.
    DeletePod {
        /// Why.
        why: String,
    },
}

/// Whether the watches can't tell what there is of a member: they don't see an object whose label was removed, and whoever
/// believes them would take its volume for lost.
pub fn in_doubt(
    member: &MemberView,
    pod: Option<&PodView>,
    claim: Option<&ClaimView>,
    started: bool,
) -> bool {
    let unseen = |identity: &Identity| identity.cluster.is_none();
    let missing = started && claim.is_none() && !ephemeral(member);
    missing || pod.is_some_and(|pod| unseen(&pod.identity)) || claim.is_some_and(|one| unseen(&one.identity))
}

fn ephemeral(member: &MemberView) -> bool {
    member.object.spec.storage.as_ref().is_some_and(|storage| storage.empty_dir.is_some())
}

/// What is missing of a member. `started` says whether etcd ever ran on its volume: then no empty volume is made in the
/// place of a lost one, because an emptied voter would vote again about what it forgot.
pub fn decide(
    member: &MemberView,
    pod: Option<&PodView>,
    claim: Option<&ClaimView>,
    started: bool,
) -> Vec<MemberPlan> {
    let spec = &member.object.spec;
    if spec.discarded || member.identity.deleting {
        return Vec::new();
    }
    let mut acts = Vec::new();
    match claim {
        _ if ephemeral(member) => {}
        // It goes, and the Pod with it would only hold it up.
        Some(claim) if claim.identity.deleting => return Vec::new(),
        // Another cluster's, or a former one's: the member says so, and nothing is mounted.
        Some(claim) if claim.is_of_another(&spec.cluster_uid) => return Vec::new(),
        Some(claim) if claim.identity.cluster.is_none() || claim.cluster_uid.is_none() => {
            acts.push(MemberPlan::LabelClaim);
        }
        Some(_) => {}
        None if started => return Vec::new(),
        None => acts.push(MemberPlan::MakeClaim),
    }
    match pod {
        None => acts.push(MemberPlan::MakePod),
        Some(pod) if pod.owner.as_ref() != Some(&member.identity.uid) => {}
        // The kubelet would take it away too, but only after it has cleared up behind it, a second or more later.
        Some(pod) if pod.ended() && !pod.released => acts.push(MemberPlan::DeletePod {
            why: pod.message.clone().unwrap_or_else(|| format!("it is {}", pod.phase)),
        }),
        Some(pod) if pod.identity.deleting => {}
        Some(pod) if pod.identity.cluster.is_none() => acts.push(MemberPlan::LabelPod),
        Some(_) => {}
    }
    acts
}

/// How long a Pod waits for a new volume. After that it is made all the same: what Kubernetes says of it tells people why
/// there is none.
const BINDING: Duration = Duration::from_secs(10);

/// How long a Pod is to wait yet for a claim that is not bound, by its class's `volumeBindingMode`; `None` when it is made
/// now. Where claims are bound before anybody uses them, the scheduler may send a Pod to its node a moment before the
/// kubelet sees the claim bound, and then the kubelet tries it again only ten seconds or more later.
pub fn time_to_bind(mode: &str, waited: Duration) -> Option<Duration> {
    BINDING.checked_sub(waited).filter(|left| mode == "Immediate" && !left.is_zero())
}

#[cfg(test)]
mod tests {
    use quorate_api::{EtcdMember, EtcdMemberSpec};

    use super::*;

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

    fn claim(cluster: &str, deleting: bool) -> ClaimView {
        let identity = Identity { deleting, cluster: Some("demo".into()), ..Identity::default() };
        ClaimView { identity, cluster_uid: Some(cluster.into()), ..ClaimView::default() }
    }

    fn acts(pod: Option<PodView>, claim: Option<ClaimView>, started: bool) -> Vec<MemberPlan> {
        decide(&member(), pod.as_ref(), claim.as_ref(), started)
    }

    #[test]
    fn what_is_missing_is_made() {
        let own = || Some(claim("c-1", false));
        assert_eq!(acts(None, None, false), [MemberPlan::MakeClaim, MemberPlan::MakePod]);
        assert_eq!(acts(None, own(), true), [MemberPlan::MakePod]);
        assert_eq!(acts(Some(pod("Running")), own(), true), []);
        let pod = |phase, deleting, released| {
            let pod = pod(phase);
            PodView { identity: Identity { deleting, ..pod.identity }, released, ..pod }
        };
        for (pod, goes) in [
            (pod("Failed", false, false), true),
            (pod("Succeeded", true, false), true),
            (pod("Running", true, false), false),
            // It is held by a finalizer, and nothing that is asked again makes it go.
            (pod("Succeeded", true, true), false),
        ] {
            let acts = acts(Some(pod.clone()), own(), true);
            assert_eq!(matches!(&acts[..], [MemberPlan::DeletePod { .. }]), goes, "{pod:?}");
        }
    }

    #[test]
    fn a_pod_waits_for_a_volume_that_comes_by_itself() {
        let second = Duration::from_secs(1);
        assert_eq!(time_to_bind("Immediate", second), Some(9 * second));
        assert_eq!(time_to_bind("Immediate", 10 * second), None, "people are to see why");
        assert_eq!(time_to_bind("WaitForFirstConsumer", second), None, "it comes for the Pod");
    }

    #[test]
    fn no_empty_volume_takes_the_place_of_a_lost_one() {
        assert_eq!(acts(None, None, true), []);
        assert_eq!(acts(None, Some(claim("c-1", true)), true), []);
        assert_eq!(
            acts(None, Some(claim("c-0", false)), false),
            [],
            "another cluster's volume is not mounted"
        );
    }

    #[test]
    fn what_lost_its_label_is_looked_for_and_gets_it_back() {
        let (mut pod, mut claim) = (pod("Running"), claim("c-1", false));
        let doubt = |pod: &PodView, claim: Option<&ClaimView>, started| {
            in_doubt(&member(), Some(pod), claim, started)
        };
        assert!(!doubt(&pod, Some(&claim), true) && !doubt(&pod, None, false));
        assert!(doubt(&pod, None, true), "a volume is not taken for lost on the word of a watch");
        pod.identity.cluster = None;
        assert!(doubt(&pod, Some(&claim), true));
        assert_eq!(acts(Some(pod.clone()), Some(claim.clone()), true), [MemberPlan::LabelPod]);
        claim.identity.cluster = None;
        assert_eq!(
            acts(Some(pod.clone()), Some(claim), true),
            [MemberPlan::LabelClaim, MemberPlan::LabelPod]
        );
        let nameless = ClaimView { cluster_uid: None, ..super::tests::claim("c-1", false) };
        assert_eq!(acts(None, Some(nameless), true), [MemberPlan::LabelClaim, MemberPlan::MakePod]);
        let foreign = PodView { owner: Some("other".into()), ..pod };
        assert!(doubt(&foreign, None, false), "nobody else tells when it is gone");
        assert_eq!(acts(Some(foreign), Some(super::tests::claim("c-1", false)), true), []);
    }

    #[test]
    fn nothing_is_made_for_a_member_that_goes_or_in_the_place_of_a_foreign_pod() {
        let mut gone = member();
        gone.object.spec.discarded = true;
        assert_eq!(decide(&gone, None, None, false), []);
        let foreign = PodView { owner: Some("other".into()), ..pod("Failed") };
        assert_eq!(acts(Some(foreign), Some(claim("c-1", false)), true), []);
    }
}
