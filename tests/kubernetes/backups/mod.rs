//! Backups on Kubernetes: creation, verification, and restore into a new or an existing cluster.

mod encryption;
mod keys;
mod pods;
pub mod restores;
pub mod timelines;
mod velero;

use std::{net::UdpSocket, path::Path, time::Instant};

use kube::{ResourceExt, api::ListParams};
use quorate_api::EtcdBackup;
use quorate_backup::pod::REFUSED;
use quorate_kubernetes::labels;
use quorate_test::{
    SECONDS,
    cloud::Cloud,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{PVC, UNREACHABLE_STORE, namespace::TestNamespace},
    tag,
};
use serde_json::Value;

use crate::migration::adoption::{etcdctl, until};

const UNREACHABLE_BACKUP: &str = "
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackup
metadata: {name: nowhere}
spec: {cluster: demo, store: {url: s3://backups/x, secretName: away}}
";

/// A scheduled backup that fails immediately because its Pod template is invalid.
const INVALID_BACKUP: &str = "
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackup
metadata: {name: unfit-NUMBER, labels: {quorate.dev/scheduled: 'true'}}
spec: {cluster: demo, store: {claimName: backups}, podTemplate: {spec: {nodeSelektor: {}}}}
";

#[tag(slow)]
#[test]
fn a_backup_is_verified_and_bootstraps_another_cluster() {
    let namespace = TestNamespace::new("quorate-backup");
    let kubectl = &namespace.kubectl;
    kubectl.must(&["apply", "--filename", "-"], PVC);
    // TLS is enabled by default. The end of this test needs the schedule to run every minute.
    let policy = "backup: {store: {claimName: backups}, schedule: '* * * * *', keep: 1h, continuous: true}";
    namespace.apply_spec("demo", &format!("size: 3\n{policy}"));
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    // One more than the number of failed backups that a schedule keeps.
    for number in 0..4 {
        kubectl.must(&["apply", "--filename", "-"], &INVALID_BACKUP.replace("NUMBER", &number.to_string()));
    }

    let output = namespace.quorate(&["backup", "demo"]);
    let location = format!("/backups/{}/demo/", kubectl.name());
    assert!(output.contains("verified  yes") && output.contains(&location), "{output}");
    let log = || {
        kubectl
            .run(&["logs", "--selector=quorate.dev/records=demo", "--container=backup"], "")
            .out
    };
    until("changes are recorded", log, |log| log.contains("recording changes, the change log is up to date"));
    assert_eq!(etcdctl(&namespace, &["put", "before", "between"]), "OK");
    let found = etcdctl(&namespace, &["get", "before", "--write-out=json"]);
    let revision = serde_json::from_str::<Value>(&found).unwrap()["header"]["revision"].clone();
    assert_eq!(etcdctl(&namespace, &["put", "before", "changed"]), "OK");
    // The recorder buffers changes for ten seconds.
    std::thread::sleep(SECONDS(12));

    let from =
        format!("{{store: {{claimName: backups}}, cluster: {}/demo, at: '{revision}'}}", kubectl.name());
    namespace.apply_spec("second", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    let elapsed = namespace.wait_ready("second", 3);
    println!("restored the backup into three members after {:.1} s", elapsed.as_secs_f64());
    let status = namespace.status("second");
    assert_ne!(status.cluster_id, namespace.status("demo").cluster_id);
    let restored = &status.condition("Restored").unwrap().message;
    assert!(restored.contains(&format!("revision {revision}")), "{restored}");
    for member in &status.members {
        let exec = [
            "exec",
            &member.name,
            "--container=etcd",
            "--",
            "etcdctl",
            "get",
            "before",
            "--print-value-only",
        ];
        assert_eq!(kubectl.must(&exec, "").trim(), "between", "{}", member.name);
    }

    kubectl.must(&["delete", "etcd", "second", "--wait=false"], "");

    // The operator withdraws a request to restore a backup that does not exist, also without the command.
    let members = namespace.names();
    let request = r#"quorate.dev/replace-data={"asked": "now", "from": {"store": {"claimName": "backups", "path": "none"}}}"#;
    kubectl.must(&["annotate", "etcd", "demo", request], "");
    let annotations =
        || kubectl.must(&["get", "etcd", "demo", "--output=jsonpath={.metadata.annotations}"], "");
    until("the request is withdrawn", annotations, |all| {
        all.contains(REFUSED) && !all.contains(r#"/replace-data":"#)
    });
    namespace.wait_ready("demo", 3);
    let phase = || kubectl.must(&["get", "etcd", "demo", "--output=jsonpath={.status.restore.phase}"], "");
    until("the status reports the withdrawal", phase, |phase| phase == "Withdrawn");
    until("only the previous members are left", || namespace.names(), |names| *names == members);

    // Restore in place. The cluster keeps serving until a member serves the restored data.
    let time = output.lines().find_map(|line| line.strip_prefix("time      ")).unwrap();
    let (before, elapsed) = (namespace.status("demo"), Instant::now());
    let restored = namespace.quorate(&["restore", "demo", "--at", time, "--yes"]);
    assert_eq!(phase(), "Completed");
    println!("the data of three members was replaced after {:.1} s", elapsed.elapsed().as_secs_f64());
    assert!(restored.contains(&format!("restored  {location}")), "{restored}");
    assert_ne!(namespace.status("demo").cluster_id, before.cluster_id);
    assert_eq!(etcdctl(&namespace, &["get", "before", "--print-value-only"]), "kept");
    let left = ["get", "pvc", "--selector=quorate.dev/former-data-of=demo", "--output=name"];
    assert_eq!(kubectl.must(&left, "").lines().count(), 3, "the previous volumes must be kept");

    let all = || {
        namespace
            .wait_for(namespace.api::<EtcdBackup>().list(&ListParams::default()))
            .unwrap()
            .items
    };
    let verified = |all: &Vec<EtcdBackup>| {
        let verified = |one: &EtcdBackup| one.status.as_ref().is_some_and(|status| status.verified);
        all.iter()
            .any(|object| object.labels().contains_key("quorate.dev/scheduled") && verified(object))
    };
    until("a scheduled backup was verified", all, verified);
    assert!(all().iter().filter(|object| object.name_any().starts_with("unfit")).count() <= 3);
    namespace.wait("demo", "backed up and recorded", |status| {
        status.is("BackedUp") && status.is("Recording") && status.backup.is_some()
    });

    namespace.apply_spec("demo", "size: 3");
    let recorders = || kubectl.must(&["get", "pods", "--selector=quorate.dev/records", "--output=name"], "");
    until("the recorder was deleted", recorders, String::is_empty);
    let over = |one: &EtcdBackup| one.status.as_ref().is_some_and(|status| status.is_over());
    until("no backup is running", all, |all| all.iter().all(over));
    kubectl.must(&["apply", "--filename", "-"], &[UNREACHABLE_STORE, UNREACHABLE_BACKUP].join("---"));
    namespace.wait("demo", "the unreachable store is reported", |status| {
        // Without spec.backup, the condition is absent until a backup has ended. A scheduled backup may have failed
        // too, if the restore removed its members.
        status.condition("BackedUp").is_some_and(|condition| {
            condition.status == "False" && condition.message.contains("s3://backups")
        })
    });
    let status = namespace.status("demo");
    let message = &status.condition("BackedUp").unwrap().message;
    assert!(!message.contains("a-secret-key"), "{message}");
    assert!(status.is("Ready") && status.condition("Recording").is_none(), "{status:?}");

    namespace.delete_all_with_data(&namespace.names());
    namespace.wait("demo", "the PVCs from before the restore are offered", |status| {
        status
            .condition("QuorumLost")
            .is_some_and(|lost| members.iter().all(|pvc| lost.message.contains(pvc)))
    });
}

/// Serves the buckets in `dir` to the Pods. Returns the server, and the manifest of the Secret `s3` for it.
pub fn s3(namespace: &TestNamespace, dir: &Path) -> (Cloud, String) {
    let operator = ["get", "pods", "--all-namespaces", "--selector=app.kubernetes.io/name=quorate"];
    let addresses = namespace
        .kubectl
        .must(&[&operator[..], &["--output=jsonpath={..podIP}"]].concat(), "");

    // Find this machine's address in the Pod network. Connecting a UDP socket sends no packet.
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect((addresses.split_whitespace().next().unwrap(), 2379)).unwrap();
    let cloud = Cloud::versitygw(&socket.local_addr().unwrap().ip().to_string(), dir);
    let settings = Value::from_iter(cloud.settings());
    (cloud, format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s3}}\nstringData: {settings}\n"))
}

#[tag(soak, object_store)]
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
#[tag(soak)]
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
