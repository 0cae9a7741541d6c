//! Damage to the files of a member.

mod inspection;
mod repair;

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_test::{corruption::page_size, in_process::runtime};

const DATABASE: &str = "member/snap/db";
const SECTOR: usize = 512;

/// Writes enough for branch pages, overflow pages and several raft snapshots.
fn fill(url: &str) {
    runtime().block_on(async {
        let mut client = etcd_client::Client::connect([url], None).await.unwrap();
        client.lease_grant(3600, None).await.unwrap();
        for number in 0..220 {
            let length = if number % 50 == 0 { 9000 } else { 200 };
            client.put(format!("key/{number}"), "v".repeat(length), None).await.unwrap();
            if number % 20 == 1 {
                client.delete(format!("key/{number}"), None).await.unwrap();
            }
        }
    });
}

fn segment(data: &Path) -> PathBuf {
    data.join("member/wal/0000000000000000-0000000000000000.wal")
}

/// Changes the part of a file that is not preallocated. `change` receives the sectors that are in use.
fn edit(path: &Path, change: impl FnOnce(&mut [u8])) {
    use std::os::unix::fs::FileExt;

    let bytes = fs::read(path).unwrap();
    let sectors = bytes.chunks(SECTOR).rposition(|sector| sector != [0; SECTOR]).unwrap() + 1;
    let mut used = bytes[..bytes.len().min(sectors * SECTOR)].to_vec();

    change(&mut used);
    assert!(!bytes.starts_with(&used), "the file is changed");

    fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&used, 0)
        .unwrap();
}

fn break_meta_checksum(database: &mut [u8], page: usize) {
    let offset = page * page_size(database) + 72;
    database[offset] ^= 1;
}
