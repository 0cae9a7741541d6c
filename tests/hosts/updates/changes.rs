//! Planned changes: adding and removing hosts, scaling, address changes, CA rotation and agent restarts.

use std::process::{Command, Stdio};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused},
    tag,
};

use crate::{RATE, finish_planned_load};

#[tag(gate, slow)]
#[test]
fn the_cas_and_the_hosts_change_under_load() {
    let hosts = Hosts::prepare(4);
    hosts.up("size: 3, tls: {rotationWindow: 5s}", 3);

    cas_are_rotated(&hosts);
    hosts.wait_healthy();
    a_fourth_host_joins_a_member_moves_and_an_address_changes(&hosts);
}

/// Needs a rotation window of 5 s.
fn cas_are_rotated(hosts: &Hosts) {
    let keys = |host| hosts.sh(host, "ls /var/lib/quorate/tls/authorities/*/*.key");
    let before = keys(1);
    hosts.begin_load(RATE);
    assert!(
        hosts
            .succeed(&["rotate-certificates", "--wait", "--timeout", "5m"])
            .contains("clients have 5 s")
    );
    let status: ClusterStatus = serde_json::from_str(&hosts.succeed(&["status", "-o", "json"])).unwrap();
    assert_eq!(status.condition("CertificatesReady").unwrap().reason, "AsExpected");
    finish_planned_load(hosts, "rotation");
    let after = keys(1);
    assert!(
        after.lines().count() == 2 && after.lines().all(|key| !before.contains(key)),
        "{before}\n{after}"
    );
    assert!(keys(2) == after && keys(3) == after);
}

/// Needs a fourth host that is not in the cluster.
fn a_fourth_host_joins_a_member_moves_and_an_address_changes(hosts: &Hosts) {
    hosts.begin_load(RATE);
    let wrong = hosts.command(&["host", "add", &format!("host2={}", hosts.address(4))]);
    assert_refused(&wrong, 3, "host host2 already exists at");
    hosts.sh(4, "[ ! -e /var/lib/quorate/agents.pem ]");
    hosts.add(4);
    let leading = hosts.leading_agent();
    let moved = hosts.member_on(leading).name;
    let voters = hosts.watch_voters();
    hosts.run_and_wait(&["host", "remove", &format!("host{leading}")]);
    assert_eq!(voters.finish().fewest, 3, "the successor joins first");
    hosts.wait_on(
        leading,
        &format!("[ -d {MEMBERS}/.removed/{moved} ] && [ ! -e /var/lib/quorate/agents.pem ]"),
    );
    hosts.add(leading);
    assert_eq!(hosts.succeed(&["host", "list"]).matches("spare").count(), 1);
    finish_planned_load(hosts, "a member moves");

    // Change the address of the leading agent's host, which commands then cannot reach. Forget the spare
    // first, so that the leading agent is on a host with a member.
    hosts.switch("off", &[leading]);
    assert_refused(&hosts.command(&["down", "--wipe", "--yes"]), 3, "so no member was stopped");
    hosts.run_and_wait(&["host", "forget", &format!("host{leading}")]);
    let (members, leading) = (hosts.wait_healthy(), hosts.leading_agent());
    let (old, new) = (hosts.address(leading), hosts.address(14));
    hosts.begin_load(RATE);
    hosts.sh(leading, &format!("ip addr del {old}/24 dev eth0; ip addr add {new}/24 dev eth0"));
    hosts.succeed(&["host", "add", &format!("host{leading}={new}")]);
    hosts.wait("the member is ready at its new address", |status| {
        status.is("Ready") && status.members.iter().any(|member| member.client_url.contains(&new))
    });
    assert_eq!(hosts.wait_healthy(), members);
    assert!(
        hosts
            .etcdctl(&["member", "list"])
            .contains(&format!("https://{new}:2380, https://{new}:2379"))
    );
    hosts.finish_load("address change");
}

/// Mimics containers: etcd exits with its agent, and `up` finds the agents already running.
#[tag(soak)]
#[test]
fn agents_with_stop_member_stop_without_failing_writes() {
    let hosts = Hosts::prepare(3);
    let start = |host| {
        hosts.sh(
            host,
            "mkdir -p /var/lib/quorate; setsid -f quorate host run --stop-member >>/var/log/quorate.log 2>&1",
        );
        hosts.wait_on(host, "[ -e /var/lib/quorate/agent.yaml ]");
    };
    (1..=3).for_each(start);
    hosts.up("size: 3", 3);
    hosts.sh(1, "[ ! -e /usr/local/lib/quorate/agent ]");
    let members = hosts.wait_healthy();
    hosts.begin_load(RATE);
    for host in [hosts.leader(), hosts.leading_agent()] {
        hosts.sh(host, "pkill -x quorate");
        hosts.wait_on(host, "! pgrep -x 'quorate|etcd'");
        start(host);
        assert_eq!(hosts.wait_healthy(), members);
    }
    finish_planned_load(&hosts, "agent restarts");
}

#[tag(soak)]
#[test]
fn a_wait_for_a_size_fails_when_someone_else_reverts_it() {
    let hosts = Hosts::start(5);
    let mut waiting = Command::new(&hosts.quorate);
    waiting
        .args(["scale", "5", "--wait", "--timeout=2m"])
        .env("QUORATE_DIR", hosts.dir());
    let waiting = waiting.stderr(Stdio::piped()).spawn().unwrap();

    hosts.wait("the new size is stored", |status| status.ready.ends_with("/5"));
    hosts.succeed(&["scale", "3"]);
    let output = waiting.wait_with_output().unwrap();
    assert_refused(&output, 1, "someone else has set spec.size to 3");
}
