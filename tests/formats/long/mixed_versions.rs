//! Clusters that an earlier release and the current build manage together, as they do during an upgrade.

use std::{mem::replace, path::Path};

use quorate_test::{
    etcd::wait_until,
    hosts::Hosts,
    up::{quorate_path, release},
};

use crate::long::upgrades::running::assert_members_keep_running;

const ALL: [usize; 3] = [1, 2, 3];
const AGENT: &str = "$(cat /run/quorate-agent.pid)";

#[test]
fn local_members_of_dc998d0_keep_running() {
    assert_members_keep_running(&release("dc998d0"));
}

#[test]
fn an_agent_of_cfcb24f_leads_and_follows_current_agents() {
    assert_agents_cooperate(&release("cfcb24f"));
}

#[test]
fn an_agent_of_dc998d0_leads_and_follows_current_agents() {
    assert_agents_cooperate(&release("dc998d0"));
}

/// Upgrades hosts 1 and 2 only. Then each release leads once, and replaces a member on a host of the other release.
fn assert_agents_cooperate(old: &Path) {
    let mut hosts = Hosts::bare(3);
    let new = replace(&mut hosts.quorate, old.to_owned());
    hosts.up("size: 3", 3);
    hosts.quorate = new;
    let members = hosts.wait_healthy();
    let etcd_pids = || ALL.map(|host| hosts.sh(host, "pgrep -x etcd"));
    let checksum = |host| hosts.sh(host, &format!("cksum </proc/{AGENT}/exe || true"));
    let (pids, old_checksum) = (etcd_pids(), checksum(3));
    hosts.begin_load(20);

    for host in [1, 2] {
        hosts.install(host, &quorate_path(), "/usr/local/bin/upgrade");
        hosts.sh(host, &format!("mv /usr/local/bin/upgrade /usr/local/bin/quorate; kill {AGENT}"));
        hosts.wait_on(host, &format!("[ /proc/{AGENT}/exe -ef /usr/local/bin/quorate ]"));
    }
    assert_eq!(ALL.map(|host| checksum(host) == old_checksum), [false, false, true]);
    assert_eq!((hosts.wait_healthy(), etcd_pids()), (members, pids), "the upgrade restarts no member");

    for (leading, other) in [(3, 1), (1, 3)] {
        let signal_others = |signal: &str| {
            let others = ALL.into_iter().filter(|host| *host != leading);
            others.for_each(|host| _ = hosts.sh(host, &format!("kill -{signal} {AGENT}")));
        };
        signal_others("STOP");
        wait_until("the remaining agent leads", || hosts.leading_agent() == leading);
        signal_others("CONT");
        hosts.wait_healthy();

        let replaced = hosts.member_on(other).name;
        hosts.run_and_wait(&["replace", &replaced]);
        assert!(!hosts.wait_healthy().contains(&replaced));
    }

    hosts.up("size: 3", 3);
    assert_ne!(checksum(3), old_checksum);
    hosts.wait_healthy();
    hosts.finish_load("mixed versions");
}
