//! `spec.backup` and `spec.bootstrap.from` under `quorate up`.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    up::Up,
};

use super::{fill, manifests, put, with, with_client};
use crate::bad_input::{member_processes, message, wait_for};

#[test]
fn up_takes_scheduled_backups_and_reports_the_result() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    with_client(&up, fill);
    let members = member_processes(&up);
    assert_contains_all(&assert_exit_code(&up.command(&["backup"]), 4), &["no spec.backup"]);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = format!("store: {{url: 'file://{}', path: store}}", dir.path().display());
    with(&up, &format!("backup: {{{store}, schedule: 0 25 * * *}}"));
    wait_for(&up, "SpecApplied", "False", &["spec.backup.schedule is not applied"]);

    // A scheduled backup was missed, and the path of the store is a regular file.
    let missed =
        |up: &Up| fs::write(up.dir().join("backups.yaml"), "scheduled: 2020-01-01T00:00:00Z").unwrap();
    missed(&up);
    fs::write(&path, "").unwrap();
    with(&up, &format!("backup: {{{store}, schedule: 0 0 29 2 *, keep: 1h}}"));
    assert!(wait_for(&up, "BackedUp", "False", &["store", "Not a directory"]).is("Ready"));

    // The failed backup is tried again.
    fs::remove_file(&path).unwrap();
    let reported = wait_for(&up, "BackedUp", "True", &[]).backup.unwrap();
    let [(location, manifest)] = &manifests(&path)[..] else {
        panic!("expected one backup for all missed times")
    };
    assert_eq!(
        (&reported.place, reported.revision, reported.bytes),
        (&location.dir, manifest.revision, manifest.size as i64)
    );
    assert_eq!(member_processes(&up), members, "the cluster was not disturbed");

    // A new cluster bootstraps from the backup, on its first start only.
    let mut new = Up::prepare(&up.binary, 3);
    with(&new, &format!("bootstrap: {{from: {{{store}, cluster: prod/demo}}}}"));
    new.run();
    assert_eq!(new.join(), Some(4), "no empty cluster is created instead");
    assert_contains_all(&new.log(), &["no backups of cluster prod/demo found, only of demo"]);
    with(&new, &format!("bootstrap: {{from: {{{store}, at: '{}'}}}}", reported.time));
    new.run();
    new.wait_ready(3);
    assert_eq!(with_client(&new, contents::all), with_client(&up, contents::all));
    assert_contains_all(&message(&new.status(), "Restored"), &[&location.dir, "leases: 1 restored"]);
    let revision = put(&new, "later");
    assert_eq!(new.interrupt(), Some(0));
    new.run();
    new.wait_ready(3);
    assert_eq!(put(&new, "still later"), revision + 1);
}
