//! A restore on Kubernetes returns the right data or refuses, and the status shows what the store can restore.

use std::fs;

use quorate_backup::pod::REFUSED;
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};
use quorate_test::{
    SECONDS,
    kubernetes::{PVC, namespace::TestNamespace},
    tag,
};

use super::{restores::requests::refused, s3};
use crate::migration::adoption::{etcdctl, until};

/// A schedule that is due only on a leap day, so that the tests decide when backups are taken.
pub const RARELY: &str = "schedule: '0 3 29 2 *'";

/// Deletes the cluster `demo` and its volumes.
pub fn lose(namespace: &TestNamespace) {
    namespace.kubectl.must(&["delete", "etcd", "demo", "--cascade=foreground"], "");
    namespace
        .kubectl
        .must(&["delete", "pvc", "--selector=quorate.dev/cluster=demo"], "");
}

pub fn request_check(namespace: &TestNamespace, value: &str) {
    let annotation = format!("quorate.dev/check-backups={value}");
    namespace
        .kubectl
        .must(&["annotate", "etcd", "demo", "--overwrite", &annotation], "");
}

pub fn recorders(namespace: &TestNamespace) -> String {
    namespace
        .kubectl
        .must(&["get", "pods", "--selector=quorate.dev/records=demo", "--output=name"], "")
}

/// Waits until the recorder has its base backup, and a check has found that backup.
pub fn wait_restorable(namespace: &TestNamespace) {
    let args = ["logs", "--selector=quorate.dev/records=demo", "--container=backup", "--tail=-1"];
    until(
        "changes are recorded",
        || namespace.kubectl.run(&args, "").out,
        |log| log.contains("recording changes"),
    );
    request_check(namespace, "recording");
    namespace.wait("demo", "a restorable range", |status| {
        status.holds(ConditionType::BackedUp) && has_range(status)
    });
}

/// Requests checks of the store until one finds `revision`, which the recorder may still be buffering.
pub fn wait_restorable_until(namespace: &TestNamespace, revision: i64) {
    namespace.wait_up_to("demo", "the revision is restorable", SECONDS(480), |status| {
        let Some(range) = status.backup.as_ref().and_then(|backup| backup.restorable.as_ref()) else {
            return false;
        };
        request_check(namespace, &range.checked);
        range.until_revision >= revision
    });
}

pub fn has_range(status: &ClusterStatus) -> bool {
    status.backup.as_ref().is_some_and(|backup| backup.restorable.is_some())
}

#[tag(oldest, slow)]
#[test]
fn one_manifest_starts_empty_and_restores_the_last_write_after_a_disaster() {
    let namespace = TestNamespace::new("quorate-gitops");
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    let store = "store: {claimName: backups}";
    let spec = format!(
        "size: 3\nbootstrap: {{from: {{{store}, optional: true}}}}\nbackup: {{{store}, {RARELY}, continuous: true}}"
    );
    namespace.apply("demo", &spec);
    namespace.wait_ready("demo", 3);
    assert!(!namespace.status("demo").holds(ConditionType::Restored));
    wait_restorable(&namespace);

    let (id, members, pods) =
        (namespace.status("demo").cluster_id.unwrap(), namespace.names(), namespace.pod_uids());
    let output = refused(&namespace, &["restore", "demo", "--at", "9999", "--yes"]);
    assert!(
        output.contains(REFUSED) && output.contains("9999") && output.contains("was not changed"),
        "{output}"
    );
    until("only the previous members are left", || namespace.names(), |names| *names == members);
    assert_eq!((namespace.pod_uids(), namespace.members().len()), (pods, 3));
    namespace.wait_ready("demo", 3);

    // The recorder still buffers this write when the members stop.
    assert_eq!(etcdctl(&namespace, &["put", "last", "kept"]), "OK");
    namespace.apply("demo", &format!("{spec}\nasleep: true"));
    namespace
        .wait("demo", "asleep", |status| status.reason(ConditionType::Recording) == Some(Reason::Asleep));
    until("the recorder is gone", || recorders(&namespace), String::is_empty);
    let listed = namespace.quorate(&["backup", "list", "demo"]);
    assert!(listed.contains(&id), "{listed}");
    let listed = namespace.quorate(&["backup", "list", "demo", "-o", "json"]);
    assert!(listed.contains(&format!("\"timeline\": \"{id}\"")), "{listed}");
    until("no Pod is left", || namespace.pods(), Vec::is_empty);

    lose(&namespace);
    namespace.apply("demo", &spec);
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["get", "last", "--print-value-only"]), "kept");
}

#[tag(soak, oldest)]
#[test]
fn an_unset_version_follows_the_backup() {
    let namespace = TestNamespace::new("quorate-follow");
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    let store = "store: {claimName: backups}";
    let spec = format!(
        "size: 3\nbootstrap: {{adopt: true, from: {{{store}, optional: true}}}}\nbackup: {{{store}, {RARELY}}}"
    );
    namespace.apply_spec("demo", &format!("{spec}\nversion: 3.7.5"));
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["put", "key", "kept"]), "OK");
    namespace.quorate(&["backup", "demo"]);

    lose(&namespace);
    namespace.apply_spec("demo", &spec);
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.status("demo").version.as_deref(), Some("3.7.5"));
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}

#[tag(gate, slow)]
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

#[tag(soak, object_store)]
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
