//! Reports on hosts.

use std::{
    fs,
    process::{ExitStatus, Output},
};

use quorate_test::{
    hosts::{Hosts, MEMBERS, succeeded},
    in_process::runtime,
    load::connect_with,
    report::{ALWAYS_SLOW, Report, Secrets, USER, add_files, spec},
    tag,
};

const STOP_AGENT: &str = "kill -STOP $(cat /run/quorate-agent.pid)";

#[tag(soak)]
#[test]
fn a_report_has_no_secrets_and_survives_failures() {
    let hosts = Hosts::prepare(3);
    let fields = format!("size: 3, {}", spec(ALWAYS_SLOW).join(", "));
    succeeded(hosts.apply(&hosts.edited_manifest(&fields, 3, |text| text + USER), &[]));
    hosts.wait("authentication", |status| status.is("Ready") && status.is("AuthReady"));
    let mut secrets = Secrets::new();
    assert!(add_files(&mut secrets, &hosts.dir()) >= 2, "the agent CA and a client");
    for host in 1..=3 {
        secrets.add(&hosts.sh(
            host,
            "find /var/lib/quorate -type f \\( -name '*.key' -o -name password \\) -exec awk 1 {} +",
        ));
    }
    let url = hosts.member_on(1).client_url;
    runtime()
        .block_on(async { secrets.plant(connect_with(&url, &hosts.dir().join("tls")).await.unwrap()).await });
    let take = || Report::take(&secrets, |arguments| hosts.command(arguments));
    let report = take();
    report.assert_complete("hosts/host1", &hosts.sh(1, &format!("cat {MEMBERS}/*/etcd.log")));
    report.assert_has("cluster-state.yaml", &hosts.address(3));
    (1..=3).for_each(|host| report.assert_has(&format!("hosts/host{host}/agent.log"), "started etcd"));

    // A host has no SSH key. It reads its own agent's log, and asks the other agents for their members' logs.
    let report = Report::take(&secrets, |arguments| {
        let stdout = hosts.sh(2, "quorate report --to /srv/report.tar.gz 2>&1").into_bytes();
        let net = hosts.address(2).rsplit_once('.').unwrap().0.to_owned();
        fs::copy(format!("/run/quorate-hosts/{net}/2/srv/report.tar.gz"), arguments[2]).unwrap();
        Output { status: ExitStatus::default(), stdout, stderr: Vec::new() }
    });
    report.assert_has("hosts/host2/agent.log", "started etcd");
    report.assert_has("hosts/host3/etcd.log", r#""level":"debug""#);
    report.assert_lacks("hosts/host3/agent.log", "cannot connect over SSH");

    // Without a quorum: one host is unreachable, another has lost power.
    hosts.switch("cut", &[2]);
    hosts.switch("off", &[3]);
    let report = take();
    report.assert_has("spec.yaml", "logLevel: debug");
    report.assert_has("status.yaml", "host3");
    report.assert_has("explain.txt", "--log-level=debug");
    report.assert_has("hosts/host1/metrics.txt", "etcd_server_has_leader");
    for file in ["host2/agent.log", "host2/etcd.log", "host3/stderr.log", "host3/metrics.txt"] {
        report.assert_lacks(&format!("hosts/{file}"), "");
    }

    // No agent responds, but SSH still works.
    hosts.sh(1, STOP_AGENT);
    let report = take();
    report.assert_lacks("status.yaml", "cannot reach the agent");
    report.assert_has("last-known-cluster-state.yaml", &hosts.address(3));
    report.assert_has("hosts/host1/etcd.log", r#""level":"debug""#);
    report.assert_has("hosts/host1/agent.log", "started etcd");
}
