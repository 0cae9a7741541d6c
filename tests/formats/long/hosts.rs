//! The state on three hosts that lost power, and their admin directory. The fixture's CAs expire in December
//! 2036.

use std::{collections::BTreeMap, fs};

use quorate_test::{
    contents,
    etcd::former_default,
    hosts::{Hosts, MEMBERS, etcds},
};

use crate::{fixture, members, unpack};

/// The third byte of the addresses in the fixture.
const NET: u8 = 139;

#[test]
fn hosts_of_earlier_builds_open_with_every_key_and_the_same_members_and_version() {
    // The fixtures have the same addresses, so they take turns.
    drop(open("cfcb24f", "3.6.16"));
    for (commit, version) in
        [("08effe3", "3.6.16"), ("7304d5e", "3.6.16"), ("2b27563", "3.6.18"), ("a7114d8", "3.6.18")]
    {
        let hosts = open(commit, version);
        hosts.wait("the users are in place", |status| status.is("AuthReady"));
        assert!(hosts.etcdctl(&["user", "list"]).lines().any(|user| user == "app"), "{commit}");
    }
}

fn open(commit: &str, version: &str) -> Hosts {
    let fixture = fixture(commit);
    let hosts = Hosts::bare_in(NET..NET + 1, 3).with_binaries();
    for host in 1..=3 {
        // A host cannot see this machine's temporary files, so the archive goes straight onto its disk.
        let disk = format!("/run/quorate-hosts/10.9.{NET}/{host}/root/state.tar.gz");
        fs::copy(fixture.join(format!("host{host}.tar.gz")), disk).unwrap();
        // Without the script of an earlier installation, `up` assumes that the agent runs in a container.
        hosts.sh(
            host,
            "useradd --system --user-group --home-dir /var/lib/quorate quorate
             mkdir /var/lib/quorate
             tar xzf /root/state.tar.gz -C /var/lib/quorate
             chown -R quorate: /var/lib/quorate
             mkdir -p /usr/local/lib/quorate
             touch /usr/local/lib/quorate/agent",
        );
    }
    unpack(&format!("{commit}/admin.tar.gz"), &hosts.dir());
    let directories = || [1, 2, 3].map(|host| hosts.sh(host, &format!("ls {MEMBERS}")));
    let before = directories();

    // Installs and starts the agents.
    let former = former_default();
    hosts.succeed(&["up", "--etcd", &format!("{}:{}", former.path.display(), etcds()), "--timeout", "180"]);

    hosts.wait_healthy();
    let status = hosts.wait("all members are ready", |status| status.ready_members == 3);
    assert_eq!(status.version.as_deref(), Some(version));
    let ids: BTreeMap<_, _> = status.members.into_iter().map(|member| (member.name, member.id)).collect();
    assert_eq!(ids, members(fixture.join("hosts-members.json")), "the members are unchanged");
    assert_eq!(directories(), before, "no member was created");
    let written = contents::written(&fixture.join("hosts-keys.json"));
    assert_eq!(written.len(), 20);
    assert_eq!(contents::parse(&hosts.etcdctl(&["get", "a", "z", "--write-out=json"])), written);
    hosts.etcdctl(&["put", "written", "later"]);
    hosts
}
