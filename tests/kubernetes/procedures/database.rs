//! A database that is full, and members with inconsistent data.

use quorate_plan::status::MemberStatus;
use quorate_test::{
    corruption::{WRITTEN, corrupt},
    tag,
};

use super::site::{ETCDCTL, Site};

const MAKE_ROOM: &str = "troubleshooting/database-full#make-room";

/// Writes to `keys` different keys until etcd raises the alarm.
fn fill(site: &Site, keys: usize) {
    let mut client = site.client();
    let is_full = (0..1000).any(|n| {
        let put = site
            .home
            .wait_for(client.put(format!("/app/big/{}", n % keys), vec![7; 50_000], None));
        put.is_err_and(|error| error.to_string().contains("space exceeded"))
    });
    assert!(is_full, "the database never reached its quota");
    site.wait_for_reason("Ready", "AlarmActive");
}

fn assert_writable(site: &Site) {
    site.wait_healthy();
    site.put_and_record("again");
}

#[tag(soak, object_store)]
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
    assert!(
        terminal
            .run("troubleshooting/database-full#find-out-what-uses-the-space")
            .contains("/app/big/")
    );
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

/// This cluster's administrator logs in with a password.
#[tag(soak, object_store)]
#[test]
fn the_data_of_the_only_correct_member_is_kept() {
    const KEEP: &str = "troubleshooting/data-inconsistency#keep-the-correct-data";
    let site = Site::start("quorate-diverged", "tls: {client: {serverOnly: true}}");
    let (terminal, correct) = (&site.terminal, site.home.follower());
    let on = |member: &str, step: &str| {
        let _forward = site.connect(member);
        terminal.step(KEEP, step)
    };
    let forward = site.connect(&correct);
    terminal.step(ETCDCTL, "ETCDCTL_USER");
    terminal.sh(&format!("etcdctl put /app/key {WRITTEN}"));
    drop(forward);
    let others = || Vec::from_iter(site.home.names().into_iter().filter(|name| *name != correct));
    let (leader, original) = (site.home.leader(), others());
    original.iter().for_each(|member| corrupt(&site.data_dir(member), member));
    // A change of the voters starts a comparison at once.
    let lost = original.iter().find(|name| **name != leader).unwrap();
    site.home.delete_with_data(lost);
    site.wait("the members differ", |status| {
        let is_voter = |member: &MemberStatus| member.name != *lost && member.role != "learner";
        status.data_differ() && status.ready_members == 3 && status.members.iter().all(is_voter)
    });
    // The new member has the correct value if it received the raft log, and the leader's if it received a snapshot.
    let wrong = others();
    let new = wrong.iter().find(|name| !original.contains(name)).unwrap();
    corrupt(&site.data_dir(new), new);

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
    assert!(
        site.home
            .names()
            .iter()
            .all(|member| on(member, "snapshot save").contains(WRITTEN))
    );
}
