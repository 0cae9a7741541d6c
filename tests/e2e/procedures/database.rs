//! A database that is full, and members with inconsistent data.

use std::{fs, os::unix::fs::FileExt};

use quorate_plan::status::MemberStatus;

use super::site::{ETCDCTL, Site};
use crate::adoption::until;

const MAKE_ROOM: &str = "troubleshooting/database-full#make-room";

/// Writes to `keys` different keys until etcd raises the alarm.
fn fill(site: &Site, keys: usize) {
    let mut client = site.client();
    let is_full = (0..1000).any(|n| {
        let put = site.home.wait_for(client.put(format!("/app/big/{}", n % keys), vec![7; 50_000], None));
        put.is_err_and(|error| error.to_string().contains("space exceeded"))
    });
    assert!(is_full, "the database never reached its quota");
    site.wait_for_reason("Ready", "AlarmActive");
}

fn assert_writable(site: &Site) {
    site.wait_healthy();
    site.put_and_record("again");
}

#[test]
fn each_method_makes_a_full_database_writable() {
    const DEFRAGMENT: &str = "troubleshooting/database-full#defragment-manually";
    let spec = "tls: {}\netcd: {quotaBackendBytes: 16777216}\nmaintenance: {makeSpace: Never}";
    let site = Site::start("quorate-nospace", spec);
    let terminal = site.terminal.set("PREFIX", "/app/big/");
    let delete_keys = || {
        let _forward = site.connect(&site.home.follower());
        terminal.step(MAKE_ROOM, "etcdctl del");
    };
    fill(&site, 1000);
    terminal.diagnose("EtcdDatabaseNearQuota", "in use");
    terminal.diagnose("EtcdDatabaseWillBeFull", "/app/big/");
    assert!(terminal.run("troubleshooting/database-full#find-out-what-uses-the-space").contains("/app/big/"));
    delete_keys();
    let leader = site.home.leader();
    for follower in site.home.names().iter().filter(|name| **name != leader) {
        let _forward = site.connect(follower);
        terminal.set("ID", &site.member_id(follower)).step(DEFRAGMENT, "etcdctl defrag");
    }
    let forward = site.connect(&leader);
    for command in ["etcdctl move-leader", "etcdctl defrag", "etcdctl alarm"] {
        terminal.step(DEFRAGMENT, command);
    }
    drop(forward);
    assert_writable(&site);

    site.patch("maintenance: {makeSpace: Automatic}");
    fill(&site, 1000);
    delete_keys();
    assert_writable(&site);

    fill(&site, 1);
    site.patch("etcd: {autoCompactionMode: revision, autoCompactionRetention: '10'}");
    assert_writable(&site);

    fill(&site, 1000);
    terminal.step(MAKE_ROOM, "kubectl patch");
    assert_writable(&site);
}

const WRITTEN: &str = "this-is-what-was-written";

/// Overwrites the start of the value in a running member's database. bbolt has no page checksums.
fn corrupt(site: &Site, member: &str) {
    let path = site.data_dir(member).join("member/snap/db");
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let overwrite = || {
        // The rest of the file is preallocated.
        let mut bytes = vec![0; 1 << 18];
        let length = file.read_at(&mut bytes, 0).unwrap();
        let mut windows = bytes[..length].windows(WRITTEN.len());
        let found = windows.position(|part| part == WRITTEN.as_bytes());
        found.inspect(|at| file.write_all_at(member.as_bytes(), *at as u64).unwrap())
    };
    until("the value is committed", overwrite, Option::is_some);
    // A commit may copy the page meanwhile.
    until("no copy is left", overwrite, Option::is_none);
}

/// This cluster's administrator logs in with a password.
#[test]
fn the_data_of_the_only_correct_member_is_kept() {
    const KEEP: &str = "troubleshooting/data-inconsistency#keep-the-correct-data";
    let site = Site::start("quorate-diverged", "tls: {client: {serverOnly: true}}");
    let (terminal, third) = (&site.terminal, site.home.follower());
    let on = |member: &str, step: &str| {
        let _forward = site.connect(member);
        terminal.step(KEEP, step)
    };
    let forward = site.connect(&third);
    terminal.step(ETCDCTL, "ETCDCTL_USER");
    terminal.sh(&format!("etcdctl put /app/key {WRITTEN}"));
    drop(forward);
    let wrong = Vec::from_iter(site.home.names().into_iter().filter(|name| *name != third));
    wrong.iter().for_each(|member| corrupt(&site, member));
    // A change of the voters starts a comparison at once. The new member gets the correct value from the raft log.
    site.home.delete_with_data(&third);
    site.wait("three members differ", |status| {
        let is_voter = |member: &MemberStatus| member.name != third && member.role != "learner";
        status.data_differ() && status.ready_members == 3 && status.members.iter().all(is_voter)
    });
    let correct = site.home.names().into_iter().find(|name| !wrong.contains(name)).unwrap();

    for member in site.home.names() {
        assert_eq!(on(&member, "snapshot save").contains(WRITTEN), member == correct);
        terminal.sh("etcdutl snapshot status MEMBER.db");
    }
    terminal.set("ID", &site.member_id(&correct));
    on(&site.home.leader(), "move-leader");
    for member in &wrong {
        terminal.set("MEMBER", member).step(KEEP, "quorate replace");
    }
    site.home.wait_applied();
    terminal.step(KEEP, "quorate backup");
    site.wait_healthy();
    assert!(site.home.names().iter().all(|member| on(member, "snapshot save").contains(WRITTEN)));
}
