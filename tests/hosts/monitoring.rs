//! The real Prometheus watches the agents and members of a cluster on hosts, and a registrator that uses the cluster.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, http_status, wait_until},
    hosts::Hosts,
    ports::free_port,
    prometheus::{Prometheus, rules_without_operator, static_job},
    registrator::{
        engine::{Engine, Run},
        process::RegistratorProcess,
    },
    tag,
    terminal::Terminal,
};

const ASSESS: &str = "troubleshooting/disaster-recovery#on-hosts-and-in-local-mode";
const MAJORITY_LOST: &str = "troubleshooting/disaster-recovery#a-majority-of-the-hosts-is-lost";
const ALL_LOST: &str = "troubleshooting/disaster-recovery#all-hosts-or-local-members-are-lost";

fn with_metrics(count: usize) -> Hosts {
    let hosts = Hosts::prepare(count);
    (1..=count).for_each(|host| _ = hosts.sh(host, "echo QUORATE_HTTP=0.0.0.0:9180 >/etc/default/quorate"));
    hosts
}

#[tag(soak)]
#[test]
fn alerts_are_quiet_through_upgrades_and_fire_when_hosts_fail() {
    let hosts = with_metrics(3);
    let up = |minor| {
        hosts.up(
            &format!("size: 3, version: {}, tls: {{client: {{mode: Disabled}}}}", binary(minor).version),
            3,
        )
    };
    up(Minor::V3_5);
    hosts.wait_healthy();
    let at_port = |port: u16| Vec::from_iter((1..=3).map(|host| format!("{}:{port}", hosts.address(host))));

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (dir, listen) = (hosts.temp_dir.path(), format!("127.0.0.1:{}", free_port()));
    let engine = runtime.block_on(async { Engine::start(dir) });
    engine.put(&Run::new("web", 8080));
    let arguments =
        ["-listen", &listen, "-ip=10.0.0.1", &format!("etcd://{}/services", at_port(2379).join(","))];
    let _registrator = RegistratorProcess::start(
        env!("CARGO_BIN_EXE_quorate-registrator"),
        dir,
        &engine.host(),
        &arguments,
        &[],
    );
    wait_until("the registrator is ready", || http_status(&format!("http://{listen}/readyz")) == Some(200));

    let jobs = [
        ("quorate-agents", at_port(9180)),
        ("etcd-on-hosts", at_port(2381)),
        ("registrator", vec![listen.clone()]),
    ];
    let jobs = jobs.map(|(name, targets)| static_job(name, &targets));
    let prometheus = Prometheus::start("prometheus".as_ref(), &jobs, &rules_without_operator(), 7);
    prometheus.assert_quiet("an idle cluster");
    for minor in [Minor::V3_6, Minor::V3_7] {
        up(minor);
        prometheus.assert_quiet(&format!("the upgrade to {minor}"));
    }

    hosts.switch("off", &[1, 2]);
    engine.run(&Run::new("api", 8081));
    prometheus.wait_firing(&["RegistratorNotWriting"]);
    prometheus.wait_pending(&["QuorateNoLeadingAgent"]);
    prometheus
        .assert_dashboard_has_data(|query| query.contains("registrator_") || !query.contains("quorate_"));
}

/// Hosts 4 and 5 replace the lost majority, and hosts 6 to 8 replace everything.
#[tag(soak)]
#[test]
fn an_outage_fires_an_alert_whose_runbook_ends_it() {
    let hosts = with_metrics(8);
    hosts.up("size: 3", 3);
    hosts.etcdctl(&["put", "key", "kept"]);
    let terminal = Terminal::on_workstation(hosts.temp_dir.path());
    terminal.set("DIRECTORY", hosts.dir().to_str().unwrap()).set("STORE", "./store");

    let at_port = |port: u16| Vec::from_iter((1..=8).map(|host| format!("{}:{port}", hosts.address(host))));
    let jobs = [static_job("quorate-agents", &at_port(9180)), static_job("etcd-on-hosts", &at_port(2381))];
    let prometheus = Prometheus::start("prometheus".as_ref(), &jobs, &rules_without_operator(), 6);
    let assert_serves = || {
        hosts.wait_healthy();
        assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");
        prometheus.wait_for_health();
    };
    assert_serves();

    hosts.switch("off", &[1, 2]);
    prometheus.wait_for_outage("EtcdNoLeader");
    assert!(terminal.step(ASSESS, "quorate status").contains("MajorityDown"));
    terminal.step(MAJORITY_LOST, "quorate recover");
    for (lost, new) in [("host1", 4), ("host2", 5)] {
        terminal
            .set("LOST_HOST", lost)
            .set("NEW_HOST", &format!("host{new}"))
            .set("ADDRESS", &hosts.address(new));
        terminal.step(MAJORITY_LOST, "host forget");
    }
    assert_serves();
    terminal.sh("quorate backup --dir DIRECTORY --store STORE");

    hosts.switch("off", &[3, 4, 5]);
    prometheus.wait_for_outage("EtcdNoLeader");
    prometheus.wait_pending(&["QuorateNoLeadingAgent"]);
    let status = terminal.sh(&format!("! {}", terminal.code(ASSESS, "quorate status")));
    assert!(status.contains("cannot reach the agent"));
    terminal.sh(&format!("sed '/host[1-5],/d' {} >demo.yaml", hosts.manifest("size: 3", 8)));
    terminal.run(ALL_LOST);
    assert_serves();
}
