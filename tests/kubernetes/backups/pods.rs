//! Backup Pods that cannot start.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use quorate_test::{
    SECONDS,
    kubernetes::{
        namespace::{TestNamespace, secret},
        pressure::create_backup_volume,
    },
    tag,
    up::quorate_path,
};

use crate::{migration::adoption::until, nodes::reported};

fn cluster_without_a_node_for_backups(prefix: &str) -> TestNamespace {
    let namespace = TestNamespace::new(prefix);
    create_backup_volume(&namespace);

    let template = "podTemplate: {spec: {nodeSelector: {pool: none}}}";
    let backup = format!(
        "backup: {{store: {{claimName: backups}}, schedule: '0 0 1 1 *', continuous: true, {template}}}"
    );
    namespace.apply("demo", &format!("size: 3\ntls: {{}}\n{backup}"));
    namespace.wait_applied();

    namespace
}

#[tag(soak)]
#[test]
fn a_command_says_why_its_pod_has_not_started_while_it_waits() {
    let namespace = cluster_without_a_node_for_backups("quorate-waiting");
    let mut command = Command::new(quorate_path())
        .args(["backup", "list", "--namespace", namespace.kubectl.name()])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();

    let lines = BufReader::new(command.stderr.take().unwrap()).lines().map(Result::unwrap);
    let cause = lines
        .inspect(|line| println!("{line}"))
        .find(|line| line.contains("cannot be scheduled"));
    command.kill().unwrap();
    command.wait().unwrap();

    assert!(cause.unwrap().contains("waiting for Pod"));
}

#[tag(soak)]
#[test]
fn a_cluster_with_a_failing_condition_keeps_repairing_its_secrets() {
    let namespace = cluster_without_a_node_for_backups("quorate-not-idle");
    reported(&namespace, "Recording", "False NotRecorded", "cannot be scheduled");

    // A healthy cluster would then be idle, and read its Secrets only once in ten minutes.
    std::thread::sleep(SECONDS(200));

    for _ in 0..2 {
        namespace.kubectl.must(&["delete", "secret", "demo-client", "--wait=false"], "");
        until("the Secret is recreated", || secret(&namespace, "demo-client").is_some(), |exists| *exists);
    }
}

#[tag(gate)]
#[test]
fn a_new_cluster_names_the_missing_secret_of_its_store() {
    let namespace = TestNamespace::new("quorate-store-typo");
    namespace.apply_spec(
        "demo",
        "size: 3\nbootstrap: {from: {store: {url: 's3://backups/x', secretName: mistyped}}}",
    );
    crate::helpers::wait_for(&namespace, "Ready", &["mistyped"]);
}
