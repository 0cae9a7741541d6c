//! A slow disk, a slow etcd, and a `quorate up`, a disk or a store that hangs in the middle of an operation.

use std::{
    cell::RefCell,
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use quorate_member::trial::TrialRunner;
use quorate_plan::{TrialError, status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS,
    etcd::{Binary, binary, wait_until},
    load::Load,
    output::{assert_contains_all, assert_exit_code},
    scenario::run_strictly,
    slow::{Fault, with_slow_fsync},
    tag,
    up::Up,
};
use quorate_util::subprocess;
use rustix::process::{Pid, Signal, kill_process};

use crate::updates::rolling::fake_etcd;

const TIMED_OUT: i32 = 5;

#[tag(soak)]
#[test]
fn every_operation_with_300_ms_for_each_fsync() {
    let (dir, mut up) = (tempfile::tempdir().unwrap(), Up::prepare(&binary(Minor::V3_6), 3));
    up.quorate = with_slow_fsync(&up.quorate, 300, dir.path());
    run_strictly(&mut up, &[]);
    assert!(fs::read_to_string(dir.path().join("trace")).unwrap().contains("DELAYED"));
}

/// Returns an etcd that needs 8 s to start in a trial, and adds a line to the file `starts` each time.
fn slow_etcd(dir: &tempfile::TempDir) -> Binary {
    let etcd = binary(Minor::V3_6);
    let script = format!(
        "case $* in *--name=trial*) echo >>{}/starts; sleep 8 ;; esac\nexec {} \"$@\"",
        dir.path().display(),
        etcd.path.display()
    );
    fake_etcd(dir, &etcd.version.to_string(), &script)
}

#[tag(soak)]
#[tokio::test]
async fn slow_trials_of_two_commands_both_finish() {
    let dir = tempfile::tempdir().unwrap();
    let parent = Some(dir.path());
    let etcd = slow_etcd(&dir);
    let candidate = subprocess::command(&etcd.path, &["--no-such-flag".to_owned()]);
    let control = subprocess::command(&etcd.path, &[]);
    let runner = TrialRunner::default();

    assert!(matches!(runner.run(&candidate, parent).await, Err(TrialError::Unknown(_))));
    assert!(matches!(runner.run(&control, parent).await, Err(TrialError::Unknown(_))));
    assert_eq!(runner.run_to_end(&control, parent).await, Ok(()));

    // The first result has waited for its caller.
    assert!(matches!(runner.run(&candidate, parent).await, Err(TrialError::Rejected(_))));
    assert_eq!(runner.run(&control, parent).await, Ok(()));
    assert_eq!(fs::read_to_string(dir.path().join("starts")).unwrap().lines().count(), 2);
    assert!(!dir.path().join("trial").exists());
}

#[tag(soak)]
#[test]
fn slow_trials_prevent_neither_an_update_nor_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let real = binary(Minor::V3_6).path;
    std::os::unix::fs::symlink(real.with_file_name("etcdutl"), dir.path().join("etcdutl")).unwrap();
    let mut up = Up::prepare(&slow_etcd(&dir), 3);
    up.apply("", "");
    up.run();
    up.wait_ready(3);

    let before = up.processes();
    up.apply("etcd: {extraArgs: {max-txn-ops: '256'}}", "");
    up.wait("every member is updated", SECONDS(400), |status| {
        status.is("Ready") && up.processes().iter().all(|pid| !before.contains(pid))
    });
    assert!(dir.path().join("starts").exists(), "no trial was delayed");

    // The restore must not find a remembered result.
    up.kill();
    up.run();
    let cluster_id = up.status().cluster_id;
    let store = dir.path().join("store");
    let store = store.to_str().unwrap();
    let port = up.port.to_string();
    up.succeed(&["backup", "--to", store]);
    up.succeed(&["restore", "--yes", "--from", store, "--etcd", real.to_str().unwrap(), "--port", &port]);
    up.wait("the restore is ready", SECONDS(400), |status| {
        status.is("Ready") && status.cluster_id != cluster_id
    });
}

#[tag(soak)]
#[test]
fn a_binary_that_is_slow_to_print_its_version_rejects_no_edit() {
    let dir = tempfile::tempdir().unwrap();
    let overloaded = dir.path().join("overloaded");
    let real = binary(Minor::V3_6);
    let etcd = fake_etcd(&dir, &real.version.to_string(), "");
    let script = format!(
        "#!/bin/sh\n[ -e {} ] && exec sleep 60\nexec {} \"$@\"\n",
        overloaded.display(),
        real.path.display()
    );
    fs::write(&etcd.path, script).unwrap();

    let up = Up::start(&etcd, 3);
    up.wait_ready(3);

    fs::write(&overloaded, "").unwrap();
    up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{snapshotCount: 5000}}}}", real.version));
    up.wait("the timeout is reported", SECONDS(400), |status| {
        let message = &status.condition("SpecApplied").unwrap().message;
        assert!(!message.contains("revert"), "{message}");
        message.contains("inconclusive")
    });

    fs::remove_file(&overloaded).unwrap();
    up.wait_ready(3);
    assert!(!up.log().contains("rejected an edit"));
}

/// Waits until `quorate status` shows the cluster as unobserved, and returns the message.
fn wait_until_outdated(up: &Up) -> String {
    let message = RefCell::default();
    wait_until("the status is outdated", || {
        let status: ClusterStatus = serde_json::from_str(&up.succeed(&["status", "-o", "json"])).unwrap();
        let ready = status.condition("Ready").unwrap();
        message.replace(ready.message.clone());
        ready.reason == "NotObserved" && !status.is("Available") && status.ready_members == 0
    });
    message.into_inner()
}

#[tag(soak, root)]
#[test]
fn a_frozen_disk_is_named_and_the_operation_continues_afterwards() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let _disk = Fault::disk(Command::new("sh"), &up.dir());
    up.apply("", "");
    up.run();
    up.wait_ready(3);
    let names = up.names();
    up.succeed(&["restart", "--all"]);
    up.wait("the restart has begun", SECONDS(60), |status| status.operation.is_some());

    let frozen = Fault::freeze(Command::new("sh"), &up.dir());
    assert_contains_all(&wait_until_outdated(&up), &["is waiting for the disk", "last observed"]);
    let mut request = up
        .prepared(&["restart", &names[0], "--wait"])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let notice = BufReader::new(request.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    assert_contains_all(&notice, &["waiting for", "the disk"]);

    drop(frozen);
    assert!(request.wait().unwrap().success());
    up.wait_ready(3);
    assert_eq!(up.names(), names);
}

#[tag(soak)]
#[test]
fn a_suspended_reconciler_confirms_nothing() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let pid = Pid::from_raw(up.pid().cast_signed()).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    up.followers().iter().for_each(|name| up.signal_member(name, Signal::KILL));
    assert_contains_all(&wait_until_outdated(&up), &["is suspended", "last observed"]);
    let waited = up.command(&["scale", "3", "--wait", "--timeout", "1"]);
    assert_contains_all(&assert_exit_code(&waited, TIMED_OUT), &["is suspended"]);

    kill_process(pid, Signal::CONT).unwrap();
    up.succeed(&["scale", "3", "--wait"]);
}

#[tag(soak, root)]
#[test]
fn a_frozen_store_holds_up_no_repair() {
    let (dir, mut up) = (tempfile::tempdir().unwrap(), Up::prepare(&binary(Minor::V3_6), 3));
    let store = dir.path().join("store");
    let _disk = Fault::disk(Command::new("sh"), &store);
    up.apply(
        &format!(
            "backup: {{schedule: '0 3 * * *', store: {{url: 'file://{}'}}, continuous: true}}",
            store.display()
        ),
        "",
    );
    up.run();
    up.wait("changes are recorded", SECONDS(120), |status| status.is("Recording"));

    let _frozen = Fault::freeze(Command::new("sh"), &store);
    let load = Load::start(&up.dir(), 10);
    up.wait("the store is reported", SECONDS(300), |status| !status.is("Recording"));
    let lost = up.follower();
    up.delete_data(&lost);
    up.wait("the member is replaced", SECONDS(120), |status| {
        status.ready_members == 3 && status.members.iter().all(|member| member.name != lost)
    });
    assert_eq!(load.finish().lost, 0);
}
