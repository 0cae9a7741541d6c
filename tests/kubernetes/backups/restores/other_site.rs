//! Extra backups at one site, and a restore from a replica of the bucket at another.

use std::process::Command;

use quorate_test::{
    SECONDS,
    kubernetes::{namespace::TestNamespace, operator},
    tag,
};

use crate::{backups::s3, migration::adoption::etcdctl};

#[tag(soak, object_store)]
#[test]
fn a_cluster_waits_for_the_replica_and_starts_from_an_extra_backup() {
    let (home, other) =
        (TestNamespace::with_cluster("quorate-site-a", 3), TestNamespace::new("quorate-site-b"));
    let buckets = tempfile::tempdir().unwrap();
    let (_cloud, secret) = s3(&home, buckets.path());
    for site in [&home, &other] {
        site.kubectl.must(&["apply", "--filename", "-"], &secret);
    }
    let store = |prefix: &str| format!("store: {{url: s3://backups/{prefix}, secretName: s3}}");
    let policy = "schedule: 0 0 29 2 *, continuous: true, extraBackups: {afterBytes: 20000, minInterval: 1s, keep: 1s}";
    home.apply("demo", &format!("size: 3\nbackup: {{{}, {policy}}}", store("a")));
    let from = format!("{{{}, cluster: {}/demo}}", store("replica"), home.kubectl.name());
    other.apply("demo", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    home.wait("demo", "changes are recorded", |status| status.is("Recording"));

    for revision in [2, 3] {
        etcdctl(&home, &["put", "large", &"x".repeat(20_000)]);
        home.wait("demo", "an extra backup is verified", |status| {
            status.backup.as_ref().is_some_and(|backup| backup.revision == revision)
        });
    }
    etcdctl(&home, &["put", "key", "last"]);
    let series = format!(
        r#"quorate_backup_backlog_revisions{{etcd_namespace="{}",etcd_cluster="demo"}} 1"#,
        home.kubectl.name()
    );
    let is_published = |_: &_| {
        std::thread::sleep(SECONDS(2));
        operator::metrics(&home.kubectl).lines().any(|line| line == series)
    };
    // An idle cluster is reconciled only once a minute.
    home.wait_up_to("demo", "the backlog is published", SECONDS(480), is_published);
    let extra = home
        .kubectl
        .must(&["get", "etcdbackups", "--selector=quorate.dev/extra", "--output=name"], "");
    assert_eq!(extra.lines().count(), 2, "{extra}");
    let listed: serde_json::Value =
        serde_json::from_str(&home.quorate(&["backup", "list", "-o", "json"])).unwrap();
    let revisions: Vec<_> = listed["backups"]
        .as_array()
        .unwrap()
        .iter()
        .map(|backup| backup["revision"].clone())
        .collect();
    assert_eq!(revisions, [1, 3], "the first extra backup has expired");
    home.kubectl.must(&["delete", "etcd", "demo", "--cascade=foreground"], "");

    let refused = |cause: &str| {
        other.wait("demo", cause, |status| {
            assert_eq!(status.cluster_id, None, "the cluster must not start");
            status
                .operation
                .as_ref()
                .is_some_and(|operation| operation.reason.contains(cause))
        })
    };
    let replicate = |script: &str| {
        let status = Command::new("sh")
            .args(["-ec", script])
            .current_dir(buckets.path().join("backups"))
            .status();
        assert!(status.unwrap().success());
    };
    refused("no backup");
    replicate("cp -a a partial; find partial -name snapshot.db -delete; mv partial replica");
    refused("snapshot.db is missing");
    replicate("cp -a a complete; mv replica partial; mv complete replica");
    other.wait_ready("demo", 3);
    assert_eq!(etcdctl(&other, &["get", "key", "--print-value-only"]), "last");
    let restored = other.status("demo").condition("Restored").unwrap().message.clone();
    assert!(restored.contains("revision 3) plus the change log up to revision 4"), "{restored}");
}
