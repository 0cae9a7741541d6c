//! `quorate usage`, `quorate diff` and `quorate restore --prefix` on Kubernetes, through port forwarding.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use jiff::Timestamp;
use quorate::plan::status::ConditionType;
use serde_json::Value;

use crate::{
    adoption::{etcdctl, until},
    backup::CLAIM,
    common::SECONDS,
    namespace::TestNamespace,
    restore::refused,
};

/// An age identity and its recipient, which only tests use.
const KEYPAIR: (&str, &str) = (
    "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33",
    "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa",
);
const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

/// Runs an etcdctl command that writes, and returns the resulting revision.
fn write(namespace: &TestNamespace, args: &[&str]) -> String {
    let output = etcdctl(namespace, &[args, &["--write-out=json"]].concat());
    serde_json::from_str::<Value>(&output).unwrap()["header"]["revision"].to_string()
}

fn values(namespace: &TestNamespace) -> String {
    etcdctl(namespace, &["get", "--prefix", "/app/", "--print-value-only"])
}

fn readers(namespace: &TestNamespace) -> Vec<String> {
    namespace.pods().into_iter().filter(|name| name.starts_with("demo-read-")).collect()
}

/// Deletes a prefix, restores it from etcd's history, and undoes the restore. Returns the revision with the keys.
fn restore_from_the_history(namespace: &TestNamespace) -> String {
    write(namespace, &["put", "/app/a", "one"]);
    let good = write(namespace, &["put", "/app/b", "two"]);
    let usage = namespace.quorate(&["usage", "demo", "--sample=1"]);
    assert!(usage.contains("/app/    2     18 "), "{usage}");
    write(namespace, &["del", "--prefix", "/app/"]);
    let diff = namespace.quorate(&["diff", "--from", &good]);
    assert!(diff.contains("0 created, 0 changed, 2 deleted"), "{diff}");
    assert!(refused(namespace, &["restore", "--prefix=/app/", "--at", &good]).contains("again with --yes"));
    let output = namespace.quorate(&["restore", "--prefix=/app/", "--at", &good, "--yes"]);
    assert_eq!(values(namespace), "one\ntwo");
    let undo = output.lines().find_map(|line| line.strip_prefix("undo      quorate ")).unwrap();
    let undone = Command::new(QUORATE).args(undo.split(' ')).arg("--yes").output().unwrap();
    assert!(undone.status.success(), "{undone:?}");
    assert_eq!(values(namespace), "");
    good
}

#[test]
fn a_prefix_is_restored_from_the_history_and_from_an_encrypted_backup() {
    let namespace = TestNamespace::new("quorate-keys");
    namespace.kubectl.must(&["apply", "--filename", "-"], CLAIM);
    let (identity, recipient) = KEYPAIR;
    namespace
        .kubectl
        .must(&["create", "secret", "generic", "key", &format!("--from-literal=key={identity}")], "");
    let backup = format!(
        "backup: {{store: {{claimName: backups}}, schedule: '0 3 29 2 *', continuous: true, compression: zstd, \
         encryption: {{recipients: [{recipient}]}}}}"
    );
    namespace.apply_spec("demo", &format!("size: 3\nauth: {{mode: Enabled}}\n{backup}"));
    namespace.wait_ready("demo", 3);
    namespace
        .wait("demo", "changes are recorded", SECONDS(120), |status| status.holds(ConditionType::Recording));
    let log = ["logs", "--selector=quorate.dev/records=demo", "--container=backup", "--tail=-1"];
    until(
        "the base backup exists",
        || namespace.kubectl.run(&log, "").out,
        |log| log.contains("recording changes"),
    );
    let members = namespace.pod_uids();
    let good = restore_from_the_history(&namespace);

    let (time, key) = (Timestamp::now().to_string(), "--identity-secret=key");
    let last = write(&namespace, &["put", "/other", "kept"]);
    let diff = |args: &[&str]| {
        let mut command = Command::new(QUORATE);
        command.args(["diff", key, "--namespace", namespace.kubectl.name()]).args(args);
        command
    };
    let by_time = until(
        "the time is recorded",
        || diff(&["--from", &time]).output().unwrap(),
        |out| out.status.success(),
    );
    assert!(String::from_utf8_lossy(&by_time.stdout).contains(" in etcd's history"), "{by_time:?}");

    etcdctl(&namespace, &["compact", &last]);
    let said = refused(&namespace, &["restore", "--prefix=/app/", "--at", &good, "--yes"]);
    assert!(said.contains("encrypted"), "{said}");
    let both = namespace.quorate(&["diff", "--from=1", "--to", &good, "--values", key]);
    assert!(both.contains("/app/b\n  + two\n") && both.contains("2 created, 0 changed"), "{both}");
    let output = namespace.quorate(&["restore", "--prefix=/app/", "--at", &good, "--yes", key]);
    assert!(output.contains("plus the change log"), "{output}");
    assert_eq!((values(&namespace), namespace.pod_uids()), ("one\ntwo".to_owned(), members));
    assert_eq!(readers(&namespace), [""; 0]);

    // The first Pod waits for the command while the second one starts.
    let mut child = diff(&["--from=1", "--to", &good]).stderr(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stderr.as_mut().unwrap()).lines().map(Result::unwrap);
    let first = lines
        .filter_map(|line| Some(line.split_once(" in Pod ")?.1.to_owned()))
        .take(2)
        .collect::<Vec<_>>()
        .remove(0);
    child.kill().unwrap();
    child.wait().unwrap();
    let phase =
        || namespace.kubectl.run(&["get", "pod", &first, "--output=jsonpath={.status.phase}"], "").out;
    until("the Pod of a killed command exits", phase, |phase| phase != "Running");
}

#[test]
fn the_password_identifies_the_administrator_if_the_certificate_does_not() {
    let namespace = TestNamespace::new("quorate-keys-password");
    namespace.apply_spec("demo", "size: 3\nauth: {mode: Enabled}\ntls: {client: {serverOnly: true}}");
    namespace.wait_ready("demo", 3);
    restore_from_the_history(&namespace);
}
