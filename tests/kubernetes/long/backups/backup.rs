//! Further cases of [`crate::backup`].

use kube::ResourceExt;
use quorate_api::EtcdBackup;
use quorate_kubernetes::labels;
use quorate_test::{kubectl::TIMEOUT_FLAG, kubernetes::namespace::TestNamespace, tag};

use crate::{
    adoption::{etcdctl, until},
    backup::s3,
};

#[tag(gate, object_store)]
#[test]
fn a_backup_in_s3_is_restored_in_another_namespace() {
    let (home, other) =
        (TestNamespace::with_cluster("quorate-s3", 3), TestNamespace::new("quorate-s3-other"));
    let buckets = tempfile::tempdir().unwrap();
    let (_cloud, secret) = s3(&home, buckets.path());
    let store = "store: {url: s3://backups/etcd, secretName: s3}";

    etcdctl(&home, &["put", "kept", "yes"]);
    let backup = format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: EtcdBackup\nmetadata: {{name: now}}\nspec: {{cluster: demo, {store}}}"
    );
    home.kubectl
        .must(&["apply", "--filename", "-"], &format!("{secret}---\n{backup}"));
    home.wait("demo", "a verified backup", |status| status.backup.is_some());
    // Velero restores an object without its status, and the backup must not run again.
    let read = || home.wait_for(home.api::<EtcdBackup>().get("now")).unwrap();
    let finished =
        until("the result is annotated", read, |item| item.annotations().contains_key(labels::RESULT));
    home.kubectl.must(&["delete", "etcdbackup", "now"], "");
    let mut copy = EtcdBackup::new("now", finished.spec.clone());
    copy.annotations_mut().clone_from(finished.annotations());
    home.kubectl
        .must(&["create", "--filename", "-"], &serde_json::to_string(&copy).unwrap());
    home.kubectl
        .must(&["wait", "etcdbackup/now", "--for=condition=Ready", TIMEOUT_FLAG], "");
    assert_eq!(read().status, finished.status);
    let from = format!("{{{store}, cluster: {}/demo}}", home.kubectl.name());
    drop(home);

    other.kubectl.must(&["apply", "--filename", "-"], &secret);
    other.apply("demo", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    other.wait_ready("demo", 3);
    assert_eq!(etcdctl(&other, &["get", "kept", "--print-value-only"]), "yes");
}

/// The message comes from reading the Secret, and not from a Pod that has failed to start.
#[tag(gate, object_store)]
#[test]
fn the_status_names_a_missing_secret_of_the_store() {
    let namespace = TestNamespace::with_cluster("quorate-no-secret", 3);
    let store = "{url: s3://backups/etcd, secretName: missing}";
    namespace.apply(
        "demo",
        &format!("size: 3\nbackup: {{store: {store}, schedule: '0 0 29 2 *', continuous: true}}"),
    );
    namespace.wait("demo", "the Secret is named", |status| {
        ["BackedUp", "Recording"].iter().all(|kind| {
            status.condition(kind).is_some_and(|found| {
                found.is_false() && found.message.contains("Secret missing of the backup store not found")
            })
        })
    });
}
