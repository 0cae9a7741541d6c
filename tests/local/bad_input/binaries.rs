//! An etcd binary that is missing, is not etcd, is too old, or does not have the version in the spec.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Binary, binary},
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};
use rustix::process::Signal;

use super::{manifest_of, wait_for};

/// Runs `up` with an `--etcd` flag for each of `binaries`, and with only `path` in PATH.
fn up_with(dir: &Path, manifest: &Path, binaries: &[&Path], path: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .args(["up", "--dir"])
        .arg(dir)
        .arg("-f")
        .arg(manifest)
        .env("PATH", path)
        .env_remove("QUORATE_ETCD");
    for binary in binaries {
        command.arg("--etcd").arg(binary);
    }
    command.output().unwrap()
}

fn script(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

#[test]
fn an_unusable_binary_is_reported_with_a_fix() {
    let temp_dir = tempfile::tempdir().unwrap();
    let (dir, empty) = (temp_dir.path().join("cluster"), temp_dir.path().join("empty"));
    fs::create_dir(&empty).unwrap();
    let expected = temp_dir.path().join("demo.yaml");
    fs::write(&expected, manifest_of("demo", "{size: 3, version: 3.6.18}")).unwrap();
    let start =
        |binaries: &[&Path], path: &Path| assert_exit_code(&up_with(&dir, &expected, binaries, path), 1);

    assert_contains_all(
        &start(&[], &empty),
        &["no etcd binary found:", "--etcd PATH", "QUORATE_ETCD", "PATH"],
    );
    // A file named etcd in PATH that is not executable is skipped, as in a shell.
    fs::write(empty.join("etcd"), "").unwrap();
    assert_contains_all(&start(&[], &empty), &["no etcd binary found:"]);

    let missing = temp_dir.path().join("no-such-etcd");
    let cannot_run = format!("cannot run {}", missing.display());
    assert_contains_all(&start(&[&missing], &empty), &[&cannot_run, "No such file", "--etcd"]);
    let other = script(temp_dir.path(), "other", "#!/bin/sh\necho hello\n");
    assert_contains_all(&start(&[&other], &empty), &["other is not etcd", "\"hello\"", "--etcd"]);
    assert_contains_all(&start(&[Path::new("/bin/true")], &empty), &["/bin/true is not etcd", "--etcd"]);
    let old = script(temp_dir.path(), "old", "#!/bin/sh\necho etcd Version: 3.4.30\n");
    assert_contains_all(
        &start(&[&old], &empty),
        &["old: etcd 3.4.30 is not supported", "3.5, 3.6 and 3.7", "--etcd"],
    );
    assert!(!dir.join("members").exists() || fs::read_dir(dir.join("members")).unwrap().next().is_none());
}

#[tag(soak)]
#[test]
fn a_missing_version_is_reported_and_the_corrected_manifest_is_accepted() {
    let mut up = Up::prepare(&binary(Minor::V3_5), 3);
    fs::remove_file(up.dir().join("cluster.yaml")).unwrap();
    let expected = up.dir().with_file_name("demo.yaml");
    // Request a later version first. No member exists yet, so going back to 3.5 is not a downgrade.
    fs::write(&expected, manifest_of("other", "{size: 5, version: 3.7.0}")).unwrap();
    let output =
        assert_exit_code(&up_with(&up.dir(), &expected, &[&up.binary.path], Path::new("/usr/bin")), 1);
    assert_contains_all(
        &output,
        &[
            "no etcd binary found for version 3.7.0",
            "available: 3.5.",
            "--etcd PATH",
            "quorate-get-etcd 3.7.0",
        ],
    );
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
}

#[tag(soak)]
#[test]
fn a_binary_that_is_replaced_by_another_minor_version_is_not_started() {
    let (dir, real) = (tempfile::tempdir().unwrap(), binary(Minor::V3_5));
    let packaged = dir.path().join("etcd");
    let install = |from: &Path| {
        let _ = fs::remove_file(&packaged);
        std::os::unix::fs::symlink(from, &packaged).unwrap();
    };
    install(&real.path);
    let mut up = Up::start(&Binary { path: packaged.clone(), ..real }, 3);
    up.wait_ready(3);
    let (newer, name) = (binary(Minor::V3_7), up.follower());
    install(&newer.path);
    up.signal_member(&name, Signal::KILL);
    wait_for(&up, "Degraded", "True", &[&format!("is now etcd {}", newer.version)]);
    assert_eq!(up.processes().len(), 2);
    install(&real.path);
    up.wait_ready(3);
    assert_eq!(up.interrupt(), Some(0));
}
