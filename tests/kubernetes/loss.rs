//! Loss of Pods, volumes and data: automatic restarts, member replacement, and the report of quorum loss.

use kube::ResourceExt;
use quorate_plan::status::ClusterStatus;
use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, tag};

use crate::{consistency::assert_one_state, load_report::unplanned};

/// Returns a check that three members are ready and that `name` is among them, or is not if `present` is false.
pub fn all_ready(name: &str, present: bool) -> impl Fn(&ClusterStatus) -> bool {
    move |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().any(|member| member.name == name) == present
    }
}

#[tag(alone)]
#[test]
fn a_deleted_pod_is_recreated_with_its_data() {
    let namespace = TestNamespace::with_cluster("quorate-pod", 3);
    for role in ["follower", "leader"] {
        let name = if role == "leader" {
            namespace.leader()
        } else {
            namespace.follower()
        };
        let before = namespace.pod_uid(&name);
        let load = namespace.load(RATE);
        namespace.delete_pod(&name);
        let elapsed = namespace.wait("demo", "the Pod is recreated", |status| {
            let uid = namespace.pod_uid(&name);
            uid.is_some() && uid != before && all_ready(&name, true)(status)
        });
        unplanned(&format!("Pod of the {role} deleted"), elapsed, &load.finish());
    }
}

#[tag(write_load)]
#[test]
fn a_member_whose_volume_is_lost_is_replaced() {
    let namespace = TestNamespace::with_cluster("quorate-volume", 3);
    for role in ["follower", "leader"] {
        let name = if role == "leader" {
            namespace.leader()
        } else {
            namespace.follower()
        };
        let load = namespace.load(RATE);
        namespace.delete_with_data(&name);
        let elapsed = namespace.wait("demo", "a new member", all_ready(&name, false));
        unplanned(&format!("Pod and PVC of the {role} deleted"), elapsed, &load.finish());
    }
    assert_one_state(&namespace, "two volumes lost");
    namespace.wait_for_pvcs();
    assert_eq!(namespace.pvcs().len(), 3);
}

#[test]
fn the_loss_of_a_majority_of_volumes_is_reported_and_needs_manual_recovery() {
    let namespace = TestNamespace::with_cluster("quorate-quorum", 3);
    let mut before = namespace.names();
    before.sort();
    namespace.delete_all_with_data(&before[..2]);
    let elapsed = namespace.wait("demo", "QuorumLost", |status| status.is("QuorumLost"));
    println!("quorum loss reported after {:.1} s", elapsed.as_secs_f64());
    std::thread::sleep(SECONDS(10));
    let status = namespace.status("demo");
    let lost = status.condition("QuorumLost").unwrap();
    assert_eq!(lost.reason, "MajorityDataLost", "{lost:?}");
    assert!(
        lost.message.contains("no member is removed or wiped") && lost.message.contains(&before[2]),
        "{lost:?}"
    );
    // The message names the members that lost their data and both ways to recover.
    for expected in [before[0].as_str(), &before[1], "put them in place", "`quorate recover`"] {
        assert!(lost.message.contains(expected), "{expected:?} is not in {lost:?}");
    }
    assert!(!status.is("Available") && !status.is("Ready"), "{status:?}");
    // kubectl deletes the PVCs before the Pods, so the operator may have reserved a successor for a rescue.
    let (admitted, reserved): (Vec<_>, Vec<_>) = namespace
        .members()
        .into_iter()
        .partition(|member| member.spec.admission.is_some());
    assert!(reserved.len() <= 1, "{reserved:?}");
    let mut pvcs = namespace.pvcs();
    pvcs.retain(|pvc| reserved.iter().all(|member| member.name_any() != *pvc));
    let mut members: Vec<_> = admitted.iter().map(ResourceExt::name_any).collect();
    members.sort();
    assert_eq!(members, before, "no member may be removed or added");
    assert_eq!(pvcs, [before[2].clone()], "the remaining PVC must be kept, and no lost PVC may be recreated");
    assert!(
        namespace.events().iter().any(|event| event.contains("MajorityDataLost")),
        "{:?}",
        namespace.events()
    );
}
