//! Backup, restore and recovery from quorum loss on hosts.

use super::RATE;
use crate::common::hosts::{Hosts, MEMBERS, assert_refused, etcds, succeeded};

#[test]
fn a_backup_is_restored_on_empty_disks_and_into_a_new_cluster_that_hibernates() {
    let hosts = Hosts::prepare(3);
    hosts.up("size: 3, backup: {store: {url: 'file:///var/lib/quorate/store'}, schedule: 0 0 29 2 *, continuous: true}", 3);
    hosts.wait("the leading agent records changes", |status| status.is("Recording") && status.is("BackedUp"));
    let store = hosts.folder.path().join("store").display().to_string();
    let value = || hosts.etcdctl(&["get", "key", "--print-value-only"]);
    hosts.etcdctl(&["put", "key", "kept"]);
    assert!(hosts.succeed(&["backup", "--to", &store]).contains("verified  yes"));
    hosts.etcdctl(&["put", "key", "spoilt"]);

    assert_refused(&hosts.command(&["restore", "--from", &store]), 3, "again with --yes");
    (1..=3).for_each(|host| {
        _ = hosts.sh(host, &format!("rm -r {MEMBERS}/.disk {MEMBERS}/*; pkill -KILL -x etcd || true"))
    });
    hosts.succeed(&["restore", "--from", &store, "--yes"]);
    hosts.wait_well();
    assert_eq!(value(), "kept\n", "the restore works on empty disks");

    hosts.succeed(&["down", "--wipe", "--yes"]);
    assert_eq!(hosts.sh(2, &format!("find {MEMBERS} -name db")), "");
    hosts.succeed(&["restore", "-f", &hosts.manifest("size: 3", 3), "--from", &store, "--etcd", &etcds()]);
    hosts.wait_well();
    assert_eq!(value(), "kept\n");

    assert!(
        succeeded(hosts.try_up("size: 3, asleep: true", 3, 120)).contains("the cluster is asleep; to wake")
    );
    ["off", "on"].iter().for_each(|verb| hosts.turn(verb, &[2]));
    (1..=3).for_each(|host| hosts.wait_on(host, "pgrep -x quorate && sleep 1 && ! pgrep -x etcd"));
    hosts.up("size: 3", 3);
    assert_eq!(value(), "kept\n");
}

#[test]
fn the_writes_just_before_a_shutdown_are_restored() {
    let hosts = Hosts::prepare(3);
    hosts.up("size: 3, backup: {store: {url: 'file:///var/lib/quorate/store'}, schedule: 0 0 29 2 *, continuous: true}", 3);
    hosts.wait("the store has been checked", |status| {
        status.is("Recording") && status.backup.as_ref().is_some_and(|backup| backup.restorable.is_some())
    });
    let (engine, former) = (hosts.engine(), hosts.shown().unwrap().1.cluster_id.unwrap());
    let written = hosts.etcdctl(&["put", "key", "last", "--write-out=json"]);
    let revision = &serde_json::from_str::<serde_json::Value>(&written).unwrap()["header"]["revision"];
    hosts.succeed(&["down", "--yes"]);
    hosts.wait_on(
        engine,
        &format!("quorate restore --at {revision} 2>&1 </dev/null | grep 'will be REPLACED'"),
    );
    assert!(hosts.sh(engine, "quorate backup list").contains("restorable"));
    assert!(hosts.sh(engine, "quorate restore --yes").contains(&format!("replaces  timeline {former}")));
    hosts.wait_well();
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]), "last\n");
}

#[test]
fn the_last_host_recovers_and_the_others_rejoin_as_new_members() {
    let hosts = Hosts::start(3);
    let members = hosts.wait_well();
    hosts.begin_load(RATE);
    assert_refused(&hosts.command(&["recover", "--yes"]), 3, "it still has a quorum");
    // The leader has every acknowledged write.
    let leader = hosts.leader();
    let others: Vec<_> = (1..=3).filter(|host| *host != leader).collect();
    hosts.turn("off", &others);
    assert_refused(&hosts.command(&["recover"]), 3, "are powered OFF, not just disconnected");
    hosts.sh(leader, "quorate recover --yes");
    hosts.wait_told("no spare host is available");
    hosts.turn("on", &others);
    assert!(hosts.wait_well().iter().all(|name| !members.contains(name)));
    hosts.end_load("recovered");
}
