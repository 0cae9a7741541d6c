//! `quorate usage`, `quorate diff` and `quorate restore --prefix` on Kubernetes, through port forwarding.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    sync::Arc,
};

use jiff::Timestamp;
use quorate_etcd::{Change, Credentials, Endpoint, KeyRange, MemberClient, http::Http, tls_config};
use quorate_member::guard::protocol::CLIENT_TLS_PORT;
use quorate_pki::{Password, SecretKey};
use quorate_plan::status::ConditionType;
use quorate_test::{
    SECONDS,
    kubernetes::{
        PVC,
        namespace::{TestNamespace, secret},
    },
    tag,
};

use super::restores::requests::refused;
use crate::migration::adoption::until;

/// An age identity and its recipient, which only tests use.
const KEYPAIR: (&str, &str) = (
    "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33",
    "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa",
);
const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

/// Returns a client with the administrator's credentials. etcdctl in a member's Pod may not read or write keys.
fn admin(namespace: &TestNamespace) -> MemberClient {
    let (tls, login) =
        (secret(namespace, "demo-client").unwrap(), secret(namespace, "demo-login").unwrap_or_default());
    let key = tls.get("tls.key").map(SecretKey::new);
    let config =
        tls_config(&tls["ca.crt"], tls.get("tls.crt").map(String::as_str).zip(key.as_ref())).unwrap();
    let mut credentials = Credentials { client: Some(Arc::new(config)), ..Credentials::default() };
    credentials.names.client = Some("localhost".try_into().unwrap());
    let http = Http::with(
        credentials.with_password(Password::from_login(login.get("username"), login.get("password"))),
    );
    let url = format!("https://{}:{CLIENT_TLS_PORT}", namespace.address(&namespace.leader()));
    MemberClient::new(Endpoint::at(&url), http, None)
}

/// Puts or deletes keys in one transaction, and returns its revision.
fn write(namespace: &TestNamespace, changes: &[(&str, Option<&str>)]) -> i64 {
    let change = |&(key, value): &(&str, Option<&str>)| Change {
        key: key.into(),
        value: value.map(Into::into),
        lease: 0,
    };
    let client = admin(namespace);
    namespace
        .wait_for(client.replay(0, changes.iter().map(change).collect()))
        .unwrap()
}

fn values(namespace: &TestNamespace) -> String {
    let client = admin(namespace);
    let (.., page) = namespace
        .wait_for(client.page(&KeyRange::from_prefix(b"/app/"), 0, 10))
        .unwrap();
    page.entries
        .iter()
        .map(|entry| String::from_utf8_lossy(&entry.value))
        .collect::<Vec<_>>()
        .join("\n")
}

fn readers(namespace: &TestNamespace) -> Vec<String> {
    namespace
        .pods()
        .into_iter()
        .filter(|name| name.starts_with("demo-read-"))
        .collect()
}

/// Deletes a prefix, restores it from etcd's history, and undoes the restore. Returns the revision with the keys.
fn restore_from_the_history(namespace: &TestNamespace) -> String {
    let good = write(namespace, &[("/app/a", Some("one")), ("/app/b", Some("two"))]).to_string();
    let usage = namespace.quorate(&["usage", "demo", "--sample=1"]);
    assert!(usage.contains("/app/    2     18 "), "{usage}");
    write(namespace, &[("/app/a", None), ("/app/b", None)]);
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

#[tag(soak)]
#[test]
fn a_prefix_is_restored_from_the_history_and_from_an_encrypted_backup() {
    let namespace = TestNamespace::new("quorate-keys");
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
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
    namespace.wait_up_to("demo", "changes are recorded", SECONDS(480), |status| {
        status.holds(ConditionType::Recording)
    });
    let log = ["logs", "--selector=quorate.dev/records=demo", "--container=backup", "--tail=-1"];
    until(
        "the base backup exists",
        || namespace.kubectl.run(&log, "").out,
        |log| log.contains("recording changes"),
    );
    let members = namespace.pod_uids();
    let good = restore_from_the_history(&namespace);

    let (time, key) = (Timestamp::now().to_string(), "--identity-secret=key");
    let last = write(&namespace, &[("/other", Some("kept"))]);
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

    namespace.wait_for(admin(&namespace).compact(last)).unwrap();
    let output = refused(&namespace, &["restore", "--prefix=/app/", "--at", &good, "--yes"]);
    assert!(output.contains("encrypted"), "{output}");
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
    let phase = || {
        namespace
            .kubectl
            .run(&["get", "pod", &first, "--output=jsonpath={.status.phase}"], "")
            .out
    };
    until("the Pod of a killed command exits", phase, |phase| phase != "Running");
}

#[tag(soak)]
#[test]
fn the_password_identifies_the_administrator_if_the_certificate_does_not() {
    let namespace = TestNamespace::new("quorate-keys-password");
    namespace.apply_spec("demo", "size: 3\nauth: {mode: Enabled}\ntls: {client: {serverOnly: true}}");
    namespace.wait_ready("demo", 3);
    restore_from_the_history(&namespace);
}
