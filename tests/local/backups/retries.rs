//! A failed backup is tried again as soon as its cause may have been corrected.

use std::fs;

use jiff::Timestamp;
use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, tag, up::Up};

use super::{manifests, with};
use crate::bad_input::wait_for;

#[tag(soak)]
#[test]
fn a_corrected_spec_is_tried_at_once_although_the_retries_are_used_up() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let dir = tempfile::tempdir().unwrap();
    let configure = |store: &str| {
        let url = format!("file://{}", dir.path().display());
        with(&up, &format!("backup: {{store: {{url: '{url}', path: {store}}}, schedule: 0 0 29 2 *}}"));
    };

    fs::write(dir.path().join("mistaken"), "").unwrap();
    configure("mistaken");
    wait_for(&up, "BackedUp", "False", &["Not a directory"]);

    // This is what the last retry leaves, more than an hour after the scheduled time.
    let used_up = format!("{{scheduled: {}, failure: Not a directory}}", Timestamp::now());
    fs::write(up.dir().join("backups.yaml"), used_up).unwrap();

    configure("corrected");
    wait_for(&up, "BackedUp", "True", &[]);
    assert_eq!(manifests(&dir.path().join("corrected")).len(), 1);
}
