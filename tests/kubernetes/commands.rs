//! The CLI commands for clusters on Kubernetes, run as `quorate` and as a kubectl plugin.

use std::{
    os::unix::fs::symlink,
    path::Path,
    process::{Command, Output},
};

use quorate_plan::status::ClusterStatus;
use quorate_test::kubernetes::namespace::TestNamespace;
use serde_json::Value;

use crate::{migration::adoption::until, monitoring};

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

fn run(binary: &Path, args: &[&str]) -> Output {
    // `QUORATE_DIR` must not select local mode.
    Command::new(binary).args(args).env("QUORATE_DIR", "/nowhere").output().unwrap()
}

/// Asserts that a command succeeded and returns its stdout.
#[track_caller]
fn stdout(output: &Output) -> String {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Asserts that a command exited with `code` and that its stderr contains all `expected`.
#[track_caller]
fn assert_fails(output: &Output, code: i32, expected: &[&str]) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{stderr}{}", String::from_utf8_lossy(&output.stdout));
    for word in expected {
        assert!(stderr.contains(word), "{word:?} is not in\n{stderr}");
    }
}

#[test]
fn the_commands_and_the_metrics_show_a_cluster_and_bad_requests_are_refused() {
    let namespace = TestNamespace::new("quorate-commands");
    // TLS is enabled by default.
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    let dir = tempfile::tempdir().unwrap();
    let plugin = dir.path().join("kubectl-quorate");
    symlink(QUORATE, &plugin).unwrap();
    let name = namespace.kubectl.name().to_owned();
    let own = |args: &[&str]| run(Path::new(QUORATE), &[args, &["-n", &name]].concat());
    let as_plugin = |args: &[&str]| run(&plugin, &[args, &["-n", &name]].concat());
    println!("the cluster is ready");

    check_read_commands(&namespace, &own, &as_plugin);
    println!("status, member list and explain: done");
    check_etcdctl_flags(&namespace);
    check_errors(namespace.kubectl.name(), &own);

    let rule =
        || serde_json::from_str::<Value>(&stdout(&own(&["explain", "-o", "json"]))).unwrap()["rule"].clone();
    until("an idle cluster has no decision", rule, Value::is_null);
    namespace.apply_spec("demo", "size: 3\npaused: true");
    until("explain names the rule", rule, |rule| rule["name"] == "paused");
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_applied();

    monitoring::each_cluster_and_member_has_metrics_until_it_is_deleted(&namespace);
}

fn check_read_commands(
    namespace: &TestNamespace,
    own: &dyn Fn(&[&str]) -> Output,
    as_plugin: &dyn Fn(&[&str]) -> Output,
) {
    let names = namespace.names();
    for table in
        [stdout(&own(&["status"])), stdout(&own(&["status", "demo"])), stdout(&as_plugin(&["status"]))]
    {
        assert!(
            table.contains("ready 3/3") && table.contains("PEER URL") && table.contains("AllMembersReady"),
            "{table}"
        );
        assert!(names.iter().all(|name| table.contains(name)), "{table}");
    }
    // The status can change at any time, so compare the output with the status before and after the command.
    let same = (0..10).any(|_| {
        let before = namespace.status("demo");
        let printed: ClusterStatus = serde_json::from_str(&stdout(&own(&["status", "-o", "json"]))).unwrap();
        printed == before || printed == namespace.status("demo")
    });
    assert!(same, "the JSON output must match the resource's status");

    let all = stdout(&run(Path::new(QUORATE), &["status", "-A"]));
    let line = all
        .lines()
        .find(|line| line.starts_with(namespace.kubectl.name()))
        .expect("a row for the cluster");
    assert!(line.contains("demo") && line.contains("3/3"), "{all}");

    let list = stdout(&as_plugin(&["member", "list", "demo"]));
    assert_eq!(list.lines().filter(|line| line.contains(", started, demo-")).count(), 3, "{list}");
    let list: Value = serde_json::from_str(&stdout(&own(&["member", "list", "-w", "json"]))).unwrap();
    assert_eq!(list["members"].as_array().map(Vec::len), Some(3), "{list}");

    let text = stdout(&as_plugin(&["explain", "demo"]));
    assert!(
        text.starts_with("cluster demo: ") && text.contains("\nas reported by the operator at "),
        "{text}"
    );
    let explained: Value = serde_json::from_str(&stdout(&own(&["explain", "-o", "json"]))).unwrap();
    assert!(explained["reason"].as_str().is_some_and(|reason| !reason.is_empty()), "{explained}");
    for name in &names {
        // etcd logs its arguments at startup.
        let log = namespace.kubectl.must(&["logs", name, "--container=etcd"], "");
        let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let running = lines.rfind(|line| line["msg"] == "Running: ").expect("etcd's startup log line");
        let member = explained["members"]
            .as_array()
            .unwrap()
            .iter()
            .find(|member| member["name"] == name.as_str());
        let flags = member.expect("the member")["flags"].as_array().expect("its flags");
        // `explain` shows the flags for the next start, when the cluster already exists.
        let running = running["args"]
            .to_string()
            .replace("cluster-state=new", "cluster-state=existing");
        let running: Vec<Value> = serde_json::from_str(&running).unwrap();
        assert_eq!(running[1..], flags[..], "{name}");
    }
}

/// Checks that etcdctl works in a member's Pod with and without the usual connection flags.
fn check_etcdctl_flags(namespace: &TestNamespace) {
    let name = namespace.follower();
    let files = [
        "--cacert=/etc/quorate/client-ca.crt",
        "--cert=/etc/quorate/server.crt",
        "--key=/etc/quorate/server.key",
    ];
    let endpoint = "--endpoints=https://127.0.0.1:2379";
    for flags in [&[][..], &[endpoint], &files, &[&files[..], &[endpoint]].concat(), &files[..1]] {
        let exec = ["exec", &name, "--container=etcd", "--", "etcdctl", "endpoint", "health", "--cluster"];
        let output = namespace.kubectl.run(&[&exec[..], flags].concat(), "");
        let healthy = output.out.matches("is healthy").count() + output.err.matches("is healthy").count();
        assert!(output.ok && healthy == 3, "{flags:?}: {}{}", output.out, output.err);
    }
    println!("etcdctl: done");
}

fn check_errors(namespace: &str, own: &dyn Fn(&[&str]) -> Output) {
    let quorate = |args: &[&str]| run(Path::new(QUORATE), args);
    assert_fails(
        &quorate(&["status", "-n", "no-such-namespace"]),
        4,
        &["namespace no-such-namespace not found"],
    );
    assert_fails(
        &own(&["status", "other"]),
        4,
        &["EtcdCluster other not found", namespace, "the clusters are demo"],
    );
    assert_fails(&own(&["scale", "demo", "4"]), 3, &["use 3 or 5"]);
    assert_fails(&own(&["explain", "../pods"]), 4, &["EtcdCluster ../pods not found"]);
    for verb in ["restart", "replace"] {
        assert_fails(
            &own(&[verb, "demo-nobody"]),
            4,
            &["member demo-nobody not found", namespace, "the members are demo-"],
        );
    }
    assert_fails(&own(&["status", "--context", "no-such-context"]), 1, &["no-such-context", "--context"]);
    assert_fails(&own(&["status", "--kubeconfig", "/no/such/file"]), 1, &["--kubeconfig /no/such/file"]);
    let nobody = tempfile::NamedTempFile::new().unwrap();
    let server = "apiVersion: v1\nkind: Config\ncurrent-context: c\nclusters: [{name: c, cluster: {server: 'http://127.0.0.1:9'}}]\n\
                  contexts: [{name: c, context: {cluster: c, user: u}}]\nusers: [{name: u, user: {}}]\n";
    std::fs::write(nobody.path(), server).unwrap();
    let output = own(&["status", "--kubeconfig", &nobody.path().display().to_string()]);
    assert_fails(&output, 1, &["no response from http://127.0.0.1:9", "refused"]);
}
