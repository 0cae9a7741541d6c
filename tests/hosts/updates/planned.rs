//! What clients experience during planned changes.

use quorate_test::hosts::Hosts;

use crate::{RATE, finish_planned_load};

#[test]
fn a_rolling_restart_and_the_replacement_of_the_leader_interrupt_no_client() {
    let hosts = Hosts::with_production_timers(4);
    hosts.up("size: 3", 4);
    hosts.begin_load(RATE);
    hosts.run_and_wait(&["restart", "--all"]);

    let log = hosts.sh(hosts.leader(), "cat /var/lib/quorate/members/*/etcd.log");
    assert!(!log.contains("starting initial corruption check"), "the check stalls the other members");

    hosts.run_and_wait(&["replace", &hosts.member_on(hosts.leader()).name]);
    finish_planned_load(&hosts, "restart and replacement").assert_drained(4);
}
