//! Clusters that an earlier release and the current build manage together, as they do during an upgrade.

mod running;

use std::{mem::replace, path::Path};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    etcd::wait_until,
    hosts::Hosts,
    tag,
    up::{quorate_path, release},
};

use self::running::{
    assert_members_and_backups_are_kept, assert_members_keep_running, backup_policy, large_values,
};

const ALL: [usize; 3] = [1, 2, 3];
const AGENT: &str = "$(cat /run/quorate-agent.pid)";
const STORE: &str = "/var/share/backups";

#[tag(gate, root, last_release)]
#[test]
fn local_members_of_dc998d0_keep_running() {
    assert_members_keep_running(&release("dc998d0"));
}

#[tag(gate, root, last_release)]
#[test]
fn a_local_cluster_of_e2e7a12_keeps_its_members_and_backups() {
    assert_members_and_backups_are_kept(&release("e2e7a12"));
}

#[tag(gate, root, last_release)]
#[test]
fn hosts_of_e2e7a12_keep_their_members_and_backups() {
    let spec = format!("size: 3, {}", backup_policy(STORE));
    let mut hosts = Hosts::bare(3);
    let new = replace(&mut hosts.quorate, release("e2e7a12"));
    hosts.up(&spec, 3);
    hosts.quorate = new;
    let before = wait_backed_up(&hosts);
    assert!(before.members.iter().all(|member| member.client_url.starts_with("https")));

    let members = (hosts.wait_healthy(), etcd_pids(&hosts));
    let backups = || hosts.sh(1, &format!("find {STORE} -name manifest.json | sort"));
    let old_backups = backups();
    let old_checksum = checksum(&hosts, 1);
    hosts.begin_load(20);

    hosts.up(&spec, 3);

    assert!(ALL.iter().all(|host| checksum(&hosts, *host) != old_checksum), "every agent was upgraded");
    hosts.etcdctl(&["put", "key", "after-the-upgrade"]);
    hosts.wait_on(1, &format!("grep -r after-the-upgrade {STORE}/_/demo/*/log"));
    assert_eq!(
        wait_backed_up(&hosts).observed_generation,
        before.observed_generation,
        "the spec is unchanged"
    );
    assert_eq!(backups(), old_backups, "no backup was repeated or deleted");

    assert_takes_extra_backup(&hosts);
    assert_eq!((hosts.wait_healthy(), etcd_pids(&hosts)), members, "no member was restarted or replaced");
    hosts.finish_load("upgrade");
}

#[tag(gate, root, last_release)]
#[test]
fn an_agent_of_dc998d0_leads_and_follows_current_agents() {
    assert_agents_cooperate(&release("dc998d0"), "size: 3", |_| {});
}

/// Each release must find `extraBackups` in the state that the other one wrote.
#[tag(gate, root, last_release)]
#[test]
fn an_agent_of_e2e7a12_leads_and_follows_current_agents() {
    let spec = format!("size: 3, {}", backup_policy(STORE));
    assert_agents_cooperate(&release("e2e7a12"), &spec, assert_takes_extra_backup);
}

fn etcd_pids(hosts: &Hosts) -> [String; 3] {
    // The verification of a backup runs etcd too.
    ALL.map(|host| hosts.sh(host, "pgrep -f -- '--data-dir=/var/lib/quorate/[m]embers/'"))
}

/// Returns the checksum of a host's running agent.
fn checksum(hosts: &Hosts, host: usize) -> String {
    hosts.sh(host, &format!("cksum </proc/{AGENT}/exe || true"))
}

fn wait_backed_up(hosts: &Hosts) -> ClusterStatus {
    hosts.wait("the cluster is backed up", |status| status.is("BackedUp") && status.is("Recording"))
}

fn assert_takes_extra_backup(hosts: &Hosts) {
    let list = format!(
        "find {STORE} -name manifest.json | xargs grep -l expires | xargs -r grep -l verified || true"
    );
    wait_backed_up(hosts);
    let before = hosts.sh(1, &list);

    for value in large_values() {
        hosts.etcdctl(&["put", "large", &value]);
    }
    wait_until("an extra backup is taken", || hosts.sh(1, &list).lines().any(|file| !before.contains(file)));
}

/// Upgrades hosts 1 and 2 only. Then each release leads once, passes `check`, and replaces a member on a host of the
/// other release.
fn assert_agents_cooperate(old: &Path, spec: &str, check: fn(&Hosts)) {
    let mut hosts = Hosts::bare(3);
    let new = replace(&mut hosts.quorate, old.to_owned());
    hosts.up(spec, 3);
    hosts.quorate = new;
    let members = hosts.wait_healthy();
    let pids = etcd_pids(&hosts);
    let old_checksum = checksum(&hosts, 3);
    hosts.begin_load(20);

    for host in [1, 2] {
        hosts.install(host, &quorate_path(), "/usr/local/bin/upgrade");
        hosts.sh(host, &format!("mv /usr/local/bin/upgrade /usr/local/bin/quorate; kill {AGENT}"));
        hosts.wait_on(host, &format!("[ /proc/{AGENT}/exe -ef /usr/local/bin/quorate ]"));
    }
    assert_eq!(ALL.map(|host| checksum(&hosts, host) == old_checksum), [false, false, true]);
    assert_eq!((hosts.wait_healthy(), etcd_pids(&hosts)), (members, pids), "the upgrade restarts no member");

    for (leading, other) in [(3, 1), (1, 3)] {
        let signal_others = |signal: &str| {
            let others = ALL.into_iter().filter(|host| *host != leading);
            others.for_each(|host| _ = hosts.sh(host, &format!("kill -{signal} {AGENT}")));
        };
        signal_others("STOP");
        wait_until("the remaining agent leads", || hosts.leading_agent() == leading);
        signal_others("CONT");
        hosts.wait_healthy();
        check(&hosts);

        let replaced = hosts.member_on(other).name;
        hosts.run_and_wait(&["replace", &replaced]);
        assert!(!hosts.wait_healthy().contains(&replaced));
    }

    hosts.up(spec, 3);
    assert_ne!(checksum(&hosts, 3), old_checksum);
    hosts.wait_healthy();
    hosts.finish_load("mixed versions");
}
