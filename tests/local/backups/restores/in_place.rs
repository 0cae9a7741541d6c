//! In-place restores. Whatever fails, the cluster has either all of its old data or all of the new data.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    etcd::{binary, wait_until},
    in_process::{member_dirs, runtime},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::{Up, processes_below},
};

use crate::backups::{fill, manifests, put, restore, with, with_client};

/// Runs etcdctl against the cluster and asserts that it succeeds.
fn etcdctl(up: &Up, arguments: &[&str]) {
    let tls = |name: &str| up.dir().join("tls").join(name);
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command
        .args(arguments)
        .env("ETCDCTL_ENDPOINTS", &up.status().members[0].client_url);
    if tls("ca.crt").exists() {
        command.env("ETCDCTL_CACERT", tls("ca.crt"));
        command
            .env("ETCDCTL_CERT", tls("client.crt"))
            .env("ETCDCTL_KEY", tls("client.key"));
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

#[tag(soak)]
#[test]
fn the_data_of_a_cluster_under_tls_with_authentication_is_replaced() {
    let mut up = Up::prepare(&binary(Minor::V3_7), 3);
    up.write_spec(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    with_client(&up, fill);
    etcdctl(&up, &["auth", "enable"]);
    let before = with_client(&up, contents::all);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().display().to_string();
    up.succeed(&["backup", "--to", &url]);
    assert_eq!(manifests(store.path())[0].1.authentication, Some(true));
    etcdctl(&up, &["del", "", "--prefix"]);

    let (members, id) = (member_dirs(&up.dir()), up.status().cluster_id);
    assert_eq!(up.interrupt(), Some(0));
    assert_contains_all(
        &assert_exit_code(&restore(&up, &url, &[]), 3),
        &["all data of cluster demo", "moved aside", "--yes"],
    );
    let (old, backup) = (state(&up), manifests(store.path()).remove(0));
    let lost = format!("every write after revision {}", backup.1.revision);
    let preview = succeeds(&restore(&up, &url, &["--dry-run", "--yes"]));
    assert_contains_all(&preview, &[&backup.0.dir, &lost, "unchecked", "dry run: nothing was changed"]);

    let snapshot = format!("/{}", backup.0.snapshot());
    let intact = fs::read(&snapshot).unwrap();
    let mut damaged = intact.clone();
    damaged[intact.len() / 2] ^= 1;
    fs::write(&snapshot, damaged).unwrap();
    assert_contains_all(&assert_exit_code(&restore(&up, &url, &["--dry-run"]), 1), &["is damaged"]);
    assert_eq!(
        crate::backups::listed(&up, &url, "state"),
        ["verified"],
        "a dry run leaves no note in the store"
    );
    fs::write(&snapshot, intact).unwrap();

    for flag in ["--at=999999", "--of=other", "--timeline=1"] {
        let code = |mode: &str| restore(&up, &url, &[flag, mode]).status.code();
        assert_eq!(code("--dry-run"), code("--yes"), "{flag}");
    }
    assert_eq!(state(&up), old);
    assert_eq!(member_dirs(&up.dir()), members, "no data was changed");
    let output = succeeds(&restore(&up, &url, &["--yes"]));
    assert_contains_all(&output, &["the data has authentication enabled", "old data  moved to"]);
    up.run();
    up.wait_ready(3);
    assert_eq!(with_client(&up, contents::all), before);
    assert_ne!(up.status().cluster_id, id);
    let retained: Vec<_> = fs::read_dir(up.dir().join("replaced")).unwrap().collect();
    assert_eq!(member_dirs(&retained[0].as_ref().unwrap().path()), members, "the old data is kept");
    assert!(member_dirs(&up.dir()).iter().all(|name| !members.contains(name)), "no member name is reused");

    // A second restore, while the cluster is running, also raises the revision above that of the first.
    let first = revision(&up);
    let output = succeeds(&restore(&up, &url, &["--yes", "--at", "latest"]));
    assert_contains_all(&output, &["old data  moved to", "done: "]);
    up.wait_ready(3);
    assert!(!output.contains("firewalls"), "{output}");
    let endpoints = output.lines().find_map(|line| line.strip_prefix("endpoints ")).unwrap();
    let urls = Vec::from_iter(up.status().members.into_iter().map(|member| member.client_url));
    assert!(endpoints.split(',').all(|url| urls.iter().any(|known| known == url)), "{output}");
    assert!(revision(&up) > first + 900_000_000, "{first}");
}

fn revision(up: &Up) -> i64 {
    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        client.get("nothing", None).await.unwrap().header().unwrap().revision()
    })
}

/// Returns the path of a file in the staging directory of a restore, if the file exists.
fn staged_file(up: &Up, file: &str) -> Option<PathBuf> {
    let members = fs::read_dir(up.dir().join(".restore/members")).ok()?;
    members
        .flatten()
        .map(|member| member.path().join(file))
        .find(|path| path.exists())
}

/// Returns the member directories and the cluster record, which together identify the data.
fn state(up: &Up) -> (Vec<String>, String) {
    (member_dirs(&up.dir()), fs::read_to_string(up.dir().join("record.yaml")).unwrap())
}

#[tag(gate)]
#[test]
fn a_bad_file_or_a_crash_leaves_the_old_data_intact() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    with_client(&up, fill);
    let elsewhere = tempfile::tempdir().unwrap();
    let location = |name: &str| elsewhere.path().join(name);
    let good = location("good.db");
    etcdctl(&up, &["snapshot", "save", good.to_str().unwrap()]);
    etcdctl(&up, &["put", "later", "than the snapshot"]);
    let before = with_client(&up, contents::all);
    assert_eq!(up.interrupt(), Some(0));
    let old = state(&up);

    let bytes = fs::read(&good).unwrap();
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    for (name, content) in [
        ("cut.db", &bytes[..bytes.len() / 2]),
        ("flipped.db", &flipped),
        ("copy.db", &bytes[..bytes.len() - 32]),
    ] {
        fs::write(location(name), content).unwrap();
        let output = assert_exit_code(&restore(&up, location(name).to_str().unwrap(), &["--yes"]), 1);
        assert_contains_all(&output, &[name, "is not a complete snapshot", "Nothing was changed"]);
    }
    assert_contains_all(
        &assert_exit_code(&restore(&up, location("none.db").to_str().unwrap(), &["--yes"]), 4),
        &["none.db", "no backups found"],
    );
    assert_eq!(state(&up), old);

    // Kill while the member is created, after the data is unpacked, and while a temporary etcd is running.
    for point in ["member.yaml", "data/member/snap/db", "alone/etcd.log"] {
        killed_at(&up, &good, point);
        assert_eq!(state(&up), old, "killed at {point}");
    }
    up.run();
    up.wait_ready(3);
    // A failed restore does not disturb a running cluster.
    let processes = up.processes();
    assert_contains_all(
        &assert_exit_code(&restore(&up, location("flipped.db").to_str().unwrap(), &["--yes"]), 1),
        &["Nothing was changed"],
    );
    killed_at(&up, &good, "data/member/snap/db");
    assert_eq!(with_client(&up, contents::all), before);
    assert!(processes.iter().all(|process| up.processes().contains(process)), "no member was restarted");
    up.kill();

    // The members of the killed `up` keep running until the restored data is ready to replace them.
    succeeds(&restore(&up, good.to_str().unwrap(), &["--yes"]));
    assert_eq!(up.processes(), [0; 0], "no etcd process is left");
    assert_eq!(processes_below(&up.dir().join(".restore")), [0; 0]);
    up.run();
    up.wait_ready(3);
    let after = with_client(&up, contents::all);
    assert_eq!(after.len() + 1, before.len(), "only the key written after the snapshot is missing");
}

/// Kills a restore as soon as it has created the file `point`.
fn killed_at(up: &Up, from: &Path, point: &str) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["restore", "--yes", "--port", &up.port.to_string(), "--dir"])
        .arg(up.dir())
        .arg("--from")
        .arg(from)
        .arg("--etcd")
        .arg(&up.binary.path)
        .spawn()
        .unwrap();
    let start = Instant::now();
    while staged_file(up, point).is_none() {
        assert!(start.elapsed() < Duration::from_secs(60), "{point} was not created");
        assert!(child.try_wait().unwrap().is_none(), "the restore exited before it created {point}");
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

#[tag(soak)]
#[test]
fn the_change_log_continues_after_a_restore_of_a_running_cluster() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    with(&up, &format!("backup: {{store: {{url: '{url}'}}, schedule: 0 0 29 2 *, continuous: true}}"));
    up.run();
    up.wait_ready(3);
    for round in 0..2 {
        let key = format!("written-{round}");
        let revision = put(&up, &key);
        let id = up.status().cluster_id.unwrap();
        wait_until("the write can be restored", || {
            let output = restore(&up, &format!("{url}/_/demo/{id}"), &["--at", &revision.to_string()]);
            let prompt = String::from_utf8_lossy(&output.stderr).into_owned();
            output.status.code() == Some(3) && prompt.contains("will be REPLACED")
        });
        let before = with_client(&up, contents::all);
        put(&up, "mistake");
        assert_contains_all(
            &assert_exit_code(&restore(&up, &url, &["--yes", "--timeout", "0s"]), 5),
            &["data was not changed"],
        );
        assert_eq!(up.status().cluster_id, Some(id));
        succeeds(&restore(&up, &url, &["--yes", "--at", &revision.to_string(), "--timeout", "5m"]));
        up.wait_ready(3);
        assert_eq!(with_client(&up, contents::all), before, "round {round}");
    }
}
