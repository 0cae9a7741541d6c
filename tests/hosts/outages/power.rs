//! Hosts that lose power or network. The cluster recovers without a command and without replacing a member.

use std::{thread::sleep, time::Instant};

use quorate_test::{
    SECONDS,
    hosts::{Hosts, MEMBERS, assert_refused},
    tag,
};

use crate::RATE;

#[tag(gate, slow)]
#[test]
fn a_host_is_off_for_a_minute_and_another_permanently() {
    let hosts = Hosts::start(4);
    let (members, leader) = (hosts.wait_healthy(), hosts.leader());
    hosts.begin_load(RATE);
    let off = Instant::now();
    hosts.switch("off", &[leader]);
    hosts.wait_for_message(&format!("cannot reach the agent on host{leader}"));
    sleep(SECONDS(60).saturating_sub(off.elapsed()));
    hosts.switch("on", &[leader]);
    assert_eq!(hosts.wait_healthy(), members, "no member is replaced, although there is a spare host");

    let dead = hosts.member_on(3).name;
    hosts.switch("off", &[3]);
    assert_refused(&hosts.command(&["host", "remove", "host3"]), 3, "quorate host forget host3");
    hosts.run_and_wait(&["host", "forget", "host3"]);
    assert!(hosts.member_on(4).ready && !hosts.succeed(&["host", "list"]).contains("host3"));

    let members = hosts.wait_healthy();
    hosts.switch("on", &[3]);
    hosts.wait_on(
        3,
        &format!("[ -d {MEMBERS}/.removed/{dead}/data ] && ! grep -rq 'PRIVATE KEY' /var/lib/quorate"),
    );
    hosts.sh(3, "! pgrep -x etcd");
    assert_eq!(hosts.wait_healthy(), members);
    hosts.finish_load("power").assert_most_acknowledged("power");
}

#[tag(gate, slow)]
#[test]
fn the_leading_agent_is_disconnected_and_hosts_reboot_together() {
    let hosts = Hosts::start(3);
    let (members, leading) = (hosts.wait_healthy(), hosts.leading_agent());
    hosts.begin_load(RATE);
    hosts.switch("cut", &[leading]);
    hosts.wait_for_message(&format!("cannot reach the agent on host{leading}"));
    hosts.sh(
        leading,
        "grep -E '(became|stepped down as) the leading agent' /var/log/quorate.log | tail -n 1 \
         | grep -q 'stepped down'",
    );
    hosts.switch("reconnect", &[leading]);
    assert_eq!(hosts.wait_healthy(), members);

    hosts.switch("off", &[1, 2, 3]);
    hosts.switch("on", &[1, 2, 3]);
    assert_eq!(hosts.wait_healthy(), members);

    hosts.switch("off", &[1, 2]);
    hosts.wait_on(3, "quorate status 2>&1 | grep -q 'there is no leading agent'");
    let status = hosts.succeed(&["status"]);
    for expected in [
        "MajorityDown",
        "1 of 3 voters are known to be running",
        "unreachable hosts: host1, host2",
        "`quorate recover`",
    ] {
        assert!(status.contains(expected), "{expected:?} is not in\n{status}");
    }
    hosts.switch("on", &[1, 2]);
    assert_eq!(hosts.wait_healthy(), members);
    hosts.finish_load("reboots");
}
