//! [Isolation](quorate_test::scenario::isolation) in local mode.

use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt, path::Path};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    scenario::isolation::{
        Cluster, Isolated, MISTYPED_KEY, PASSWORD, enables_authentication_despite_a_long_password,
        local::{metrics_address, start},
        stores,
    },
    tag,
    up::Up,
};

/// The private key in age's own test vectors.
const UNUSED_KEY: &str = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";

fn local() -> Up {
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

#[tag(gate, slow)]
#[test]
fn faults_of_the_proxy_a_password_file_the_backups_and_the_metrics() {
    const STORE: &str = "{url: 's3://backups/etcd'}";

    let mut up = local();
    up.environment
        .extend(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name.into(), "http://127.0.0.1:1".into())));
    let mut cluster = Cluster::healthy(up);

    fs::remove_file(cluster.platform.dir().with_file_name("password")).unwrap();
    cluster.reports("AuthReady", "cannot read the passwords");
    cluster.reports_broken_backups(STORE);

    // This fault comes last, because the others need their metrics.
    let listener = take_metrics_port(&mut cluster.platform);
    cluster.reports("MetricsReady", "in use");

    cluster.survives();

    drop(listener);
    cluster.stops_reporting("MetricsReady");

    // With a valid schedule, `BackedUp` reports the store.
    cluster.edit_backup(&format!("schedule: '@daily', store: {STORE}"));
    cluster.stops_reporting("BackedUp").reports("BackedUp", "");

    cluster.platform.store_password(PASSWORD);
    cluster.recovers();
    assert!(cluster.platform.metrics().is_some());
}

/// Restarts `up` while the returned listener has the port of its metrics.
fn take_metrics_port(up: &mut Up) -> TcpListener {
    up.kill();
    let listener = TcpListener::bind(metrics_address(up)).unwrap();
    start(up);
    listener
}

#[tag(gate, slow)]
#[test]
fn a_long_password_an_unparsable_manifest_and_crashing_backups() {
    let mut cluster = Cluster::healthy(local());

    cluster.reports_long_password();
    cluster.edit(&["etcd: {"]).reports("SpecApplied", "cluster.yaml");

    cluster.survives();
    cluster.wait("the change log continues", |status| status.is("Recording"));

    cluster.platform.store_password(PASSWORD);
    cluster.recovers();

    suspends_crashing_backups(&mut cluster);
}

/// Backups after which `up` keeps crashing are suspended, and resume without help.
fn suspends_crashing_backups(cluster: &mut Cluster<Up>) {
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

#[tag(gate, slow)]
#[test]
fn a_read_only_store() {
    stores::a_read_only_store(local());
}

#[tag(gate, slow)]
#[test]
fn an_unreadable_and_then_slow_store() {
    stores::an_unreadable_and_then_slow_store(local());
}

#[tag(soak)]
#[test]
fn a_store_with_a_copy_of_itself() {
    stores::a_store_with_a_copy_of_itself(local());
}

#[tag(soak)]
#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(local());
}

#[tag(soak, ordinary_user)]
#[test]
fn a_read_only_store_is_reported_before_its_first_backup() {
    let mut up = local().without_root();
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
