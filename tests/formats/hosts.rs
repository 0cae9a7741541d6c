//! The state on three hosts that lost power, and their admin directory. The fixture's CAs expire in December
//! 2036.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    contents,
    etcd::{former_default, wait_until},
    hosts::{Hosts, MEMBERS, assert_refused, etcds},
    tag,
};

use crate::{LAST, added_fields, fixture, lock_fixture_ports, members, rejection, unpack};

/// The third byte of the addresses in the fixture.
const NET: u8 = 139;
/// The fixtures have the same addresses, so the tests take turns.
const NET_LOCK: u16 = 29_299;
/// The password file of the user that was deleted and created again.
const PASSWORD: &str = "/var/lib/quorate/users/twice/password";

#[tag(gate, root, former_etcd, slow)]
#[test]
fn the_oldest_and_the_newest_hosts_open_with_every_key_and_the_same_members_and_version() {
    let _turn = lock_fixture_ports(NET_LOCK);
    drop(open("cfcb24f", "3.6.16"));
    open_with_user("08effe3", "3.6.16");
    open_last_release();
}

#[tag(soak, root, former_etcd)]
#[test]
fn the_hosts_of_7304d5e_open() {
    let _turn = lock_fixture_ports(NET_LOCK);
    open_with_user("7304d5e", "3.6.16");
}

#[tag(soak, root, former_etcd)]
#[test]
fn the_hosts_of_2b27563_open() {
    let _turn = lock_fixture_ports(NET_LOCK);
    open_with_user("2b27563", "3.6.18");
}

#[tag(soak, root, former_etcd)]
#[test]
fn the_hosts_of_a7114d8_open() {
    let _turn = lock_fixture_ports(NET_LOCK);
    open_with_user("a7114d8", "3.6.18");
}

#[tag(soak, root)]
#[test]
fn the_hosts_of_dc998d0_open_with_their_rejection() {
    let _turn = lock_fixture_ports(NET_LOCK);
    let hosts = unpack_hosts("dc998d0");
    start_with_rejection(&hosts, "dc998d0", rejection::stands);
}

#[tag(soak, root)]
#[test]
fn the_hosts_of_e2e7a12_open_with_their_added_fields() {
    let _turn = lock_fixture_ports(NET_LOCK);
    let hosts = unpack_hosts("e2e7a12");
    start_with_rejection(&hosts, "e2e7a12", added_fields::are_reported);
    assert_has_added_fields(&hosts, "e2e7a12");
}

fn open_last_release() {
    let hosts = unpack_hosts(LAST);
    // Without its files, the user gets a password that is derived again.
    let password = hosts.sh(1, &format!("cat {PASSWORD}"));
    hosts.sh(1, "rm -r /var/lib/quorate/users");

    start_with_rejection(&hosts, LAST, added_fields::are_reported);

    hosts.wait_on(1, &format!("test -f {PASSWORD}"));
    assert_eq!(hosts.sh(1, &format!("cat {PASSWORD}")), password);
    assert_has_added_fields(&hosts, LAST);
    assert_listens_on_own_addresses(&hosts);
}

/// The clusters of earlier builds listen on all addresses.
fn assert_listens_on_own_addresses(hosts: &Hosts) {
    let sockets = hosts.listening(1);
    let addresses: BTreeSet<_> = sockets.iter().map(|socket| socket.rsplit_once(':').unwrap().0).collect();
    assert_eq!(addresses, BTreeSet::from([&*hosts.address(1), "127.0.0.1"]));
}

fn open_with_user(commit: &str, version: &str) {
    assert_has_user(&open(commit, version), commit);
}

fn open(commit: &str, version: &str) -> Hosts {
    let hosts = unpack_hosts(commit);
    let before = directories(&hosts);

    // Installs and starts the agents.
    let former = former_default();
    hosts.succeed(&["up", "--etcd", &format!("{}:{}", former.path.display(), etcds()), "--timeout", "180"]);

    hosts.wait_healthy();
    assert_unchanged(&hosts, commit, version);
    assert_eq!(directories(&hosts), before, "no member was created");
    hosts
}

fn start_with_rejection(hosts: &Hosts, commit: &str, stands: fn(&ClusterStatus) -> bool) {
    let version = "3.6.18";
    let before = directories(hosts);
    let etcd = rejection::etcd_without_trials(hosts.temp_dir.path(), version);
    for host in 1..=3 {
        hosts.sh(host, &format!("rm -f /usr/local/lib/quorate/etcd/{version}/etcd"));
    }

    let output = hosts.command(&["up", "--etcd", etcd.path.to_str().unwrap(), "--timeout", "180"]);

    assert_refused(&output, 1, rejection::ERROR);
    hosts.wait("the members serve, and the rejection stands", stands);
    assert_unchanged(hosts, commit, version);
    assert_has_user(hosts, commit);
    assert_eq!(directories(hosts), before, "no member was created");
}

fn assert_has_added_fields(hosts: &Hosts, commit: &str) {
    let generation = hosts
        .wait("changes are recorded", |status| status.is("Recording"))
        .observed_generation;
    for _ in 0..added_fields::AFTER_REVISIONS {
        hosts.etcdctl(&["put", "written", "later"]);
    }
    let store = PathBuf::from(format!("/run/quorate-hosts/10.9.{NET}/share"));
    wait_until("an extra backup is taken", || !added_fields::extra_backups(&store).is_empty());

    let manifest = fixture(commit).join("hosts.yaml");
    let etcd = hosts.temp_dir.path().join("etcd");
    let output = hosts.command(&["up", "-f", manifest.to_str().unwrap(), "--etcd", etcd.to_str().unwrap()]);
    assert_refused(&output, 1, rejection::ERROR);
    let status = hosts.wait("the rejection still stands", added_fields::are_reported);
    assert_eq!(status.observed_generation, generation, "the state has every field of the manifest");
}

fn unpack_hosts(commit: &str) -> Hosts {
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
    hosts
}

fn directories(hosts: &Hosts) -> [String; 3] {
    [1, 2, 3].map(|host| hosts.sh(host, &format!("ls {MEMBERS}")))
}

fn assert_unchanged(hosts: &Hosts, commit: &str, version: &str) {
    let fixture = fixture(commit);
    let status = hosts.wait("all members are ready", |status| status.ready_members == 3);
    assert_eq!(status.version.as_deref(), Some(version));
    let ids: BTreeMap<_, _> = status.members.into_iter().map(|member| (member.name, member.id)).collect();
    assert_eq!(ids, members(fixture.join("hosts-members.json")), "the members are unchanged");

    let written = contents::written(&fixture.join("hosts-keys.json"));
    assert_eq!(written.len(), 20);
    assert_eq!(contents::parse(&hosts.etcdctl(&["get", "a", "z", "--write-out=json"])), written);
    hosts.etcdctl(&["put", "written", "later"]);
}

fn assert_has_user(hosts: &Hosts, commit: &str) {
    hosts.wait("the users are in place", |status| status.is("AuthReady"));
    assert!(hosts.etcdctl(&["user", "list"]).lines().any(|user| user == "app"), "{commit}");
}
