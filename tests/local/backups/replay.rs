//! A replay depends neither on the clock nor on the amount of history.

use std::{
    collections::BTreeSet,
    fs,
    sync::{
        Once,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use fastrand::Rng;
use quorate_etcd::Change;
use quorate_plan::version::Minor;
use quorate_test::{
    MILLIS, SECONDS,
    etcd::{Etcd, binary, freeze, wait_until},
    history::{History, client, delete, files_below, put, restore},
    in_process::runtime,
    output::assert_contains_all,
    tag,
    up::{Up, processes_below},
};
use rustix::process::{Pid, Signal, kill_process};

use crate::bad_input::Mounted;

const MIB: usize = 1 << 20;

fn lease_ids(etcd: &Etcd) -> Vec<i64> {
    let mut ids = runtime().block_on(client(etcd).lease_ids()).unwrap();
    ids.sort_unstable();
    ids
}

fn ttl(etcd: &Etcd, id: i64) -> Option<i64> {
    runtime().block_on(client(etcd).lease_time(id)).unwrap()
}

quorate_test::test_versions!(
    no_lease_expires_in_a_suspended_replay:
    #[tag(soak)] V3_5, #[tag(gate)] V3_6, #[tag(soak)] V3_7
);
fn no_lease_expires_in_a_suspended_replay(minor: Minor) {
    // Lease 3 loses its key in the log, and lease 4 never has one.
    let leases = [(2, 4_002), (3, 4_003), (4, 4_004), (1, 5)];
    let mut history = History::begin(minor, &leases, vec![put("short", 1), put("long", 2), put("moved", 3)]);
    history
        .record(&[(5, 2), (6, 4_006)], [vec![put("brief", 5)], vec![put("moved", 6)], vec![put("gone", 7)]]);
    history.record(&[(8, 4_008)], [vec![delete("gone")], vec![put("long", 2)], vec![put("last", 8)]]);
    let (target, expected) = (history.revision, history.keys.clone());
    history.record(&[], [vec![delete("last")]]);

    let once = Once::new();
    let suspend = |description, done, _| {
        if description == "replaying" && done > 0 {
            once.call_once(|| {
                let [etcd] = processes_below(history.dir.path())[..] else {
                    panic!("one etcd must run")
                };
                freeze(etcd);
                thread::sleep(SECONDS(7));
                kill_process(Pid::from_raw(etcd).unwrap(), Signal::CONT).unwrap();
                // etcd looks for expired leases twice a second.
                thread::sleep(SECONDS(2));
            });
        }
    };
    let (etcd, keys) = history.restored(target, &[], &suspend);
    assert!(once.is_completed());
    assert_eq!(keys, expected);
    assert_eq!([2, 4, 6, 8].map(|id| ttl(&etcd, id)), [4_002, 4_004, 4_006, 4_008].map(Some));
    wait_until("only the long leases are left", || lease_ids(&etcd) == [2, 4, 6, 8]);
    let revision = runtime().block_on(client(&etcd).report()).unwrap().revision;
    assert_eq!(revision, history.revision + 1_000_000_000 + 2, "each short lease deleted its key");
}

/// Returns a history whose revisions depend on their order. Some segments have so few keys that states recur.
fn mixed_history(minor: Minor, segments: usize) -> History {
    let mut history = History::begin(minor, &[], vec![put("first", 0)]);
    let mut rng = Rng::with_seed(quorate_test::seed());

    for keys in [1, 3, 20, 100_000].into_iter().cycle().take(segments) {
        let mut existing: BTreeSet<_> = history.keys.keys().cloned().collect();
        let revision = |number: u8| {
            let chosen: BTreeSet<_> = (0..=rng.usize(..3)).map(|_| rng.usize(..keys)).collect();
            let change = |key: usize| {
                if rng.usize(..3) == 0 && existing.remove(key.to_string().as_bytes()) {
                    return delete(key);
                }
                existing.insert(key.to_string().into());
                let size = if rng.usize(..500) == 0 {
                    70_000
                } else {
                    rng.usize(..600)
                };
                Change { value: Some(vec![number; size]), ..put(key, 0) }
            };
            chosen.into_iter().map(change).collect()
        };
        history.record(&[], (0..200).map(revision));
    }
    history
}

quorate_test::test_versions!(
    concurrent_requests_reproduce_every_version_and_revision:
    #[tag(soak, seeded)] V3_5, #[tag(seeded)] V3_6, #[tag(soak, seeded)] V3_7
);
fn concurrent_requests_reproduce_every_version_and_revision(minor: Minor) {
    let history = mixed_history(minor, 12);
    assert!(history.restored(history.revision, &[], &|_, _, _| {}).1 == history.keys);
}

#[test]
fn a_log_that_does_not_fit_the_backup_is_refused() {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    history.record(&[], (0..40).map(|key| vec![if key == 20 { delete("missing") } else { put(key, 0) }]));
    let error = restore(&history.store(), None, Minor::V3_6, &history.seed(), &|_, _, _| {}).unwrap_err();
    assert_contains_all(&error.to_string(), &["was applied as revision"]);
}

#[tag(soak, root)]
#[test]
fn a_replay_that_would_fill_the_disk_is_refused() {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    history.record(&[], [vec![put("second", 0)]]);
    let seed = history.seed();
    let _mounted = Mounted::new(&seed.dir, "size=100m");
    let error = restore(&history.store(), None, Minor::V3_6, &seed, &|_, _, _| {}).unwrap_err();
    assert_contains_all(&error.to_string(), &["not enough space in", seed.dir.to_str().unwrap()]);
}

#[test]
fn a_snapshot_of_a_newer_etcd_is_refused() {
    let history = History::begin(Minor::V3_7, &[], vec![put("first", 0)]);
    for from in [history.snapshot(), history.dir.path().join("source/data")] {
        for minor in [Minor::V3_5, Minor::V3_6] {
            let seed = history.seed();
            let error = restore(&from, None, minor, &seed, &|_, _, _| {}).unwrap_err().to_string();
            assert_contains_all(
                &error,
                &["written by etcd 3.7", &format!("newer than etcd {minor}"), "spec.version"],
            );
            assert!(!seed.dir.join("data").exists());
        }
    }
    let older = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    restore(&older.snapshot(), None, Minor::V3_7, &older.seed(), &|_, _, _| {}).unwrap();
}

/// Kills `quorate restore` while its temporary etcd is running.
fn killed_restore() -> Up {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    history.record(&[], (0..50_000).map(|_| vec![put("key", 0)]));
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    let mut command = up.prepared(&["restore", "--yes", "--port", &up.port.to_string()]);
    let mut child = command
        .arg("--from")
        .arg(history.store())
        .arg("--etcd")
        .arg(&up.binary.path)
        .spawn()
        .unwrap();
    wait_until("the temporary etcd has started", || {
        files_below(&up.dir()).iter().any(|file| file.ends_with("alone/etcd.log"))
    });
    assert_eq!(processes_below(&up.dir()).len(), 1);
    child.kill().unwrap();
    child.wait().unwrap();
    up
}

#[test]
fn a_killed_restore_leaves_no_etcd() {
    let up = killed_restore();
    wait_until("the temporary etcd exits", || processes_below(&up.dir()).is_empty());
}

#[tag(soak)]
#[test]
fn up_and_down_delete_the_files_of_a_killed_restore() {
    let mut up = killed_restore();
    let stale = up.dir().join(".restore");
    assert!(stale.exists());
    up.run();
    up.wait_ready(3);
    assert!(!stale.exists(), "after up");
    fs::create_dir_all(stale.join("members")).unwrap();
    up.succeed(&["down"]);
    assert!(!stale.exists(), "after down");
}

#[tag(soak, seeded)]
#[test]
fn requests_that_time_out_in_a_stalled_etcd_are_applied_once() {
    let (history, once) = (mixed_history(Minor::V3_6, 40), Once::new());
    thread::scope(|scope| {
        let stall = || {
            let [etcd] = processes_below(history.dir.path())[..] else {
                panic!("one etcd must run")
            };
            let pid = Pid::from_raw(etcd).unwrap();
            // Only a pause between a proposal and its response makes a request time out.
            let counters = || fs::read_to_string(format!("/proc/{etcd}/io")).ok();
            for _ in 0..5 {
                let before = counters();
                while before.is_some() && counters() == before {}
                let _ = kill_process(pid, Signal::STOP);
                thread::sleep(SECONDS(6));
                let _ = kill_process(pid, Signal::CONT);
                thread::sleep(MILLIS(50));
            }
        };
        let begin = |description, _, _| {
            if description == "replaying" {
                once.call_once(|| _ = scope.spawn(stall));
            }
        };
        assert!(history.restored(history.revision, &[], &begin).1 == history.keys);
    });
}

#[tag(soak)]
#[test]
fn a_hundred_thousand_short_leases_are_forgotten() {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    let puts = |ids: &[i64]| ids.iter().map(|&id| put(id, id)).collect();
    let deletes = |ids: &[i64]| ids.iter().map(delete).collect();
    let (mut open, mut retained) = (Vec::new(), Vec::new());
    // Of the leases of a segment, 900 end in it, 100 end in the next segment, and 70 long ones stay.
    for segment in 0..100 {
        let ids: Vec<i64> = (1..=1_070).map(|number| segment * 10_000 + number).collect();
        let (short, long) = ids.split_at(1_000);
        let ttls: Vec<_> = short
            .iter()
            .map(|&id| (id, 2))
            .chain(long.iter().map(|&id| (id, 4_000)))
            .collect();
        open.extend(&short[..900]);
        history.record(&ttls, ids.chunks(50).map(puts).chain(open.chunks(50).map(deletes)));
        open = short[900..].to_vec();
        retained.extend(long);
    }
    history.record(&[], [deletes(&open)]);
    let (etcd, keys) = history.restored(history.revision, &[], &|_, _, _| {});
    assert!(keys == history.keys);
    assert!(lease_ids(&etcd) == retained);
    assert!(retained.iter().step_by(500).all(|&id| ttl(&etcd, id) == Some(4_000)));
    // etcd can change the leases that were written into its database.
    runtime().block_on(async {
        let member = client(&etcd);
        for ids in retained.chunks(50) {
            futures::future::try_join_all(ids.iter().map(|&id| member.forget_lease(id)))
                .await
                .unwrap();
        }
        member.read_database().await.unwrap();
    });
    assert_eq!(lease_ids(&etcd), [0; 0]);
}

#[tag(soak)]
#[test]
fn ten_times_the_quota_is_replayed_into_a_small_database() {
    const QUOTA: usize = 32 * MIB;
    let mut history = History::begin(Minor::V3_6, &[(1, 4_001)], vec![put("first", 1)]);
    for segment in 0..10 * QUOTA / (4 * MIB) {
        let large = |key| vec![Change { value: Some(vec![segment as u8; MIB / 4]), ..put(key % 8, 2) }];
        history.record(&[(2, 4_002)], (0..16).map(large));
    }
    let (peak, seed) = (AtomicU64::new(0), history.dir.path().join("seed"));
    let measure = |_, _, _| {
        let sizes = files_below(&seed).into_iter().filter_map(|file| fs::metadata(file).ok());
        peak.fetch_max(sizes.map(|file| file.len()).sum(), Ordering::Relaxed);
    };
    let (etcd, keys) =
        history.restored(history.revision, &[&format!("--quota-backend-bytes={QUOTA}")], &measure);
    assert!(keys == history.keys);
    assert_eq!([1, 2].map(|id| ttl(&etcd, id)), [Some(4_001), Some(4_002)]);
    // Without rounds, the database and the WAL would each hold the whole log.
    assert!(peak.into_inner() < 10 * QUOTA as u64);
    runtime().block_on(async {
        let report = client(&etcd).report().await.unwrap();
        assert!(report.db_size < QUOTA as i64 / 4, "{}", report.db_size);
        client(&etcd).replay(report.revision + 1, vec![put("after", 0)]).await.unwrap();
    });
}
