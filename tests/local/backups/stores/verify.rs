//! `quorate backup verify` finds what would make a restore fail, and changes nothing.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::{self, Up},
};

use crate::{
    backups::{
        continuous::{log, policy},
        manifests, put,
    },
    bad_input::wait_for,
};

#[tag(soak)]
#[test]
fn every_damaged_or_missing_object_fails_the_check() {
    let store = tempfile::tempdir().unwrap();
    let (url, mut up) = (store.path().to_str().unwrap(), Up::prepare(&binary(Minor::V3_6), 3));
    up.write_manifest(&format!("{{size: 3, version: {}, {}}}", up.binary.version, policy(store.path())));
    // Each stop writes a segment. The second backup follows the second segment.
    for round in 0..3 {
        up.run();
        up.wait_ready(3);
        wait_for(&up, "Recording", "True", &[]);
        put(&up, "key");
        if round == 1 {
            up.succeed(&["backup"]);
        }
        up.interrupt();
    }
    let verify = |flags: &[&str], code| {
        let etcd = up.binary.path.to_str().unwrap();
        let output =
            up::command(&[&["backup", "verify", "--from", url, "--etcd", etcd], flags].concat(), None);
        (assert_exit_code(&output, code), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (progress, report) = verify(&[], 0);
    assert_contains_all(&progress, &["fetching", "verifying", "replaying"]);
    assert_eq!(report.lines().filter(|line| line.ends_with("ok")).count(), 4, "{report}");
    verify(&["--timeline", "abc"], 4);
    verify(&["--of", "other"], 4);

    let (backups, mut segments) = (manifests(store.path()), log(store.path()));
    segments.sort_by_key(|name| name.last);
    let survives = "the latest data can still be restored";
    for (file, needed_for_latest, conclusion) in [
        (backups[0].0.snapshot(), false, survives),
        (segments[0].key(), false, survives),
        (segments[1].key(), false, survives),
        // The change log leads there from the older backup too.
        (backups[1].0.snapshot(), true, survives),
        (segments[2].key(), true, "would fail"),
    ] {
        let intact = fs::read(&file).unwrap();
        let mut damaged = intact.clone();
        damaged[intact.len() / 2] ^= 1;
        fs::write(&file, damaged).unwrap();
        let (error, report) = verify(&[], 1);
        assert_contains_all(&report, &["FAILED", &format!("{file} is damaged")]);
        assert_contains_all(&error, &[conclusion]);
        let (error, _) = verify(&["--latest"], i32::from(needed_for_latest));
        assert_eq!(error.contains(conclusion), needed_for_latest, "{error}");

        fs::remove_file(&file).unwrap();
        let (error, report) = verify(&[], 1);
        assert_contains_all(&report, &["FAILED"]);
        assert_contains_all(&error, &[conclusion]);
        fs::write(&file, intact).unwrap();
    }
    assert_eq!(manifests(store.path()), backups, "no backup was marked as bad");
}
