//! Kills a backup or restore at each point where it leaves partial state. strace injects SIGKILL at the
//! exact system call.
//!
//! `crate::backups` tests kills while an etcd binary is running, and `tests/kubernetes/operator_faults`
//! tests kills of the operator.

use std::{fs, os::unix::process::ExitStatusExt, path::Path, process::Command};

use quorate_backup::format::layout::BackupLocation;
use quorate_plan::version::Minor;
use quorate_test::{SECONDS, contents, etcd::binary, tag, up::Up};
use quorate_util::files;

use crate::backups::{fill, manifests, put, retention::backdated_copy, with_client};

#[tag(gate)]
#[test]
fn a_killed_backup_or_restore_does_no_harm() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    with_client(&up, fill);

    a_partial_backup_is_ignored_and_deleted_after_a_day(&up);
    a_killed_restore_leaves_the_old_data_or_the_new(&mut up);
}

/// Takes the first backup of a store.
fn first_backup(up: &Up, store: &Path) -> BackupLocation {
    up.succeed(&["backup", "--to", store.to_str().unwrap()]);
    manifests(store).remove(0).0
}

/// Kills a command just before its first system call that matches `call` and, if given, accesses `path`.
#[track_caller]
fn kill_at(up: &Up, arguments: &[&str], call: &str, path: Option<&str>) {
    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "-b",
        "execve",
        &format!("--trace=/^{call}"),
        &format!("--inject=/^{call}:signal=KILL"),
    ]);
    strace.args(path.map(|path| format!("--trace-path={path}")));
    let output = strace
        .arg(&up.quorate)
        .args(arguments)
        .arg("--dir")
        .arg(up.dir())
        .output()
        .unwrap();
    assert_eq!(output.status.signal(), Some(9), "{call} {path:?}: {output:?}");
}

fn a_partial_backup_is_ignored_and_deleted_after_a_day(up: &Up) {
    let store = tempfile::tempdir().unwrap();
    let first = first_backup(up, store.path());
    let back_up = ["backup", "--to", store.path().to_str().unwrap()];
    // The timeline's directory also holds marks, whose names do not start with a year.
    let dirs = || {
        let names = files::names(first.timeline_dir().as_ref()).unwrap().into_iter();
        names.filter(|name| name.starts_with("20")).collect::<Vec<_>>()
    };
    let newest =
        || BackupLocation::from_dir(&format!("{}/{}", first.timeline_dir(), dirs().pop().unwrap())).unwrap();

    let old = backdated_copy(&first, 1);
    kill_at(up, &[&back_up[..], &["--keep", "1d"]].concat(), "unlink", Some(&old.snapshot()));
    assert_eq!(files::names(old.dir.as_ref()).unwrap(), ["snapshot.db"], "retention");
    // Kill during the upload.
    kill_at(up, &back_up, "rename", None);
    backdated_copy(&newest(), 2);
    // A kill between the snapshot and the manifest leaves this state. No system call identifies that moment.
    fs::remove_file(backdated_copy(&first, 3).manifest()).unwrap();
    assert_eq!((manifests(store.path()).len(), dirs().len()), (2, 6));
    up.succeed(&back_up);
    assert_eq!((manifests(store.path()).len(), dirs().len()), (3, 4), "{:?}", dirs());
    assert!(dirs().iter().all(|name| !name.starts_with("2020")));
}

fn a_killed_restore_leaves_the_old_data_or_the_new(up: &mut Up) {
    let store = tempfile::tempdir().unwrap();
    let location = first_backup(up, store.path());
    let new = with_client(up, contents::all);
    put(up, "later");
    let old = with_client(up, contents::all);
    let (etcd, port) = (up.binary.path.display().to_string(), up.port.to_string());
    let restore =
        ["restore", "--yes", "--from", store.path().to_str().unwrap(), "--etcd", &etcd, "--port", &port];
    let inside = |name: &str| up.dir().join(name).display().to_string();
    let (created, halfway) = (inside(".restore"), inside("restored/record.yaml"));

    // Kill during the download, and before the rename that commits the restore.
    assert_eq!(up.interrupt(), Some(0));
    kill_at(up, &restore, "p?read(64)?$", Some(&location.snapshot()));
    kill_at(up, &restore, "rename", Some(&created));
    up.run();
    up.wait_ready(3);
    assert_eq!(with_client(up, contents::all), old);

    // Kill after the commit, when the new members are in place but their record is not. Then kill `up` while
    // the other members join.
    assert_eq!(up.interrupt(), Some(0));
    kill_at(up, &restore, "rename", Some(&halfway));
    for members in [1, 2] {
        let _ = fs::remove_file(up.dir().join("status.yaml"));
        up.run();
        up.wait("the cluster grows", SECONDS(60), |status| status.is("Available") && status.size >= members);
        up.kill();
    }
    up.run();
    up.wait_ready(3);
    assert_eq!(with_client(up, contents::all), new);
}
