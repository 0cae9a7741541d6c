//! The upgrade and the rollback on hosts, and agents of both releases in one cluster.

use std::path::Path;

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    etcd::wait_until,
    hosts::Hosts,
    tag,
    up::{last_release, quorate_path},
};

use super::{assert_has_added_fields, large_values, spec_fields};

const ALL: [usize; 3] = [1, 2, 3];
const AGENT: &str = "$(cat /run/quorate-agent.pid)";
const STORE: &str = "/var/share/backups";

#[tag(gate, root, last_release, slow)]
#[test]
fn an_upgrade_mixed_agents_and_a_rollback_keep_the_members_the_spec_and_the_backups() {
    let empty = tempfile::tempdir().unwrap();
    let spec =
        |min_interval| format!("size: 3, {}", spec_fields(Path::new(STORE), empty.path(), min_interval));

    let mut hosts = Hosts::bare(3);
    hosts.quorate = last_release();
    hosts.up(&spec(1), 3);
    assert!(
        wait_backed_up(&hosts)
            .members
            .iter()
            .all(|member| member.client_url.starts_with("https"))
    );
    let old_checksum = checksum(&hosts, 1);
    let are_old = |hosts: &Hosts| ALL.map(|host| checksum(hosts, host) == old_checksum);
    hosts.begin_load(20);

    hosts.quorate = quorate_path();
    assert_upgrade_changes_nothing(&hosts, &spec(1));
    assert_eq!(are_old(&hosts), [false, false, false]);

    // After an edit, the cluster state is one that the current build wrote.
    hosts.up(&spec(2), 3);
    let generation = wait_backed_up(&hosts).observed_generation;

    roll_back_agent(&hosts, 3);
    assert_eq!(are_old(&hosts), [false, false, true]);
    assert_leads_other_release(&hosts, 3, 1);
    hosts.quorate = last_release();
    assert_leads_other_release(&hosts, 1, 3);

    assert_rollback_restarts_no_member(&hosts, &spec(2));
    assert_eq!(are_old(&hosts), [true, true, true]);
    assert_eq!(
        wait_backed_up(&hosts).observed_generation,
        generation,
        "the state has every field of the manifest"
    );
    assert_state_has_added_fields(&hosts);

    hosts.finish_load("upgrade and rollback");
}

fn assert_upgrade_changes_nothing(hosts: &Hosts, spec: &str) {
    let backups = || hosts.sh(1, &format!("find {STORE} -name manifest.json | sort"));
    let generation = wait_backed_up(hosts).observed_generation;
    let old_backups = backups();
    let before = members(hosts);

    hosts.up(spec, 3);

    hosts.etcdctl(&["put", "key", "after-the-upgrade"]);
    hosts.wait_on(1, &format!("grep -r after-the-upgrade {STORE}/_/demo/*/log"));
    assert_eq!(wait_backed_up(hosts).observed_generation, generation, "the spec is unchanged");
    assert_eq!(backups(), old_backups, "no backup was repeated or deleted");
    assert_eq!(members(hosts), before, "the upgrade restarts no member");
}

/// Restarts the agent of one host as the last release.
fn roll_back_agent(hosts: &Hosts, host: usize) {
    let before = members(hosts);

    hosts.install(host, &last_release(), "/usr/local/bin/rollback");
    hosts.sh(host, &format!("mv /usr/local/bin/rollback /usr/local/bin/quorate; kill {AGENT}"));
    hosts.wait_on(host, &format!("[ /proc/{AGENT}/exe -ef /usr/local/bin/quorate ]"));

    assert_eq!(members(hosts), before, "another agent restarts no member");
}

/// Lets the agent on `leading` take over the state that the other release wrote. It then gets a request from the command
/// of the other release, and replaces the member on `other`, a host of that release.
fn assert_leads_other_release(hosts: &Hosts, leading: usize, other: usize) {
    let signal_others = |signal: &str| {
        for host in ALL.into_iter().filter(|host| *host != leading) {
            hosts.sh(host, &format!("kill -{signal} {AGENT}"));
        }
    };
    signal_others("STOP");
    wait_until("the remaining agent leads", || hosts.leading_agent() == leading);
    signal_others("CONT");
    hosts.wait_healthy();

    assert_takes_extra_backup(hosts);

    let replaced = hosts.member_on(other).name;
    hosts.run_and_wait(&["replace", &replaced]);
    assert!(!hosts.wait_healthy().contains(&replaced));
    assert_state_has_added_fields(hosts);
}

/// Follows the manual, with the command of the last release.
fn assert_rollback_restarts_no_member(hosts: &Hosts, spec: &str) {
    let before = members(hosts);

    for host in ALL {
        hosts.sh(host, "rm /usr/local/bin/quorate");
    }
    hosts.up(spec, 3);

    assert_eq!(members(hosts), before, "the rollback restarts no member");
}

fn assert_state_has_added_fields(hosts: &Hosts) {
    for host in ALL {
        let stored = hosts.sh(host, "cat /var/lib/quorate/register.json");
        let stored: serde_json::Value = serde_json::from_str(&stored).unwrap();
        assert_has_added_fields(&stored["register"]["extras"]["added"]);
    }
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

/// Waits until the cluster is healthy, and returns the names and the PIDs of its members.
fn members(hosts: &Hosts) -> (Vec<String>, [String; 3]) {
    let names = hosts.wait_healthy();
    // The verification of a backup runs etcd too.
    let pids = ALL.map(|host| hosts.sh(host, "pgrep -f -- '--data-dir=/var/lib/quorate/[m]embers/'"));
    (names, pids)
}

/// Returns the checksum of a host's running agent.
fn checksum(hosts: &Hosts, host: usize) -> String {
    hosts.sh(host, &format!("cksum </proc/{AGENT}/exe || true"))
}

fn wait_backed_up(hosts: &Hosts) -> ClusterStatus {
    hosts.wait("the cluster is backed up", |status| status.is("BackedUp") && status.is("Recording"))
}
