//! The isolation table in local mode.

use std::{fs, path::Path};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    scenario::isolation::{Cluster, Isolated, MISTYPED_KEY, enables_authentication_despite_a_long_password},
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
