//! Data is given up only if it is proven to be lost or damaged.

use std::fs;

use quorate_test::{
    SECONDS,
    corruption::duplicate_child,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{namespace::TestNamespace, pressure::write_values},
    tag,
};

use super::moves::wait_until_replaced;
use crate::{
    consistency::assert_one_state,
    helpers::{assert_key_is_kept, cluster, linger, wait_for},
    load_report::planned,
    migration::adoption::until,
    storage::volume_dir,
};

/// Frequent snapshots make a database stale after a few writes.
const SPEC: &str = "size: 3\netcd: {snapshotCount: 10}";

#[tag(gate, slow)]
#[test]
fn a_member_is_replaced_only_if_its_data_is_damaged_or_declared_lost() {
    let namespace = cluster("quorate-damaged", SPEC);

    a_damaged_database_is_named_and_replaced(&namespace);
    a_user_who_cannot_read_the_data_stops_the_update_and_the_member_returns(&namespace);
    deleting_the_pvc_of_a_member_that_cannot_start_declares_its_data_lost(&namespace);
}

/// Expects a new cluster, and damages the database of each member in another way.
fn a_damaged_database_is_named_and_replaced(namespace: &TestNamespace) {
    let names = namespace.names();
    let database = |member: &str| volume_dir(namespace, member).join("data/member/snap/db");
    let stale = fs::read(database(&names[0])).unwrap();

    // The keys fill several pages, and cause snapshots that the stale database lacks.
    assert_eq!(write_values(namespace, 200, 32), 200);
    assert_one_state(namespace, "before the damage");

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
        wait_until_replaced(namespace, std::slice::from_ref(member));
        until(expected, || namespace.events(), |events| events.iter().any(|event| event.contains(expected)));
    }
    assert_key_is_kept(namespace);
}

/// Runs a member as a user who lacks the permission for its files.
fn a_user_who_cannot_read_the_data_stops_the_update_and_the_member_returns(namespace: &TestNamespace) {
    namespace.wait_for_pvcs();
    let pvcs = namespace.pvcs();
    let pods = namespace.pod_uids();

    namespace
        .apply("demo", &format!("{SPEC}\npodTemplate: {{spec: {{securityContext: {{runAsUser: 1001}}}}}}"));
    wait_for(namespace, "SpecApplied", &["RolloutStopped", "Permission denied", "user 65532", "user 1001"]);
    namespace
        .wait("demo", "the member has returned to its previous user", |status| status.members_are_ready());

    namespace.apply("demo", SPEC);
    namespace.wait_applied();
    assert_eq!(namespace.pvcs(), pvcs);
    assert_eq!(namespace.pod_uids().iter().filter(|uid| pods.contains(uid)).count(), 2);
    assert_key_is_kept(namespace);
}

/// Corrupts a file of the guard, which proves nothing about etcd's data.
fn deleting_the_pvc_of_a_member_that_cannot_start_declares_its_data_lost(namespace: &TestNamespace) {
    let member = namespace.follower();
    fs::write(volume_dir(namespace, &member).join("quorate.json"), "{").unwrap();
    namespace.kubectl.must(&["delete", "pod", &member], "");
    wait_for(namespace, "Degraded", &["quorate.json is corrupt"]);
    linger();
    assert!(namespace.names().contains(&member));

    namespace.kubectl.must(&["delete", "pvc", &member, "--wait=false"], "");
    wait_until_replaced(namespace, &[member]);
    assert_key_is_kept(namespace);
}

fn limit_pvcs(namespace: &TestNamespace) {
    namespace
        .kubectl
        .must(&["create", "quota", "team", "--hard=persistentvolumeclaims=0"], "");
    let enforced = "--for=jsonpath={.status.hard.persistentvolumeclaims}=0";
    namespace
        .kubectl
        .must(&["wait", "resourcequota/team", enforced, TIMEOUT_FLAG], "");
}

#[tag(soak, write_load)]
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

#[tag(soak)]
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
