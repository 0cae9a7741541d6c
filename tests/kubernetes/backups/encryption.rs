//! Encrypted backups on Kubernetes: from turning encryption on to the restore after a total loss.

use std::process::{Command, Output};

use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, tag, tree};
use serde_json::Value;

use super::s3;
use crate::migration::adoption::until;

const SECRET: &str = "a-secret-that-must-not-leak";

fn quorate(arguments: &[&str], settings: &[(String, String)]) -> Output {
    let mut command = Command::new("timeout");
    command.args(["240", env!("CARGO_BIN_EXE_quorate")]).args(arguments);
    command.envs(settings.iter().cloned()).output().unwrap()
}

#[tag(soak, object_store)]
#[test]
fn an_encrypted_backup_restores_the_data_and_the_cas() {
    let (home, other) = (TestNamespace::new("quorate-encrypted"), TestNamespace::new("quorate-decrypted"));
    let (dir, buckets) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (keygen, key) = (tree::tool("age").with_file_name("age-keygen"), dir.path().join("key.txt"));
    let key = key.to_str().unwrap();
    tree::output_text(&tree::run(&keygen, &["-o", key])).unwrap();
    let recipient = tree::output_text(&tree::run(&keygen, &["-y", key])).unwrap();
    let store_key = |namespace: &TestNamespace| {
        namespace
            .kubectl
            .must(&["create", "secret", "generic", "key", "--from-file", key], "");
    };
    home.apply_spec("demo", "size: 3");
    home.wait_ready("demo", 3);
    let (cloud, secret) = s3(&home, buckets.path());
    home.kubectl.must(&["apply", "--filename", "-"], &secret);
    let store = "store: {url: s3://backups/etcd, secretName: s3}";
    let backup =
        |more: &str| format!("size: 3\nbackup: {{{store}, schedule: 0 0 29 2 *, continuous: true, {more}}}");
    let recorders = || {
        home.kubectl
            .must(&["get", "pods", "--selector=quorate.dev/records", "--output=name"], "")
    };
    home.apply_spec("demo", &backup(""));
    home.wait_up_to("demo", "changes are recorded", SECONDS(360), |status| {
        status.is("Recording") && status.is("BackedUp")
    });
    let plain = recorders();

    let encryption = format!("encryption: {{recipients: [{}], includeCredentials: true}}", recipient.trim());
    home.apply_spec("demo", &backup(&encryption));
    until("the recorder was replaced", recorders, |now| !now.is_empty() && !now.contains(&plain));
    let exec = |namespace: &TestNamespace, arguments: &[&str]| {
        let exec = ["exec", &namespace.leader(), "--container=etcd", "--", "etcdctl"];
        namespace.kubectl.must(&[&exec[..], arguments].concat(), "").trim().to_owned()
    };
    exec(&home, &["put", "early", SECRET]);
    assert!(home.quorate(&["backup", "demo"]).contains("verified  yes"));
    let written: Value =
        serde_json::from_str(&exec(&home, &["put", "late", SECRET, "--write-out=json"])).unwrap();
    let settings = cloud.settings();
    let list = || {
        String::from_utf8(quorate(&["backup", "list", "--from", "s3://backups/etcd"], &settings).stdout)
            .unwrap()
    };
    until("the last write is recorded", list, |list| {
        list.contains(&format!(" 1-{} ", written["header"]["revision"]))
    });
    let found = Command::new("grep").args(["-r", SECRET]).arg(buckets.path()).output().unwrap();
    assert_eq!(found.status.code(), Some(1), "{found:?}");

    let refused = |arguments: &[&str], cause: &str| {
        let output = quorate(&[arguments, &["demo", "--namespace", home.kubectl.name()]].concat(), &[]);
        let stdout = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            output.status.code() == Some(3) && stdout.contains(cause) && !stdout.contains("damaged"),
            "{stdout}"
        );
    };
    refused(&["backup", "verify"], "no private key was given");
    refused(&["restore", "--yes", "--identity", key], "--identity-secret");
    refused(&["restore", "--yes"], "no private key was given");
    store_key(&home);
    let report = home.quorate(&["backup", "verify", "demo", "--identity-secret", "key"]);
    assert_eq!(report.lines().filter(|line| line.ends_with("ok")).count(), 4, "{report}");

    let authority = |namespace: &TestNamespace| {
        namespace
            .kubectl
            .must(&["get", "secret", "demo-client", "--output=jsonpath={.data.ca\\.crt}"], "")
    };
    let (trusted, of) = (authority(&home), format!("{}/demo", home.kubectl.name()));
    drop(home);
    let printed = quorate(
        &["backup", "credentials", "--from", "s3://backups/etcd", "--of", &of, "--identity", key],
        &settings,
    );
    other
        .kubectl
        .must(&["create", "--filename", "-"], &tree::output_text(&printed).unwrap());
    other.kubectl.must(&["apply", "--filename", "-"], &secret);
    store_key(&other);
    let from = format!("{{{store}, cluster: {of}, identity: {{secretName: key}}}}");
    other.apply_spec("demo", &format!("size: 3\nbootstrap: {{from: {from}}}"));
    other.wait_ready("demo", 3);
    assert_eq!(exec(&other, &["get", "late", "--print-value-only"]), SECRET);
    assert_eq!(authority(&other), trusted, "clients keep their certificates");
}
