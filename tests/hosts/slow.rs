//! Distant hosts, and a network, a disk or a hook that hangs in the middle of an operation.

use std::{path::Path, process::Command};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    hosts::{Hosts, MEMBERS, succeeded},
    output::assert_contains_all,
    scenario::{hosts::HOSTS, run_strictly},
    slow::Fault,
    tag, users,
};

#[tag(soak)]
#[test]
fn every_operation_with_distant_hosts_and_lost_packets() {
    let mut hosts = Hosts::prepare(HOSTS);
    let _switch = Fault::start(hosts.prepared(&["slow", "80", "2", "300"]));
    // A busy machine can only lengthen a round trip.
    assert!(round_trip(Command::new("bash"), &hosts.address(2)) >= 300);
    assert!(round_trip(hosts.prepared(&["exec", "1", "bash"]), &hosts.address(2)) >= 80);
    // etcd's tuning guide asks for about one round trip, and at least ten.
    run_strictly(&mut hosts, &["etcd: {heartbeatInterval: 120, electionTimeout: 1200}"]);
    let list = hosts.succeed(&["host", "list"]);
    assert!(!list.contains("unreachable"), "{list}");
}

/// Returns the milliseconds that a shell needs to connect to the SSH port of a host.
fn round_trip(mut bash: Command, address: &str) -> u64 {
    let now = "$(date +%s%3N)";
    let script = format!("start={now}; exec 3<>/dev/tcp/{address}/22; echo $(({now} - start))");
    succeeded(bash.args(["-ec", &script]).output().unwrap()).trim().parse().unwrap()
}

fn shell(hosts: &Hosts, host: usize) -> Command {
    hosts.prepared(&["exec", &host.to_string(), "sh"])
}

fn messages(status: &ClusterStatus) -> String {
    status.conditions.iter().map(|condition| condition.message.as_str()).collect()
}

/// Begins a rolling restart, and returns the members and the host of the leading agent.
fn begin_operation(hosts: &Hosts) -> (Vec<String>, usize) {
    let names = hosts.wait_healthy();
    hosts.succeed(&["restart", "--all"]);
    (names, hosts.leading_agent())
}

fn finish_operation(hosts: &Hosts, names: &[String]) {
    hosts.wait("the restart is done", |status| status.is("Ready") && status.operation.is_none());
    assert_eq!(hosts.wait_healthy(), names);
}

#[tag(soak)]
#[test]
fn a_leading_agent_that_cannot_be_reached_steps_down() {
    let hosts = Hosts::start(3);
    let firewall = "in iif eth0 tcp dport 2384 drop";
    let mtu = "out oif eth0 tcp sport != { 2379, 2380 } tcp dport != { 2379, 2380 } meta length > 1000 drop";
    for rule in [firewall, mtu] {
        let (names, leader) = begin_operation(&hosts);
        let chain = "add table ip wall; add chain ip wall in { type filter hook input priority 0; }; \
                     add chain ip wall out { type filter hook output priority 0; }";
        hosts.sh(leader, &format!("nft '{chain}; add rule ip wall {rule}'"));
        let socket = format!("{}:2384", hosts.address(leader));
        let shown = hosts.succeed(&["status"]);
        assert_contains_all(&shown, &[&socket]);

        hosts.wait("another agent leads and names the port", |status| messages(status).contains(&socket));
        assert_ne!(hosts.leading_agent(), leader, "{rule}");
        hosts.sh(leader, "nft delete table ip wall");
        finish_operation(&hosts, &names);
    }
}

#[tag(soak)]
#[test]
fn a_frozen_disk_is_named_and_the_other_hosts_continue() {
    let hosts = Hosts::prepare(3);
    let state = Path::new(MEMBERS).parent().unwrap();
    let _disks = [1, 2, 3].map(|host| Fault::disk(shell(&hosts, host), state));
    hosts.up("size: 3", 3);

    // An idle agent writes nothing, so it can still report its member.
    let follower = hosts.leader() % 3 + 1;
    let frozen = Fault::freeze(shell(&hosts, follower), state);
    hosts.begin_load(10);
    hosts.wait_for_message("waiting for its disk");
    drop(frozen);

    let (names, leader) = begin_operation(&hosts);
    let frozen = Fault::freeze(shell(&hosts, leader), state);
    hosts.wait("another agent leads", |status| {
        status.is("Available") && messages(status).contains("hung disk")
    });
    assert_ne!(hosts.leading_agent(), leader);
    drop(frozen);
    finish_operation(&hosts, &names);
    hosts.finish_load("frozen disks");
}

#[tag(soak)]
#[test]
fn a_hung_hook_holds_up_no_operation() {
    let hosts = Hosts::prepare(3);
    let hook = r"mkdir -pm 755 /etc/quorate /etc/quorate/hooks; cd /etc/quorate/hooks; printf '#!/bin/sh\nexec sleep 1000\n' >user0; chmod 755 user0";
    (1..=3).for_each(|host| _ = hosts.sh(host, hook));
    succeeded(hosts.apply(
        &hosts.edited_manifest("size: 3, auth: {mode: Enabled}", 3, |text| text + &users::many(1)),
        &[],
    ));
    hosts.wait_on(1, "pgrep -fx 'sleep 1000'");
    hosts.succeed(&["restart", "--all", "--wait"]);
    hosts.wait_for_message("hooks/user0: timed out");
}
