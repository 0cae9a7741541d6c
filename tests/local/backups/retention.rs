//! Retention deletes the cluster's old backups and nothing else.

use std::{fs, path::Path};

use quorate_backup::{format::layout::BackupLocation, log::SegmentName};
use quorate_test::{
    output::{assert_contains_all, assert_exit_code},
    up::Up,
};

use super::{listed, manifests, put};

/// Copies a backup to a directory and returns the path of the copied snapshot.
fn copy(location: &BackupLocation, to: &str) -> String {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(&location.dir).unwrap().map(|file| file.unwrap()) {
        fs::copy(file.path(), Path::new(to).join(file.file_name())).unwrap();
    }
    format!("{to}/snapshot.db")
}

/// Creates a copy of a backup that is dated to the given day of January 2020.
pub fn backdated_copy(location: &BackupLocation, day: u8) -> BackupLocation {
    let dir = format!("{}/2020-01-{day:02}T00-00-00.000Z", location.timeline_dir());
    copy(location, &dir);
    BackupLocation::from_dir(&dir).unwrap()
}

pub fn a_verified_backup_deletes_expired_backups_of_its_cluster(up: &Up) {
    let revision = put(up, "key");
    let store = tempfile::tempdir().unwrap();
    let url = store.path().to_str().unwrap();
    let present = |path: &String| Path::new(path).exists();
    up.succeed(&["backup", "--to", url, "--skip-verification"]);
    let (young, _) = manifests(store.path()).remove(0);
    let old = backdated_copy(&young, 1);
    // Retention must keep backups with another cluster ID or name, and directories that are not backups.
    let others = [
        old.dir.replace(&old.cluster_id.to_string(), "abc"),
        old.dir.replace("/demo/", "/demo2/"),
        format!("{}/notes", old.timeline_dir()),
    ];
    let others = others.map(|dir| copy(&young, &dir));

    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "--to", url, "--keep", "14"]), 2),
        &["such as 36h, 14d or 2w"],
    );
    let back_up = || up.succeed(&["backup", "--to", url, "--keep", "14d"]);
    let own = old.timeline_dir();
    let hold = |verb, backup: &str, more: &[&str]| {
        up.command(&[&["backup", verb, "--store", own, "--backup", backup], more].concat())
    };
    assert_exit_code(&hold("keep", "yesterday", &[]), 2);
    assert_exit_code(&hold("keep", "2019-01-01T00:00:00Z", &[]), 4);
    assert_exit_code(&hold("keep", &old.dir, &["--reason", "before\nthe upgrade"]), 0);
    assert_contains_all(&back_up(), &["retention 0 older than 14d deleted"]);
    assert_eq!(listed(up, own, "retention"), [r#"kept: "before\nthe upgrade""#, "within 14d", "newest"]);
    for _ in 0..2 {
        assert_exit_code(&hold("release", &old.time.to_string(), &[]), 0);
    }
    assert_eq!(listed(up, own, "retention")[0], "expired");
    assert_contains_all(&back_up(), &["verified  yes", "retention 1 older than 14d deleted"]);
    assert!(!present(&old.dir) && others.iter().all(present) && present(&young.manifest()));

    // With a change log, retention keeps the last verified backup before the cutoff and all later segments.
    let (verified, _) = manifests(store.path()).pop().unwrap();
    let backups = [backdated_copy(&verified, 1), backdated_copy(&verified, 2), backdated_copy(&young, 3)]
        .map(|location| location.manifest());
    put(up, "later");
    fs::create_dir(SegmentName::dir(old.timeline_dir())).unwrap();
    let log = [revision, revision + 1].map(|last| {
        SegmentName { timeline_dir: old.timeline_dir().into(), first: last, last, time: old.time }.key()
    });
    log.iter().for_each(|segment| fs::write(segment, "").unwrap());
    back_up();
    assert_eq!(
        (backups.each_ref().map(present), log.each_ref().map(present)),
        ([false, true, true], [false, true])
    );

    // A backup that is known to be damaged does not take the place of that base.
    fs::write(Path::new(&backdated_copy(&verified, 4).dir).join("failed-audit"), "").unwrap();
    back_up();
    assert!(present(&backups[1]));
}
