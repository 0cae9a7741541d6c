//! Further cases of [`crate::backup::replay`].

use std::{
    fs,
    sync::{
        Once,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use quorate_etcd::Change;
use quorate_plan::version::Minor;
use quorate_test::{
    MILLIS, SECONDS,
    history::{History, client, delete, files_below, put},
    in_process::runtime,
    tag,
    up::processes_below,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::backup::replay::{lease_ids, mixed_history, ttl};

const MIB: usize = 1 << 20;

#[tag(soak, object_store)]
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

#[tag(soak, object_store)]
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

#[tag(soak, object_store)]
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
