//! Hosts that lose power or their network. Nobody is replaced for that, and no command is needed.

use std::{thread::sleep, time::Instant};

use super::RATE;
use crate::common::{
    SECONDS,
    hosts::{Hosts, MEMBERS, assert_refused},
};

#[test]
fn a_host_is_off_for_a_minute_and_another_for_good() {
    let hosts = Hosts::start(4);
    let (members, leader) = (hosts.wait_well(), hosts.leader());
    hosts.begin_load(RATE);
    let off = Instant::now();
    hosts.turn("off", &[leader]);
    hosts.wait_told(&format!("the agent of host{leader} does not answer"));
    sleep(SECONDS(60).saturating_sub(off.elapsed()));
    hosts.turn("on", &[leader]);
    assert_eq!(hosts.wait_well(), members, "although there is a spare");

    let dead = hosts.member_on(3).name;
    hosts.turn("off", &[3]);
    assert_refused(&hosts.command(&["host", "remove", "host3"]), 3, "quorate host forget host3");
    hosts.carry_out(&["host", "forget", "host3"]);
    assert!(hosts.member_on(4).ready && !hosts.succeed(&["host", "list"]).contains("host3"));

    let members = hosts.wait_well();
    hosts.turn("on", &[3]);
    hosts.wait_on(
        3,
        &format!("[ -d {MEMBERS}/.removed/{dead}/data ] && ! grep -rq 'PRIVATE KEY' /var/lib/quorate"),
    );
    hosts.sh(3, "! pgrep -x etcd");
    assert_eq!(hosts.wait_well(), members);
    hosts.end_load("power").assert_most_acknowledged("power");
}

#[test]
fn the_engines_host_is_cut_off_and_hosts_reboot_together() {
    let hosts = Hosts::start(3);
    let (members, engine) = (hosts.wait_well(), hosts.engine());
    hosts.begin_load(RATE);
    hosts.turn("cut", &[engine]);
    hosts.wait_told(&format!("the agent of host{engine} does not answer"));
    hosts.sh(engine, "grep 'runs the engine' /var/log/quorate.log | tail -n 1 | grep -q 'no more'");
    hosts.turn("reconnect", &[engine]);
    assert_eq!(hosts.wait_well(), members);

    hosts.turn("off", &[1, 2, 3]);
    hosts.turn("on", &[1, 2, 3]);
    assert_eq!(hosts.wait_well(), members);

    hosts.turn("off", &[1, 2]);
    hosts.wait_on(3, "quorate status 2>&1 | grep -q 'no agent runs the engine'");
    assert!(hosts.succeed(&["status"]).contains("the agent of host1 does not answer"));
    hosts.turn("on", &[1, 2]);
    assert_eq!(hosts.wait_well(), members);
    hosts.end_load("reboots");
}
