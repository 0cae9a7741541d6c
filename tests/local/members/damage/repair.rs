//! A cluster recovers from any damage to one member.
//!
//! Random damage may go unnoticed and stay, so it is the last thing that happens to a cluster.

use std::path::Path;

use fastrand::Rng;
use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT, SECONDS,
    corruption::{duplicate_child, page_size},
    etcd::{binary, freeze, wait_until},
    old::Etcdctl,
    seed,
    sweep::messages,
    tag,
    up::Up,
};
use rustix::process::{Pid, Signal, kill_process};

use super::{DATABASE, SECTOR, break_meta_checksum, edit, fill, segment};

/// Returns a cluster whose members have the same keys, and those keys.
fn start(minor: Minor) -> (Up, Vec<u8>) {
    let mut up = Up::prepare(&binary(minor), 3);
    up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{snapshotCount: 50}}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    let url = up.member(&up.leader()).unwrap().client_url;
    fill(&url);
    let written = keys(&up, &url).unwrap();
    wait_for_copies(&up, &written);
    (up, written)
}

/// Reads a member's own copy, once the member has caught up.
fn keys(up: &Up, url: &str) -> Option<Vec<u8>> {
    let output = Etcdctl::new(&up.binary, &[url.to_owned()], "")
        .command("get --prefix key/")
        .output()
        .unwrap();
    output.status.success().then_some(output.stdout)
}

fn wait_for_copies(up: &Up, written: &[u8]) {
    up.wait("three members with the same data", SECONDS(300), |status| {
        status.is("Ready")
            && status.members.len() == 3
            && status
                .members
                .iter()
                .all(|member| keys(up, &member.client_url).as_deref() == Some(written))
    });
}

fn while_stopped(up: &mut Up, members: &[String], mut change: impl FnMut(&Path)) {
    up.kill();
    for member in members {
        let pid = up.member_pid(member).unwrap();
        up.signal_member(member, Signal::KILL);
        wait_until("etcd to exit", || !up.processes().contains(&pid));
        change(&up.member_dir(member).join("data"));
    }
    up.run();
}

/// Damages a follower, waits for the repair, and returns the log since the damage.
fn recovers(up: &mut Up, written: &[u8], damage: impl FnMut(&Path)) -> String {
    let log_offset = up.log().len();
    let victim = up.follower();

    while_stopped(up, &[victim], damage);
    wait_for_copies(up, written);

    up.log().split_off(log_offset)
}

/// Overwrites a random block with zeros, with noise or with another block, or flips one bit in it.
fn damage_block(bytes: &mut [u8], size: usize, random: &mut Rng) {
    let before = bytes.to_vec();
    while *bytes == *before {
        let [start, other] = [(); 2].map(|()| random.usize(..before.len() / size) * size);
        let (block, kind) = (&mut bytes[start..start + size], random.u8(..4));
        println!("damage of kind {kind} in the {size} bytes at {start}");
        match kind {
            0 => block.fill(0),
            1 => random.fill(block),
            2 => block.copy_from_slice(&before[other..other + size]),
            _ => block[random.usize(..size)] ^= 1 << random.u8(..8),
        }
    }
}

fn damage_database(data: &Path, random: &mut Rng) {
    edit(&data.join(DATABASE), |bytes| {
        let size = page_size(bytes);
        for _ in 0..random.u8(1..=3) {
            damage_block(bytes, size, random);
        }
    });
}

fn damage_log(data: &Path, random: &mut Rng) {
    let size = SECTOR << random.u8(..5);
    edit(&segment(data), |bytes| damage_block(bytes, size, random));
}

quorate_test::test_versions!(
    a_damaged_database_is_repaired:
    #[tag(soak, seeded)] V3_5, #[tag(gate, seeded, slow)] V3_6, #[tag(soak, seeded)] V3_7
);

fn a_damaged_database_is_repaired(minor: Minor) {
    let (mut up, written) = start(minor);

    let both_meta_pages: fn(&mut [u8]) = |bytes| (0..2).for_each(|page| break_meta_checksum(bytes, page));
    for damage in [both_meta_pages, duplicate_child] {
        let log = recovers(&mut up, &written, |data| edit(&data.join(DATABASE), damage));
        assert!(log.contains("its database file is corrupt"), "{log}");
    }

    let mut random = Rng::with_seed(seed());
    recovers(&mut up, &written, |data| damage_database(data, &mut random));
}

quorate_test::test_versions!(
    any_damage_is_repaired:
    #[tag(soak, seeded)] V3_5, #[tag(soak, seeded)] V3_6, #[tag(soak, seeded)] V3_7
);

fn any_damage_is_repaired(minor: Minor) {
    let mut random = Rng::with_seed(seed());
    for _ in 0..4 {
        for damage in [damage_log, damage_database] {
            let (mut up, written) = start(minor);
            recovers(&mut up, &written, |data| damage(data, &mut random));
        }
    }
}

#[tag(gate, seeded)]
#[test]
fn the_last_copies_are_kept_and_a_damaged_log_is_repaired() {
    let (mut up, written) = start(Minor::V3_6);

    the_last_copies_are_kept_and_start_once_their_files_are_repaired(&mut up, &written);

    let mut random = Rng::with_seed(seed());
    recovers(&mut up, &written, |data| damage_log(data, &mut random));
}

fn the_last_copies_are_kept_and_start_once_their_files_are_repaired(up: &mut Up, written: &[u8]) {
    let names = up.names();
    let toggle = |data: &Path| {
        edit(&data.join(DATABASE), |bytes| (0..2).for_each(|page| break_meta_checksum(bytes, page)))
    };
    while_stopped(up, &names, toggle);
    up.wait("the damage to be reported", HANG_TIMEOUT, |status| {
        status.is("QuorumLost") && messages(status).contains("its database file is corrupt")
    });
    // Two repaired members would replace the third.
    let pid = up.pid().cast_signed();
    freeze(pid);
    for name in &names {
        toggle(&up.member_dir(name).join("data"));
    }
    kill_process(Pid::from_raw(pid).unwrap(), Signal::CONT).unwrap();
    wait_for_copies(up, written);
    assert_eq!(up.names(), names);
}
