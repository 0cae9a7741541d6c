//! Clusters on hosts that boot with systemd, where the agent runs in its sandbox and a reboot is a real shutdown.
//!
//! Creating a cluster takes most of the time, so each test makes several checks on one cluster.

mod optional_parts;
mod reboots;
mod tutorial;
mod upgrade;

use quorate_test::hosts::{Hosts, MEMBERS};

const ALL: [usize; 3] = [1, 2, 3];
/// Puts per second.
const RATE: u32 = 20;

fn on_all(hosts: &Hosts, script: &str) -> [String; 3] {
    ALL.map(|host| hosts.sh(host, script))
}

fn etcd_pids(hosts: &Hosts) -> [String; 3] {
    on_all(hosts, "pgrep -fu quorate -- '--data-dir=/var/lib/quorate/[m]embers/'")
}

/// Reboots hosts at once, and asserts that each shutdown stopped etcd in time and in the right order.
fn reboot_cleanly(hosts: &Hosts, rebooted: &[usize]) {
    hosts.reboot(rebooted);

    for host in rebooted {
        let journal = hosts.sh(*host, "journalctl --boot -1 --output cat");
        let order = ["Stopped quorate.service", "etcd is stopped", "Stopping networking.service"];
        let order = order.map(|line| journal.rfind(line));
        assert!(order[0].is_some() && order.is_sorted(), "host{host}: {order:?}\n{journal}");
        for failure in ["Failed unmounting var-lib", "Failed unmounting data", "timed out. Killing"] {
            assert!(!journal.contains(failure), "host{host}: {failure}\n{journal}");
        }
    }
}

/// Reboots the leader's host without a drain, and asserts that etcd handed over its leadership.
fn reboot_leader(hosts: &Hosts) {
    let members = hosts.wait_healthy();
    let leader = hosts.leader();
    let count = format!("grep -c 'leadership transfer finished' {MEMBERS}/demo-*/etcd.log || true");
    let transfers = || hosts.sh(leader, &count).parse::<u32>().unwrap();
    let before = transfers();

    reboot_cleanly(hosts, &[leader]);
    assert_eq!(transfers(), before + 1);
    assert_eq!(hosts.wait_healthy(), members);
}

/// Asserts that a host's agent runs, and that neither it nor systemd starts etcd.
fn assert_stays_stopped(hosts: &Hosts, host: usize) {
    hosts.sh(host, "systemctl is-active quorate quorate-shutdown; sleep 3; ! pgrep -x etcd");
}
