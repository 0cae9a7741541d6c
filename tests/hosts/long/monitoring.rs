//! The real Prometheus watches the agents and members of a cluster on hosts, and a registrator that uses the cluster.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, http_status, wait_until},
    hosts::Hosts,
    ports::free_port,
    prometheus::{Prometheus, job},
    registrator::{
        engine::{Engine, Run},
        process::RegistratorProcess,
    },
    tree,
};
use quorate_util::yaml;
use serde_json::{Value, json};

#[test]
fn alerts_are_quiet_through_upgrades_and_fire_when_hosts_fail() {
    let hosts = Hosts::prepare(3);
    (1..=3).for_each(|host| _ = hosts.sh(host, "echo QUORATE_HTTP=0.0.0.0:9180 >/etc/default/quorate"));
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
    let jobs = jobs.map(|(name, targets)| {
        let mut job = job(name);
        job["static_configs"][0]["targets"] = json!(targets);
        job
    });
    let mut rules: Value = yaml::from_str(&tree::read("charts/quorate/files/rules.yaml")).unwrap();
    rules["groups"].as_array_mut().unwrap().retain(|group| group["name"] != "quorate-operator");
    let prometheus = Prometheus::start("prometheus".as_ref(), &jobs, &rules, 7);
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
