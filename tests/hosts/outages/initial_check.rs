//! etcd's initial corruption check after a power cut.

use std::process::Command;

use quorate_plan::status::MemberStatus;
use quorate_test::{
    corruption::WRITTEN,
    hosts::{Hosts, MEMBERS},
    tag,
};

#[tag(gate)]
#[test]
fn a_member_that_a_power_cut_has_damaged_never_serves() {
    let (hosts, damaged) = start_and_damage_host3("warn");
    hosts.switch("off", &[3]);
    hosts.switch("on", &[3]);

    hosts.wait("the damaged member is replaced", |status| {
        let value = read_locally(&hosts, &damaged.client_url);
        assert!(value.is_empty() || value == WRITTEN, "the member has served {value}");
        status.is("Ready") && status.members.iter().all(|member| member.name != damaged.name)
    });
    hosts.sh(3, &format!("grep -q 'checkInitialHashKV failed' {MEMBERS}/.removed/{}/etcd.log", damaged.name));
}

#[tag(soak)]
#[test]
fn a_damaged_member_that_started_unchecked_does_not_lock_out_a_healthy_one() {
    assert_no_lockout("info");
}

#[tag(soak)]
#[test]
fn no_healthy_member_is_locked_out_at_the_log_level_debug() {
    assert_no_lockout("debug");
}

/// The levels above `warn` act as `warn`.
#[tag(soak)]
#[test]
fn no_healthy_member_is_locked_out_at_the_log_level_fatal() {
    assert_no_lockout("fatal");
}

fn assert_no_lockout(log_level: &str) {
    let (hosts, damaged) = start_and_damage_host3(log_level);
    let healthy = [1, 2].map(|host| hosts.member_on(host).name);

    hosts.switch("off", &[1, 2, 3]);
    hosts.switch("on", &[2, 3]);
    hosts.wait_for_message("cannot reach the agent on host1");
    hosts.switch("on", &[1]);
    hosts.wait_on(1, &format!("grep -q 'checkInitialHashKV failed' {MEMBERS}/*/etcd.log"));

    hosts.wait("the damaged member is replaced", |status| {
        status.is("Ready") && status.members.iter().all(|member| member.name != damaged.name)
    });
    assert_eq!([1, 2].map(|host| hosts.member_on(host).name), healthy);
    assert_eq!(read_locally(&hosts, &damaged.client_url), WRITTEN);
}

#[tag(soak)]
#[test]
fn members_that_the_quorum_needs_start_unchecked() {
    let hosts = Hosts::prepare(3);
    hosts.up("size: 3, etcd: {initialCorruptionCheck: true}", 3);
    let members = hosts.wait_healthy();
    let checks = |host| {
        hosts.sh(host, &format!("grep 'starting initial corruption check' {MEMBERS}/*/etcd.log | wc -l"))
    };
    let before = [1, 2, 3].map(checks);

    hosts.switch("off", &[1, 2, 3]);
    hosts.switch("on", &[1, 2]);
    hosts.wait_for_message("cannot reach the agent on host3");
    hosts.etcdctl(&["put", "key", "written"]);
    assert_eq!([1, 2].map(checks), before[..2]);

    hosts.switch("on", &[3]);
    assert_eq!(hosts.wait_healthy(), members);
    assert_ne!(checks(3), before[2]);
}

/// Starts a cluster, freezes the member on host 3, and changes a value in its database file.
fn start_and_damage_host3(log_level: &str) -> (Hosts, MemberStatus) {
    let hosts = Hosts::prepare(3);
    hosts.up(&format!("size: 3, tls: {{}}, etcd: {{logLevel: {log_level}}}"), 3);
    let damaged = hosts.member_on(3);
    let database = format!("{MEMBERS}/{}/data/member/snap/db", damaged.name);

    // Once the later value is in the file, etcd no longer replays the first from its log.
    for (key, value) in [("truth", WRITTEN), ("later", "a-later-value")] {
        hosts.etcdctl(&["put", key, value]);
        hosts.wait_on(3, &format!("grep -q {value} {database}"));
    }
    assert_eq!(read_locally(&hosts, &damaged.client_url), WRITTEN);

    hosts.sh(
        3,
        &format!(
            "kill -STOP $(pgrep -ox etcd)
             for at in $(grep -abo {WRITTEN} {database} | cut -d: -f1); do
               printf wrong | dd of={database} bs=1 seek=$at conv=notrunc
             done
             grep -q wrong{} {database}",
            &WRITTEN[5..]
        ),
    );
    (hosts, damaged)
}

/// Returns the member's own copy of the value, or nothing if the member does not serve.
fn read_locally(hosts: &Hosts, client_url: &str) -> String {
    let output = Command::new(hosts.binary.path.with_file_name("etcdctl"))
        .current_dir(hosts.dir().join("tls"))
        .args(["--cacert=ca.crt", "--cert=client.crt", "--key=client.key", "--endpoints", client_url])
        .args(["get", "truth", "--consistency=s", "--print-value-only"])
        .output()
        .unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
