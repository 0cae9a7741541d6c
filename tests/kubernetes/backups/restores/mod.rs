//! `quorate recover` and `quorate restore` with stopped survivors and with quotas. Each test follows the given advice.

mod clients;
mod other_site;
mod recreation;
pub mod requests;
mod security;

use std::{fs::File, process::Command, thread};

use quorate_test::{
    SECONDS,
    corruption::corrupt_log,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{PVC, namespace::TestNamespace},
    scenario::unread,
    tag,
};

use crate::{
    migration::adoption::{etcdctl, until},
    nodes::{follow, reported},
    storage::volume_dir,
};

/// Runs `quorate`, and returns its exit code and its standard error.
pub fn run(namespace: &TestNamespace, args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = command
        .args(args)
        .args(["--namespace", namespace.kubectl.name()])
        .output()
        .unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Waits until `quorate recover` prints each of `expected`, and asserts that it does not proceed without `--yes`.
pub fn wait_for_prompt(namespace: &TestNamespace, expected: &[&str]) -> String {
    let prompt = || {
        thread::sleep(SECONDS(1));
        run(namespace, &["recover"])
    };
    let (code, text) =
        until("the prompt is complete", prompt, |(_, text)| expected.iter().all(|part| text.contains(part)));
    assert_eq!(code, Some(3), "{text}");
    text
}

fn limit(namespace: &TestNamespace, resource: &str, count: u32) {
    namespace
        .kubectl
        .must(&["create", "quota", "team", &format!("--hard={resource}={count}")], "");
    let enforced = format!("--for=jsonpath={{.status.hard.{resource}}}={count}");
    namespace
        .kubectl
        .must(&["wait", "resourcequota/team", &enforced, TIMEOUT_FLAG], "");
}

fn wait_for_reason(namespace: &TestNamespace, expected: &str) -> String {
    let reason = || {
        namespace
            .status("demo")
            .operation
            .map(|operation| operation.reason)
            .unwrap_or_default()
    };
    until(&format!("the status says {expected:?}"), reason, |reason| reason.contains(expected))
}

fn follow_advice(namespace: &TestNamespace, command: &str) {
    follow(namespace, &wait_for_reason(namespace, command));
}

#[tag(soak)]
#[test]
fn a_stopped_survivor_is_compared_and_its_volume_can_be_deleted_afterward() {
    let namespace = TestNamespace::with_cluster("quorate-survivors", 5);
    let (kubectl, names) = (&namespace.kubectl, namespace.names());
    let (behind, ahead) = (&names[0], &names[1]);
    let stop = |member: &str| {
        limit(&namespace, "pods", 0);
        kubectl.must(&["delete", "pod", member], "");
    };
    stop(behind);
    kubectl.eventually(&["exec", ahead, "--container=etcd", "--", "etcdctl", "put", "key", "late"]);
    namespace.destroy_members(&names[2..]);
    reported(&namespace, "QuorumLost", "True MajorityDataLost", "3 of 5");
    namespace.wait("demo", "no member leads", |status| status.leader.is_none());
    kubectl.must(&["delete", "quota", "team"], "");
    let compared = [format!("{behind} (revision 1)"), format!("from the data of member {ahead}")];
    wait_for_prompt(&namespace, &[&compared[0], &compared[1]]);

    stop(ahead);
    wait_for_prompt(&namespace, &[&compared[0], &format!("{ahead} has its data but does not report")]);
    let (_, prompt) = run(&namespace, &["recover", "--member", behind]);
    let lost = prompt.lines().find(|line| line.contains("lost members")).expect(&prompt);
    assert!(names.iter().all(|name| lost.contains(name) == names[2..].contains(name)), "{prompt}");
    kubectl.must(&["delete", "quota", "team"], "");
    wait_for_prompt(&namespace, &[&compared[0], &compared[1]]);

    namespace.scale(3);
    // The test takes over the lock of the survivor's etcd, as if etcd were slow to stop.
    let database = File::open(volume_dir(&namespace, ahead).join("data/member/snap/db")).unwrap();
    let lock = thread::spawn(move || database.lock().map(|()| database));
    let (code, progress) = thread::scope(|scope| {
        let recovery = scope.spawn(|| run(&namespace, &["recover", "--yes", "--timeout=5m"]));
        wait_for_reason(&namespace, "it is waiting until the etcd that uses");
        drop(lock.join().unwrap().unwrap());
        recovery.join().unwrap()
    });
    assert_eq!(code, Some(0), "{progress}");
    // On a slow machine, a stage that was normal at first may be reported as a problem later.
    assert!(!progress.split("is starting: ").next().unwrap().contains("it cannot start"), "{progress}");
    let (members, pods) = (namespace.names(), namespace.pod_uids());
    kubectl.must(&["delete", "pvc", "--selector=quorate.dev/former-data-of=demo", TIMEOUT_FLAG], "");
    namespace.wait_ready("demo", 3);
    let unchanged = namespace.pod_uids().iter().filter(|uid| pods.contains(uid)).count();
    assert_eq!((namespace.names(), unchanged), (members, 2));
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "late");
}

#[tag(soak)]
#[test]
fn a_database_is_recovered_if_no_wal_is_usable() {
    const VALUE: &str = "in-a-damaged-record";
    let namespace = TestNamespace::with_cluster("quorate-damaged-logs", 3);
    let names = namespace.names();
    etcdctl(&namespace, &["put", "key", VALUE]);

    let dirs: Vec<_> = names.iter().map(|name| volume_dir(&namespace, name).join("data")).collect();
    limit(&namespace, "pods", 0);
    namespace.kubectl.must(&["delete", "pod", &names[0], &names[1], &names[2]], "");
    std::fs::remove_dir_all(dirs[0].join("member/wal")).unwrap();
    dirs[1..].iter().for_each(|dir| corrupt_log(dir, VALUE));
    namespace.kubectl.must(&["delete", "quota", "team"], "");

    let offered: Vec<_> = names.iter().map(|name| format!("{name} (revision 2)")).collect();
    wait_for_prompt(
        &namespace,
        &[&offered[0], &offered[1], &offered[2], "without any write after revision 2"],
    );
    let summary = namespace.quorate(&["recover", "--yes", "--timeout=5m"]);

    assert!(summary.contains("lost      any write after revision 2"), "{summary}");
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), VALUE);
}

#[tag(soak)]
#[test]
fn the_advice_completes_a_restore_and_a_recovery_under_a_pvc_quota() {
    let namespace = TestNamespace::with_cluster("quorate-pvc-quota", 3);
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    etcdctl(&namespace, &["put", "key", "kept"]);
    namespace.quorate(&["backup", "--claim=backups"]);
    limit(&namespace, "persistentvolumeclaims", 5);
    assert_eq!(run(&namespace, &["restore", "--claim=backups", "--yes", "--timeout=1s"]).0, Some(5));
    follow_advice(&namespace, "`kubectl delete pvc");
    namespace.wait_ready("demo", 3);

    // Now the last member needs the room of the PVC that the first member has mounted.
    namespace.kubectl.must(&["delete", "quota", "team"], "");
    namespace.destroy_members(&namespace.names()[1..]);
    limit(&namespace, "persistentvolumeclaims", 4);
    wait_for_prompt(&namespace, &["will be recovered"]);
    assert_eq!(run(&namespace, &["recover", "--yes", "--timeout=1s"]).0, Some(5));
    follow_advice(&namespace, "`kubectl delete pvc");
    follow_advice(&namespace, "`kubectl delete pod");
    namespace.wait_ready("demo", 3);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}

#[tag(gate, slow)]
#[test]
fn a_recovery_takes_nothing_unread_for_empty() {
    unread::run(&mut TestNamespace::new("quorate-unread"));
}
