//! The isolation table in local mode.

use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt, path::Path};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    scenario::isolation::{
        Cluster, Isolated, MISTYPED_KEY, PASSWORD, enables_authentication_despite_a_long_password,
        local::{metrics_address, start},
    },
    tag,
    up::Up,
};

/// The private key in age's own test vectors.
const UNUSED_KEY: &str = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";

#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(local());
}

pub fn local() -> Up {
    Up::prepare(&binary(Minor::V3_6), 3)
}

/// Returns the size of all files below a directory.
fn bytes_in(dir: &Path) -> u64 {
    let size = |path: &Path| {
        if path.is_dir() {
            bytes_in(path)
        } else {
            path.metadata().map_or(0, |file| file.len())
        }
    };
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| size(&entry.path()))
        .sum()
}

#[test]
fn a_mistyped_recipient_stops_backups_instead_of_writing_plain_text() {
    let mut cluster = Cluster::healthy(local());
    cluster.edit_backup(&format!("schedule: '* * * * *', encryption: {{recipients: [{MISTYPED_KEY}]}}"));
    for condition in ["SpecApplied", "BackedUp", "Recording"] {
        cluster.reports(condition, "recipient 1");
    }
    let store = cluster.platform.dir().with_file_name("store");
    let before = bytes_in(&store);
    assert_contains_all(
        &assert_exit_code(&cluster.platform.command(&["backup"]), 3),
        &["backups are stopped", "recipient 1"],
    );
    cluster.survives().writes();
    assert_eq!(cluster.platform.interrupt(), Some(0));
    assert_eq!(bytes_in(&store), before, "something was written to the store");
    let key = store.with_file_name("key.txt");
    fs::write(&key, UNUSED_KEY).unwrap();
    let (key, etcd) = (key.to_str().unwrap(), cluster.platform.binary.path.to_str().unwrap());
    let verified = cluster
        .platform
        .command(&["backup", "verify", "--identity", key, "--etcd", etcd]);
    assert_contains_all(&assert_exit_code(&verified, 3), &["no checked backup is encrypted"]);
    assert_contains_all(&cluster.platform.succeed(&["backup", "list"]), &["ENCODING", "plain"]);
}

#[test]
fn a_bootstrap_source_that_is_down_starts_no_empty_cluster() {
    let mut up = local();
    Isolated::prepare(&mut up);
    up.apply("bootstrap: {from: {store: {url: 's3://backups/etcd'}, optional: true}}", "");
    up.run();
    assert_eq!(up.join(), Some(1));
    assert_contains_all(&up.log(), &["127.0.0.1:1"]);
    assert_eq!(up.processes(), [0; 0]);
}

quorate_test::test_isolation!(local());
quorate_test::test_stores!(local());

#[tag(gate)]
#[test]
fn a_manifest_that_cannot_be_parsed() {
    let mut cluster = Cluster::healthy(local());
    cluster.edit(&["etcd: {"], "").reports("SpecApplied", "cluster.yaml").survives();
    cluster.wait("the change log continues", |status| status.is("Recording"));
    cluster.recovers();
}

#[tag(gate)]
#[test]
fn an_object_store_that_is_down() {
    let mut cluster = Cluster::healthy(local());
    cluster.edit_backup("schedule: '@daily', store: {url: 's3://backups/etcd'}");
    cluster.reports("Recording", "").survives().reports("BackedUp", "").recovers();
}

#[tag(gate, ordinary_user)]
#[test]
fn a_read_only_store_is_reported_before_its_first_backup() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3).without_root();
    let store = up.dir().with_file_name("store");
    fs::create_dir(&store).unwrap();
    fs::set_permissions(&store, fs::Permissions::from_mode(0o555)).unwrap();
    up.apply(&format!("backup: {{schedule: 0 0 29 2 *, store: {{url: {}}}}}", store.display()), "");
    up.run();

    up.wait("the store is reported", SECONDS(120), |status| {
        status
            .condition("BackedUp")
            .is_some_and(|found| found.message.contains("cannot use the backup store"))
    });
    assert!(up.log().contains("the backup store failed its check"), "{}", up.log());

    fs::set_permissions(&store, fs::Permissions::from_mode(0o777)).unwrap();
    up.wait("the report is cleared", SECONDS(120), |status| status.condition("BackedUp").is_none());
    assert_eq!(fs::read_dir(&store).unwrap().count(), 0);
}

#[tag(gate)]
#[test]
fn a_password_file_that_is_missing() {
    let mut cluster = Cluster::healthy(local());
    fs::remove_file(cluster.platform.dir().with_file_name("password")).unwrap();
    cluster.reports("AuthReady", "cannot read the passwords").survives();
    cluster.platform.store_password(PASSWORD);
    cluster.recovers();
}

#[tag(gate)]
#[test]
fn a_metrics_port_that_is_taken() {
    let mut cluster = Cluster::healthy(local());
    cluster.platform.kill();
    let other = TcpListener::bind(metrics_address(&cluster.platform)).unwrap();
    start(&mut cluster.platform);
    cluster.reports("MetricsReady", "in use").survives();
    drop(other);
    cluster.recovers();
    assert!(cluster.platform.metrics().is_some());
}

#[tag(gate)]
#[test]
fn a_proxy_that_is_down() {
    let mut up = local();
    up.environment
        .extend(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name.into(), "http://127.0.0.1:1".into())));
    Cluster::healthy(up).survives();
}

#[tag(gate)]
#[test]
fn backups_that_keep_crashing_are_suspended() {
    let mut cluster = Cluster::healthy(local());
    // The first process may have run long enough for its crash not to count.
    while !cluster.platform.log().contains("backups are suspended") {
        start(&mut cluster.platform);
        cluster.wait("the backups have started or are suspended", |status| {
            status.condition("Recording").is_some_and(|item| item.status().is_some())
        });
    }
    cluster
        .reports("BackedUp", "crashed 3 times")
        .reports("Recording", "crashed 3 times")
        .recovers();
}
