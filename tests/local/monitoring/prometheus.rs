//! The real Prometheus watches `quorate up` and its members.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, freeze, wait_until},
    prometheus::{Prometheus, job, rules_without_operator, static_job},
    scenario::isolation::local::{metrics_address, start},
    tag,
    terminal::Terminal,
    up::Up,
};
use rustix::process::Signal;
use serde_json::json;

const ASSESS: &str = "troubleshooting/disaster-recovery#on-hosts-and-in-local-mode";
const MAJORITY_LOST: &str = "troubleshooting/disaster-recovery#a-majority-of-the-local-members-is-lost";
const ALL_LOST: &str = "troubleshooting/disaster-recovery#all-hosts-or-local-members-are-lost";

fn etcdctl(up: &Up, terminal: &Terminal, arguments: &str) -> String {
    up.wait_ready(3);
    terminal.sh(&format!("etcdctl --endpoints {} {arguments}", up.status().members[0].client_url))
}

#[tag(soak)]
#[test]
fn an_outage_fires_an_alert_whose_runbook_ends_it() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    start(&mut up);
    let terminal = Terminal::open(&[]);
    terminal.set("DIRECTORY", up.dir().to_str().unwrap()).set("STORE", "./store");
    etcdctl(&up, &terminal, "put key kept");

    let members = [2, 12, 22].map(|offset| format!("127.0.0.1:{}", up.port + offset));
    let jobs = [static_job("quorate-local", &[metrics_address(&up)]), static_job("etcd-local", &members)];
    let prometheus = Prometheus::start("prometheus".as_ref(), &jobs, &rules_without_operator(), 4);
    let assert_serves = |up: &Up| {
        assert!(etcdctl(up, &terminal, "get key").contains("kept"));
        prometheus.wait_for_health();
    };
    assert_serves(&up);

    // Frozen members leave the QuorumLost condition Unknown.
    let followers = up.followers();
    followers.iter().for_each(|name| freeze(up.member_pid(name).unwrap()));
    prometheus.wait_for_outage("EtcdNoLeader");

    followers.iter().for_each(|name| up.delete_data(name));
    followers.iter().for_each(|name| up.signal_member(name, Signal::KILL));
    prometheus.wait_for_outage("EtcdQuorumLost");
    assert!(terminal.step(ASSESS, "quorate status").contains("MajorityDataLost"));
    terminal.run(MAJORITY_LOST);
    start(&mut up);
    assert_serves(&up);
    terminal.sh("quorate backup --dir DIRECTORY --store STORE; cp DIRECTORY/cluster.yaml demo.yaml");

    up.kill();
    up.names().iter().for_each(|name| up.signal_member(name, Signal::KILL));
    wait_until("the members have exited", || up.processes().is_empty());
    std::fs::remove_dir_all(up.dir()).unwrap();
    prometheus.wait_for_outage("EtcdNoLeader");

    // The default port may belong to another test.
    terminal.sh(&format!("{} --port {}", terminal.code(ALL_LOST, "quorate restore").trim(), up.port));
    start(&mut up);
    assert_serves(&up);
}

/// promtool only relabels the targets, and scrapes none of them.
#[tag(soak)]
#[test]
fn the_example_configuration_gives_ipv4_and_ipv6_pods_a_valid_address() {
    let pods = ["127.0.0.1", "::1"].map(|address| {
        json!({"targets": ["pod"], "labels": {
            "__meta_kubernetes_pod_ip": address,
            "__meta_kubernetes_pod_label_app_kubernetes_io_name": "quorate",
        }})
    });
    let mut operator = job("quorate");
    operator.as_object_mut().unwrap().remove("kubernetes_sd_configs");
    operator["static_configs"] = json!(pods);

    let terminal = Terminal::open(&[]);
    let configuration = json!({"scrape_configs": [operator]});
    std::fs::write(terminal.path("prometheus.yaml"), configuration.to_string()).unwrap();

    let targets = terminal.sh("promtool check service-discovery prometheus.yaml quorate");
    for address in ["127.0.0.1:9180", "[::1]:9180"] {
        assert!(targets.contains(&format!(r#""__address__": "{address}""#)), "{targets}");
    }
}
