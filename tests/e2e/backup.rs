//! Backups on Kubernetes: taken by a Pod, proven, and the beginning of another cluster.

use std::time::Instant;

use kube::{ResourceExt, api::ListParams};
use quorate::{api::EtcdBackup, plan::status::ClusterStatus};
use serde_json::Value;

use crate::{
    adoption::{etcdctl, until},
    common::SECONDS,
    namespace::TestNamespace,
};

const CLAIM: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";

/// A store that nobody can reach. There are keys, so that nobody asks a metadata address for some.
const AWAY: &str = "
apiVersion: v1
kind: Secret
metadata: {name: away}
stringData:
  AWS_ENDPOINT: http://127.0.0.1:1
  AWS_ALLOW_HTTP: 'true'
  AWS_REGION: us-east-1
  AWS_ACCESS_KEY_ID: test
  AWS_SECRET_ACCESS_KEY: a-secret-key
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackup
metadata: {name: nowhere}
spec: {cluster: demo, store: {url: s3://backups/x, secretName: away}}
";

#[test]
fn a_backup_is_proven_and_another_cluster_begins_with_it() {
    let namespace = TestNamespace::new("quorate-backup");
    let kubectl = &namespace.kubectl;
    kubectl.must(&["apply", "--filename", "-"], CLAIM);
    // Under TLS, since nothing is said of it; and every minute, for the end of this test.
    let policy = "backup: {store: {claimName: backups}, schedule: '* * * * *', keep: 1h, continuous: true}";
    namespace.apply_spec("demo", &format!("size: 3\n{policy}"));
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    kubectl.must(&["apply", "--filename", "-"], AWAY);

    let said = namespace.quorate(&["backup", "demo", "--claim", "backups"]);
    let place = format!("/backups/{}/demo/", kubectl.name());
    assert!(said.contains("verified  yes") && said.contains(&place), "{said}");
    let log = || kubectl.run(&["logs", "deployment/demo-recorder"], "").out;
    until("changes are recorded", SECONDS(120), log, |log| log.contains("recording: everything"));
    assert_eq!(etcdctl(&namespace, &["put", "before", "between"]), "OK");
    let found = etcdctl(&namespace, &["get", "before", "--write-out=json"]);
    let revision = serde_json::from_str::<Value>(&found).unwrap()["header"]["revision"].clone();
    assert_eq!(etcdctl(&namespace, &["put", "before", "changed"]), "OK");
    // Changes wait for ten seconds.
    std::thread::sleep(SECONDS(12));

    let from =
        format!("{{store: {{claimName: backups}}, cluster: {}/demo, at: '{revision}'}}", kubectl.name());
    namespace.apply_spec("second", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    let took = namespace.wait_ready("second", 3);
    println!("three members have the data of the backup after {:.1} s", took.as_secs_f64());
    let status = namespace.status("second");
    assert_ne!(status.cluster_id, namespace.status("demo").cluster_id);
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

    // The cluster itself goes back to the backup, and serves until its other data do.
    let time = said.lines().find_map(|line| line.strip_prefix("time      ")).unwrap();
    let (before, took) = (namespace.status("demo"), Instant::now());
    namespace.quorate(&["restore", "demo", "--claim", "backups", "--at", time, "--yes"]);
    println!("the data of three members was replaced after {:.1} s", took.elapsed().as_secs_f64());
    assert_ne!(namespace.status("demo").cluster_id, before.cluster_id);
    assert_eq!(etcdctl(&namespace, &["get", "before", "--print-value-only"]), "kept");
    let left = ["get", "pvc", "--selector=quorate.dev/former-data-of=demo", "--output=name"];
    assert_eq!(kubectl.must(&left, "").lines().count(), 3, "the former volumes are set aside");

    let failed = |backup: &Option<EtcdBackup>| {
        backup.as_ref().and_then(|one| one.status.as_ref()).is_some_and(|status| status.is("Failed"))
    };
    let look = || namespace.wait_for(namespace.api::<EtcdBackup>().get_opt("nowhere")).unwrap();
    let backup = until("the store that is away was told", SECONDS(240), look, failed).unwrap();
    let message = &backup.status.unwrap().conditions[0].message;
    assert!(message.contains("s3://backups") && !message.contains("a-secret-key"), "{message}");
    let all =
        || namespace.wait_for(namespace.api::<EtcdBackup>().list(&ListParams::default())).unwrap().items;
    let proven = |all: &Vec<EtcdBackup>| {
        let proven = |one: &EtcdBackup| one.status.as_ref().is_some_and(|status| status.verified);
        all.iter().any(|one| one.labels().contains_key("quorate.dev/scheduled") && proven(one))
    };
    until("the schedule made a backup that was proven", SECONDS(240), all, proven);
    let ready = |status: &ClusterStatus| status.ready_members;
    assert_eq!(ready(&namespace.status("demo")), 3, "the cluster was not disturbed");
}
