//! An API server that vanishes without closing its connections, or that throttles the operator.

use std::{process::Command, time::Instant};

use quorate_test::{SECONDS, etcd::wait_until, hosts::succeeded, tag};

use super::{scenario::Scenario, script::Script};

/// Drops all packets of the connections that are open to a port on loopback, until this value is dropped.
struct PacketLoss {
    table: String,
}

impl PacketLoss {
    fn start(port: u16) -> Self {
        let sockets = run("ss", &["-Htn", "state", "established", "dst", &format!("127.0.0.1:{port}")]);
        let local_addresses = sockets.lines().map(|line| line.split_whitespace().nth(2).unwrap());
        let clients =
            Vec::from_iter(local_addresses.map(|address| address.rsplit_once(':').unwrap().1)).join(",");

        let table = format!("inet quorate_test_{port}");
        let rules = format!(
            "add table {table}; add chain {table} input {{ type filter hook input priority 0; }}; \
             add rule {table} input iif lo tcp dport {port} tcp sport {{ {clients} }} drop; \
             add rule {table} input iif lo tcp sport {port} tcp dport {{ {clients} }} drop"
        );
        run("nft", &[&rules]);
        Self { table }
    }
}

impl Drop for PacketLoss {
    fn drop(&mut self) {
        run("nft", &[&format!("delete table {}", self.table)]);
    }
}

fn run(program: &str, arguments: &[&str]) -> String {
    succeeded(Command::new(program).args(arguments).output().unwrap())
}

fn assert_repairs_after<Fault>(prefix: &str, fault: impl FnOnce(&Scenario) -> Fault) {
    let scenario = Scenario::new(prefix);
    let namespace = &scenario.namespace;
    let mut operator = scenario.candidate(Script::default(), Some("only"));
    scenario.settled(3, SECONDS(150));
    let follower = namespace.follower();
    let deleted = namespace.pod_uid(&follower);

    let _fault = fault(&scenario);
    let start = Instant::now();
    namespace.delete_pod(&follower);

    wait_until("the Pod is recreated", || {
        namespace.pod_uid(&follower).is_some_and(|uid| Some(uid) != deleted)
    });
    println!("{prefix}: the Pod was recreated after {:.0} s", start.elapsed().as_secs_f64());
    scenario.settled(3, SECONDS(150));
    assert_eq!(operator.exit_status(), None);
}

#[tag(soak, no_operator)]
#[test]
fn the_operator_notices_connections_that_lose_all_packets() {
    assert_repairs_after("quorate-dropped", |scenario| PacketLoss::start(scenario.proxy.port()));
}

#[tag(soak, no_operator)]
#[test]
fn the_operator_notices_dead_connections_that_a_proxy_keeps_open() {
    assert_repairs_after("quorate-frozen", |scenario| scenario.proxy.freeze_connections());
}

#[tag(soak, no_operator)]
#[test]
fn throttling_fails_no_reconcile_pass() {
    let scenario = Scenario::new("quorate-throttled");
    let operator = scenario.operator(Script::default());
    scenario.settled(3, SECONDS(150));
    let before = scenario.namespace.status("demo");

    operator.connection.throttle(6);
    scenario.namespace.kubectl.must(&["delete", "poddisruptionbudget", "--all"], "");
    scenario.settled(3, SECONDS(150));

    assert_eq!(operator.connection.faults(), 6);
    assert_eq!(scenario.namespace.status("demo").condition("Degraded"), before.condition("Degraded"));
    assert!(!operator.log().contains("429"), "{}", operator.log());
}
