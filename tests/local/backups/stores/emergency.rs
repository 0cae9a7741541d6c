//! Commands while a scheduled backup hangs on its store.

use std::{fs, net::TcpListener};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    output::assert_contains_all,
    tag,
    up::Up,
};

use crate::backups::{put, with};

#[tag(soak)]
#[test]
fn a_scheduled_backup_that_hangs_blocks_no_other_store() {
    // This store accepts connections and never responds.
    let (hung, mut up) = (TcpListener::bind("127.0.0.1:0").unwrap(), Up::prepare(&binary(Minor::V3_6), 3));
    let endpoint = format!("http://{}", hung.local_addr().unwrap());
    let settings = [
        ("AWS_ENDPOINT", endpoint.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
    ];
    up.environment
        .extend(settings.map(|(name, value)| (name.to_owned(), value.to_owned())));
    up.run();
    up.wait_ready(3);
    fs::write(up.dir().join("backups.yaml"), "scheduled: 2020-01-01T00:00:00Z").unwrap();
    with(&up, "backup: {store: {url: 's3://backups'}, schedule: 0 0 29 2 *}");
    wait_until("the scheduled backup has begun", || up.dir().join(".verify.backup").exists());

    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().to_str().unwrap();
    let output = up.command(&["backup", "--store", store]);
    assert!(output.status.success() && !format!("{output:?}").contains("waiting for another"), "{output:?}");
    put(&up, "later");
    assert_contains_all(&up.succeed(&["diff", "--from", "latest", "--store", store]), &["1 created"]);
}
