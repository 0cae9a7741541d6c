//! Further cases of [`crate::timelines`].

use std::fs;

use quorate_backup::pod::REFUSED;
use quorate_plan::status::{ClusterStatus, ConditionType};
use quorate_test::{
    SECONDS,
    kubernetes::{PVC, namespace::TestNamespace},
    tag,
};

use crate::{
    adoption::{etcdctl, until},
    backup::s3,
    restore::refused,
    timelines::{RARELY, has_range, lose, recorders, request_check, wait_restorable},
};

#[tag(gate, object_store)]
#[test]
fn an_empty_cluster_does_not_hide_the_backups_of_a_lost_one() {
    let namespace = TestNamespace::with_cluster("quorate-timelines", 3);
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    assert_eq!(etcdctl(&namespace, &["put", "key", "kept"]), "OK");
    namespace.quorate(&["backup", "demo", "--claim=backups"]);
    let lost = namespace.status("demo").cluster_id.unwrap();
    lose(&namespace);
    namespace.apply("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["put", "heartbeat", "1"]), "OK");
    namespace.quorate(&["backup", "demo", "--claim=backups"]);

    let from = format!("{{store: {{claimName: backups}}, cluster: {}/demo}}", namespace.kubectl.name());
    namespace.apply("second", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    namespace.wait("second", "the restore is refused", |status| {
        status
            .operation
            .as_ref()
            .is_some_and(|condition| condition.reason.contains(REFUSED) && condition.reason.contains(&lost))
    });
    namespace.kubectl.must(&["delete", "etcd", "second", "--wait=false"], "");

    for command in [
        &["restore", "demo", "--yes"][..],
        &["backup", "verify", "demo", "--latest"],
        &["diff", "demo", "--from=2"],
    ] {
        let output = refused(&namespace, &[command, &["--claim=backups"]].concat());
        assert!(output.contains("several timelines") && output.contains(&lost), "{output}");
    }
    let chosen = namespace.quorate(&["backup", "choose", "demo", "--claim=backups"]);
    assert!(chosen.contains(&lost), "the other history is named: {chosen}");
    namespace.quorate(&["backup", "verify", "demo", "--latest", "--claim=backups"]);
    namespace.wait_ready("demo", 3);
    namespace.quorate(&["restore", "demo", "--claim=backups", "--timeline", &lost, "--yes"]);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");

    // The store has learned of that restore without a backup, and ignores the drill that follows it.
    namespace.quorate(&["backup", "keep", "demo", "--claim=backups", "--backup=latest", "--reason=$(HOME)"]);
    namespace.quorate(&["restore", "demo", "--claim=backups", "--drill", "--yes"]);
    assert_eq!(etcdctl(&namespace, &["put", "key", "drill"]), "OK");
    namespace.quorate(&["backup", "demo", "--claim=backups"]);
    let listed = namespace.quorate(&["backup", "list", "demo", "--claim=backups"]);
    assert!(listed.contains("kept: \"$(HOME)\"") && listed.contains("drill, restored from"), "{listed}");
    lose(&namespace);
    namespace.apply("demo", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}

#[tag(gate, object_store)]
#[test]
fn the_status_follows_a_changed_secret_and_an_emptied_store() {
    let namespace = TestNamespace::with_cluster("quorate-store-check", 3);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [(_old, old_secret), (_new, new_secret)] = dirs.each_ref().map(|dir| s3(&namespace, dir.path()));
    let apply = |continuous: bool| {
        let store = "store: {url: s3://backups/etcd, secretName: s3}";
        namespace.apply("demo", &format!("size: 3\nbackup: {{{store}, {RARELY}, continuous: {continuous}}}"));
    };
    let location = |status: &ClusterStatus| status.backup.as_ref().map(|backup| backup.place.clone());
    namespace.kubectl.must(&["apply", "--filename", "-"], &old_secret);
    apply(true);
    wait_restorable(&namespace);
    let first = location(&namespace.status("demo"));
    let listed = namespace.quorate(&["backup", "list", "demo", "-o", "json"]);
    assert!(listed.contains("\"confirmed\": true"), "the recorder finds a second member: {listed}");

    // The kubelet takes up to a minute and a half to update the mounted Secret.
    namespace.kubectl.must(&["apply", "--filename", "-"], &new_secret);
    let prefix = dirs[1].path().join("backups/etcd");
    namespace.wait_up_to("demo", "the recorder writes to the new store", SECONDS(360), |_| prefix.exists());
    request_check(&namespace, "moved");
    namespace.wait_up_to("demo", "the new store is restorable", SECONDS(360), |status| {
        status.holds(ConditionType::BackedUp) && has_range(status) && location(status) != first
    });

    // Without the recorder, nothing repairs the store.
    apply(false);
    until("the recorder is gone", || recorders(&namespace), String::is_empty);
    fs::remove_dir_all(prefix).unwrap();
    request_check(&namespace, "emptied");
    namespace.wait("demo", "the loss is reported", |status| {
        status.get(ConditionType::BackedUp).is_some_and(|reported| reported.is_false()) && !has_range(status)
    });
}
