//! Data is given up only if it is proven to be lost or damaged.

use std::fs;

use quorate_test::{
    SECONDS, corruption::duplicate_child, kubectl::TIMEOUT_FLAG, kubernetes::namespace::TestNamespace, tag,
};

use super::moves::wait_until_replaced;
use crate::{
    helpers::{assert_key_is_kept, cluster, linger, wait_for},
    load_report::planned,
    migration::adoption::until,
    storage::volume_dir,
};

fn limit_pvcs(namespace: &TestNamespace) {
    namespace
        .kubectl
        .must(&["create", "quota", "team", "--hard=persistentvolumeclaims=0"], "");
    let enforced = "--for=jsonpath={.status.hard.persistentvolumeclaims}=0";
    namespace
        .kubectl
        .must(&["wait", "resourcequota/team", enforced, TIMEOUT_FLAG], "");
}

#[tag(gate)]
#[test]
fn a_user_who_cannot_read_the_data_stops_the_update_and_the_member_returns() {
    let namespace = cluster("quorate-user", "size: 3");
    let (pvcs, pods) = (namespace.pvcs(), namespace.pod_uids());
    namespace.apply("demo", "size: 3\npodTemplate: {spec: {securityContext: {runAsUser: 1001}}}");
    wait_for(&namespace, "SpecApplied", &["RolloutStopped", "Permission denied", "user 65532", "user 1001"]);
    namespace
        .wait("demo", "the member has returned to its previous user", |status| status.members_are_ready());
    namespace.apply("demo", "size: 3");
    namespace.wait_applied();
    assert_eq!(namespace.pvcs(), pvcs);
    assert_eq!(namespace.pod_uids().iter().filter(|uid| pods.contains(uid)).count(), 2);
    assert_key_is_kept(&namespace);
}

#[tag(gate)]
#[test]
fn members_on_deleted_pvcs_are_rescued_with_every_key() {
    let namespace = cluster("quorate-rescue", "size: 3");
    let (names, pods) = (namespace.names(), namespace.pod_uids());
    limit_pvcs(&namespace);
    namespace.kubectl.must(&["delete", "pvc", "--all", "--wait=false"], "");
    wait_for(&namespace, "Degraded", &["True", "PVC is being deleted"]);
    // An update or hibernation would delete the Pods.
    for spec in ["size: 3\netcd: {snapshotCount: 5000}", "size: 3\nasleep: true"] {
        namespace.apply("demo", spec);
        linger();
    }
    namespace.apply("demo", "size: 3");
    let status = namespace.status("demo");
    assert!(status.is("Available") && !status.is("Ready") && !status.is("QuorumLost"), "{status:?}");
    for (name, pod) in names.iter().zip(pods) {
        assert!(namespace.evict(name).err.contains("disruption budget"));
        assert_eq!(namespace.pod_uid(name), pod);
    }
    let load = namespace.load(5);
    namespace.kubectl.must(&["delete", "quota", "team"], "");
    wait_until_replaced(&namespace, &names);
    planned("the rescue", &load.finish());
    namespace.wait_for_pvcs();
    assert_key_is_kept(&namespace);
    until("evictions are allowed again", || namespace.evict(&namespace.follower()).ok, |allowed| *allowed);
}

#[tag(gate)]
#[test]
fn deleting_the_pvc_of_a_member_that_cannot_start_declares_its_data_lost() {
    let namespace = cluster("quorate-declared", "size: 3");
    let member = namespace.follower();
    fs::write(volume_dir(&namespace, &member).join("quorate.json"), "{").unwrap();
    namespace.kubectl.must(&["delete", "pod", &member], "");
    wait_for(&namespace, "Degraded", &["quorate.json is corrupt"]);
    linger();
    assert!(namespace.names().contains(&member));
    namespace.kubectl.must(&["delete", "pvc", &member, "--wait=false"], "");
    wait_until_replaced(&namespace, &[member]);
    assert_key_is_kept(&namespace);
}

#[tag(gate)]
#[test]
fn a_damaged_database_is_named_and_replaced() {
    let namespace = cluster("quorate-damaged", "size: 3\netcd: {snapshotCount: 10}");
    let names = namespace.names();
    let database = |member: &str| volume_dir(&namespace, member).join("data/member/snap/db");
    let stale = fs::read(database(&names[0])).unwrap();
    let load = namespace.load(20);
    (0..150).for_each(|_| load.wait_for_write());
    load.finish();
    // Only the two meta pages are left.
    let truncated = fs::read(database(&names[1])).unwrap()[..8192].to_vec();
    let mut corrupt = fs::read(database(&names[2])).unwrap();
    duplicate_child(&mut corrupt);
    for (member, contents, expected) in [
        (&names[0], stale, "failed to recover v3 backend from snapshot"),
        (&names[1], truncated, "its database file is truncated"),
        (&names[2], corrupt, "its database file is corrupt"),
    ] {
        // The running etcd keeps the old file.
        let path = database(member);
        let new = path.with_extension("new");
        fs::write(&new, contents).unwrap();
        std::os::unix::fs::chown(&new, Some(65532), None).unwrap();
        fs::rename(new, path).unwrap();
        namespace.delete_pod(member);
        wait_until_replaced(&namespace, std::slice::from_ref(member));
        until(expected, || namespace.events(), |events| events.iter().any(|event| event.contains(expected)));
    }
    assert_key_is_kept(&namespace);
}

#[tag(gate)]
#[test]
fn pods_that_lost_their_owners_are_replaced_one_at_a_time() {
    let namespace = cluster("quorate-ownerless", "size: 3");
    let (names, pods) = (namespace.names(), namespace.pod_uids());
    namespace
        .kubectl
        .must(&["delete", "etcdmembers", "--all", "--cascade=orphan", "--wait=false"], "");
    namespace.wait_up_to("demo", "all Pods are new", SECONDS(360), |status| {
        let left = namespace.pods();
        assert!(left.len() >= 2, "only {left:?} are left");
        status.is("Ready") && namespace.pod_uids().iter().all(|uid| uid.is_some() && !pods.contains(uid))
    });
    assert_eq!(namespace.names(), names);
    assert_key_is_kept(&namespace);
}
