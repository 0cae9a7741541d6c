//! Recovery and restore on a workstation that cannot read the hosts' backup store.

use std::{fs, process::Command};

use quorate_test::{
    hosts::{Hosts, assert_refused, etcds, succeeded},
    scenario::Platform,
    tag,
};

const SPEC: &str =
    "size: 3, backup: {store: {url: /var/share/store}, schedule: 0 0 29 2 *, continuous: true}";

#[tag(gate, slow)]
#[test]
fn the_change_log_is_found_and_restored_although_only_the_hosts_may_read_it() {
    let hosts = Hosts::prepare(3);
    hosts.up(SPEC, 3);
    hosts.wait("changes are recorded", |status| status.is("Recording") && status.is("BackedUp"));

    let stale = hosts.leading_agent() % 3 + 1;
    let others: Vec<_> = (1..=3).filter(|host| *host != stale).collect();
    hosts.switch("off", &[stale]);
    hosts.wait("the host is missed", |status| status.ready_members == 2 && status.is("Recording"));
    let written = hosts.etcdctl(&["put", "key", "late", "--write-out=json"]);
    let revision = &serde_json::from_str::<serde_json::Value>(&written).unwrap()["header"]["revision"];
    hosts.wait_on(others[0], &format!("quorate restore --at {revision} --dry-run"));

    hosts.switch("off", &others);
    hosts.switch("on", &[stale]);
    hosts.wait_on(stale, "quorate status 2>&1 | grep 'no leading agent'");
    assert_refused(&hosts.command(&["recover"]), 3, "revisions AHEAD of the member");

    // After a total loss, a workstation mounts the share, whose files belong to the agents' user.
    let new = Hosts::prepare(3);
    let home = new.temp_dir.path();
    let mut pack = hosts.prepared(&["exec", &stale.to_string(), "tar", "-C", "/var/share", "-c", "store"]);
    fs::write(home.join("share.tar"), pack.output().unwrap().stdout).unwrap();
    drop(hosts);

    let as_root = |script: &str| {
        succeeded(Command::new("sh").args(["-ec", script]).current_dir(home).output().unwrap())
    };
    as_root("tar --numeric-owner -xf share.tar");

    let manifest = new.manifest("size: 3", 3);
    let restore = |store: &str| {
        let mut command = Command::new(new.program());
        command.args(["restore", "-f", &manifest, "--store", store, "--supersede", "--etcd", &etcds()]);
        command.args(new.flags("status")).output().unwrap()
    };
    let refusal = restore(&home.join("store").display().to_string());
    assert_refused(&refusal, 1, "only the user who wrote the backups may read them");

    let advice = String::from_utf8(refusal.stderr).unwrap();
    let copy = advice.split('`').find(|part| part.contains("sudo")).unwrap();
    // The workstation's user is mapped to root, and so owns what tar extracts for it.
    as_root(&format!("{} --no-same-owner", copy.replace("sudo ", "")));
    succeeded(restore("store-copy"));
    assert_eq!(new.etcdctl(&["get", "key", "--print-value-only"]), "late\n");
}

#[tag(soak)]
#[test]
fn an_unchanged_manifest_names_the_host_that_cannot_use_the_store() {
    let hosts = Hosts::prepare(3);
    hosts.up(SPEC, 3);
    let follower = hosts.leading_agent() % 3 + 1;

    hosts.sh(follower, "mount -t tmpfs -o ro none /var/share");

    let output = hosts.try_up(SPEC, 3, 60);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains(&format!("host{follower}")), "{errors}");
}
