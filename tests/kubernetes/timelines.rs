//! A restore on Kubernetes returns the right data or refuses, and the status shows what the store can restore.

use quorate_backup::pod::REFUSED;
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};
use quorate_test::{
    SECONDS,
    kubernetes::{PVC, namespace::TestNamespace},
    tag,
};

use crate::{
    adoption::{etcdctl, until},
    restore::refused,
};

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

#[tag(oldest)]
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

#[tag(oldest)]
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
