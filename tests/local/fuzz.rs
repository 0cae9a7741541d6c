//! Random damage to the files that etcd wrote. The readers of these files decide whether a member's data is deleted.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use fastrand::Rng;
use quorate_member::{damage::Inspection, data};
use quorate_plan::{Contents, evidence::Integrity, version::Minor};
use quorate_test::{
    HANG_TIMEOUT,
    corruption::page_size,
    etcd::{Cluster, binary},
    in_process::runtime,
    seed,
};
use rustix::process::Signal;

const DATABASE: &str = "member/snap/db";
const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
const SECTOR: usize = 512;
const ROUNDS: u64 = 600;

quorate_test::test_versions!(
    damage_is_found_only_where_it_is:
    #[tag(soak, seeded)] V3_5, #[tag(seeded)] V3_6, #[tag(soak, seeded)] V3_7
);

fn damage_is_found_only_where_it_is(minor: Minor) {
    let mut cluster = Cluster::start(&binary(minor), 1, &["--snapshot-count=30"]);
    let etcd = &mut cluster.members[0];
    let revision = runtime().block_on(fill(&etcd.client_url));
    etcd.signal(Signal::TERM);
    etcd.wait_exit();

    let dir = etcd.dir.join("data");
    assert_eq!(inspect(&dir, minor, 0), Integrity::Intact);
    assert_eq!(data::database_revision(&dir), Some(revision));
    let database = used_part(&dir.join(DATABASE));
    let log = used_part(&dir.join(SEGMENT));

    // The number of a round is the seed of its damage. Seed 1 has the first rounds.
    let first_round = seed().wrapping_sub(1).wrapping_mul(ROUNDS);
    let mut findings = Vec::new();
    for round in (0..ROUNDS).map(|count| first_round.wrapping_add(count)) {
        let rng = &mut Rng::with_seed(round);
        let mut database = database.clone();
        let mut log = log.clone();
        let impossible: &[_] = match round % 8 {
            0 => {
                tear(rng, &mut log);
                &[Integrity::CorruptDatabase, Integrity::CorruptLog]
            }
            1..=3 => {
                damage_log(rng, &mut log);
                &[Integrity::CorruptDatabase]
            }
            _ => {
                damage_database(rng, &mut database);
                &[Integrity::CorruptLog, Integrity::IncompleteLog]
            }
        };
        fs::write(dir.join(DATABASE), database).unwrap();
        fs::write(dir.join(SEGMENT), log).unwrap();

        let found = inspect(&dir, minor, round);
        assert!(!impossible.contains(&found), "round {round}: {found:?}");
        findings.push(found);

        // The short reads accept whatever the inspection accepts.
        let is_readable = [
            data::contents(&dir) == Contents::Present,
            quorate_backup::database_revision(&dir.join(DATABASE)).is_ok(),
            quorate_backup::cluster_version(&dir.join(DATABASE)).is_ok(),
        ];
        assert!(found != Integrity::Intact || is_readable == [true; 3], "round {round}: {is_readable:?}");
    }

    for expected in [Integrity::Intact, Integrity::CorruptDatabase, Integrity::CorruptLog] {
        assert!(findings.contains(&expected), "{expected:?}");
    }
}

/// Writes enough for a branch page, overflow pages and raft snapshots, and returns the last revision.
async fn fill(url: &str) -> i64 {
    let mut client = etcd_client::Client::connect([url], None).await.unwrap();
    client.lease_grant(3600, None).await.unwrap();
    client.role_add("role").await.unwrap();
    for number in 0..70 {
        let length = if number % 40 == 9 { 9000 } else { 200 };
        client.put(format!("key/{number}"), "v".repeat(length), None).await.unwrap();
    }

    client.compact(3, None).await.unwrap();
    client.delete("key/1", None).await.unwrap().header().unwrap().revision()
}

/// Reads a file without most of its preallocated end.
fn used_part(path: &Path) -> Vec<u8> {
    let mut bytes = fs::read(path).unwrap();
    let sectors = bytes.chunks(SECTOR).rposition(|sector| sector != [0; SECTOR]).unwrap() + 1;
    bytes.truncate((sectors * SECTOR).next_multiple_of(1 << 16));
    bytes
}

fn inspect(dir: &Path, minor: Minor, round: u64) -> Integrity {
    let inspection = Inspection::start(dir, minor);
    let start = Instant::now();
    loop {
        match inspection.result() {
            Some(Contents::Inspected(integrity)) => return integrity,
            Some(other) => panic!("round {round}: every byte is readable, but the result is {other:?}"),
            None => {
                assert!(start.elapsed() < HANG_TIMEOUT, "round {round}: the inspection hangs or has panicked")
            }
        }
        thread::sleep(Duration::from_micros(200));
    }
}

/// Ends a log as a power loss does.
fn tear(rng: &mut Rng, log: &mut Vec<u8>) {
    let end = rng.usize(..log.len());
    if rng.bool() {
        log.truncate(end);
    } else {
        log[end / SECTOR * SECTOR..].fill(0);
    }
}

fn damage_log(rng: &mut Rng, log: &mut [u8]) {
    let mut records = Vec::new();
    let mut offset = 0;
    while let Some(frame @ 1..) = log[offset..].first_chunk().copied().map(u32::from_le_bytes) {
        records.push(offset);
        offset += 8 + (frame as usize).next_multiple_of(8);
    }

    // The length, the type and the checksum are at the start of a record.
    for _ in 0..rng.usize(1..3) {
        let offset = rng.choice(&records).unwrap() + rng.usize(..32);
        overwrite(rng, log, offset);
    }
}

fn damage_database(rng: &mut Rng, database: &mut Vec<u8>) {
    let size = page_size(database);
    for _ in 0..rng.usize(1..6) {
        // Most of the structure is at the start of a page.
        let span = rng.choice([16, 80, 512, size]).unwrap();
        let offset = rng.usize(..database.len() / size) * size + rng.usize(..span) / 2 * 2;
        overwrite(rng, database, offset);
    }

    // Without a matching checksum, no field of a meta page is used.
    if rng.bool() {
        for meta in database.chunks_mut(size).take(2) {
            let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            let checksum = meta[16..72].iter().fold(0xcbf2_9ce4_8422_2325, fnv);
            meta[72..80].copy_from_slice(&checksum.to_ne_bytes());
        }
    }

    if rng.usize(..30) == 0 {
        database.truncate(rng.usize(..database.len()));
    }
}

fn overwrite(rng: &mut Rng, bytes: &mut [u8], offset: usize) {
    let length = rng.choice([1, 2, 4, 8, SECTOR]).unwrap().min(bytes.len() - offset);
    let source = rng.usize(..=bytes.len() - length);
    let target = &mut bytes[offset..offset + length];
    match rng.usize(..6) {
        0 => target[0] ^= 1 << rng.usize(..8),
        1 => target[0] = rng.u8(..32),
        2 => target.fill(0),
        3 => target.fill(0xFF),
        4 => rng.fill(target),
        _ => bytes.copy_within(source..source + length, offset),
    }
}
