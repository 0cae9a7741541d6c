//! A slow disk, and a `quorate up`, a disk or a store that hangs in the middle of an operation.

use std::{
    cell::RefCell,
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS,
    etcd::{binary, wait_until},
    load::Load,
    output::{assert_contains_all, assert_exit_code},
    scenario::run_strictly,
    slow::{Fault, with_slow_fsync},
    up::Up,
};
use rustix::process::{Pid, Signal, kill_process};

const TIMED_OUT: i32 = 5;

#[test]
fn every_operation_with_300_ms_for_each_fsync() {
    let (dir, mut up) = (tempfile::tempdir().unwrap(), Up::prepare(&binary(Minor::V3_6), 3));
    up.quorate = with_slow_fsync(&up.quorate, 300, dir.path());
    run_strictly(&mut up, &[]);
    assert!(fs::read_to_string(dir.path().join("trace")).unwrap().contains("DELAYED"));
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
    let mut request = up.prepared(&["restart", &names[0], "--wait"]).stderr(Stdio::piped()).spawn().unwrap();
    let notice = BufReader::new(request.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    assert_contains_all(&notice, &["waiting for", "the disk"]);

    drop(frozen);
    assert!(request.wait().unwrap().success());
    up.wait_ready(3);
    assert_eq!(up.names(), names);
}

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
