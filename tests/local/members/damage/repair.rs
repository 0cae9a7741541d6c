//! A cluster recovers from any damage to one member. `QUORATE_DAMAGE_SEED` repeats the random choices of a run, and
//! `QUORATE_DAMAGE_ROUNDS` sets how often each file is damaged.

use std::path::Path;

use fastrand::Rng;
use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT, SECONDS,
    corruption::{duplicate_child, page_size},
    etcd::{binary, freeze, wait_until},
    number,
    old::Etcdctl,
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

/// Damages a follower of a new cluster, waits for the repair, and returns the log.
fn recovers(minor: Minor, damage: impl FnMut(&Path)) -> String {
    let (mut up, written) = start(minor);
    let victim = up.follower();
    while_stopped(&mut up, &[victim], damage);
    wait_for_copies(&up, &written);
    up.log()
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

fn any_damage_is_repaired(minor: Minor) {
    let seed = number("QUORATE_DAMAGE_SEED").unwrap_or_else(|| fastrand::u64(..));
    println!("QUORATE_DAMAGE_SEED={seed}");
    let both_meta_pages: fn(&mut [u8]) = |bytes| (0..2).for_each(|page| break_meta_checksum(bytes, page));
    for damage in [both_meta_pages, duplicate_child] {
        let log = recovers(minor, |data| edit(&data.join(DATABASE), damage));
        assert!(log.contains("its database file is corrupt"), "{log}");
    }
    let mut random = Rng::with_seed(seed);
    for round in 0..number("QUORATE_DAMAGE_ROUNDS").unwrap_or(4) {
        println!("round {round}: the database");
        recovers(minor, |data| {
            edit(&data.join(DATABASE), |bytes| {
                let size = page_size(bytes);
                for _ in 0..random.u8(1..=3) {
                    damage_block(bytes, size, &mut random);
                }
            });
        });
        println!("round {round}: the log");
        let size = SECTOR << random.u8(..5);
        recovers(minor, |data| edit(&segment(data), |bytes| damage_block(bytes, size, &mut random)));
    }
}

#[tag(gate)]
#[test]
fn any_damage_is_repaired_on_3_5() {
    any_damage_is_repaired(Minor::V3_5);
}

#[tag(gate)]
#[test]
fn any_damage_is_repaired_on_3_6() {
    any_damage_is_repaired(Minor::V3_6);
}

#[tag(gate)]
#[test]
fn any_damage_is_repaired_on_3_7() {
    any_damage_is_repaired(Minor::V3_7);
}

#[tag(gate)]
#[test]
fn the_last_copies_are_kept_and_start_once_their_files_are_repaired() {
    let (mut up, written) = start(Minor::V3_6);
    let names = up.names();
    let toggle = |data: &Path| {
        edit(&data.join(DATABASE), |bytes| (0..2).for_each(|page| break_meta_checksum(bytes, page)))
    };
    while_stopped(&mut up, &names, toggle);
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
    wait_for_copies(&up, &written);
    assert_eq!(up.names(), names);
}
