//! Loss of Pods, volumes and data: automatic restarts, member replacement, and the report of quorum loss.

use std::path::PathBuf;

use kube::ResourceExt;
use quorate_plan::status::ClusterStatus;
use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, tag};

use crate::{
    consistency::assert_one_state,
    load_report::{interrupted, unplanned},
    storage::volume_dir,
};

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

#[tag(gate, write_load)]
#[test]
fn no_acknowledged_write_is_lost_with_a_data_directory_or_with_all_pods() {
    let namespace = TestNamespace::with_cluster("quorate-emptied", 3);

    an_emptied_data_directory_never_loses_an_acknowledged_write(&namespace);
    all_pods_deleted_at_once_come_back_with_the_data(&namespace);
}

/// Writes must resume, and every member must return.
fn all_pods_deleted_at_once_come_back_with_the_data(namespace: &TestNamespace) {
    let load = namespace.load(RATE);
    std::thread::sleep(SECONDS(1));
    let before = namespace.names();
    for name in &before {
        namespace.delete_pod(name);
    }
    let elapsed = namespace.wait("demo", "not available", |status| !status.is("Ready"));
    let elapsed = elapsed + namespace.wait_ready("demo", 3);
    interrupted("all Pods deleted", elapsed, load);
    assert_one_state(namespace, "all Pods deleted");
    assert_eq!(namespace.names(), before, "no member may be replaced");
}

fn empty(dir: &PathBuf) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            std::fs::remove_dir_all(path).unwrap()
        } else {
            std::fs::remove_file(path).unwrap()
        }
    }
}

/// Kills a member's container, so that the kubelet restarts it in the same Pod.
fn kill(member: &str) {
    let pattern = format!("--name={member} ");
    let killed = std::process::Command::new("pkill")
        .args(["-KILL", "-f", "--", &pattern])
        .status()
        .unwrap();
    assert!(killed.success(), "found no process for {member}");
}

/// Expects a new cluster, whose founding members still have their first Pods.
fn an_emptied_data_directory_never_loses_an_acknowledged_write(namespace: &TestNamespace) {
    // The oldest member first, then the leader. Each is replaced before the next volume is emptied.
    for (n, running) in [true, false].into_iter().enumerate() {
        let name = if n == 0 {
            oldest_member(namespace)
        } else {
            namespace.leader()
        };
        let load = namespace.load(RATE);
        std::thread::sleep(SECONDS(1));
        let dir = volume_dir(namespace, &name);
        empty(&dir);
        if !running {
            kill(&name);
        }
        let description = if running {
            "volume emptied while etcd is running"
        } else {
            "volume emptied, etcd killed"
        };
        let elapsed = namespace.wait("demo", description, all_ready(&name, false));
        unplanned(description, elapsed, &load.finish());
        assert_one_state(namespace, description);
    }
}

/// Returns the oldest founding member, which could bootstrap a separate cluster after losing its data.
fn oldest_member(namespace: &TestNamespace) -> String {
    let first = namespace
        .members()
        .into_iter()
        .min_by_key(|member| member.spec.serial)
        .expect("members");
    first.metadata.name.expect("a name")
}
