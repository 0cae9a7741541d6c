//! The cost of everyday work does not grow with the length of the change log.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use jiff::{SignedDuration, Timestamp};
use quorate_backup::{
    check_store,
    format::layout::{BackupLocation, Owner},
    log::{Mark, SegmentName},
    store::Store,
};
use quorate_plan::version::Minor;
use quorate_test::{
    bucket::Bucket,
    cloud::settings,
    etcd::{binary, wait_until},
    history::{self, History},
    in_process::runtime,
    output::succeeds,
    tag,
    up::Up,
};
use serde_json::Value;

use crate::{
    backups::{put, restore, serve, with},
    bad_input::wait_for,
};

const URL: &str = "s3://backups/etcd";
const BACKUPS: i64 = 30;
const SEGMENTS_A_DAY: i64 = 8_640;

/// Adds the history before a backup: one revision every ten seconds, and [`BACKUPS`] backups.
fn add_history(bucket: &Bucket, base: &BackupLocation, segments: i64) -> i64 {
    let objects = &mut bucket.state().objects;
    let (mut manifest, snapshot): (Value, _) =
        (serde_json::from_slice(&objects[&base.manifest()]).unwrap(), objects[&base.snapshot()].clone());
    let end = manifest["revision"].as_i64().unwrap();
    for back in 0..=segments {
        let (revision, time) = (end - back, base.time - SignedDuration::from_secs(10 * back));
        let name =
            SegmentName { timeline_dir: base.timeline_dir().into(), first: revision, last: revision, time };
        objects.insert(name.key(), vec![0; 40]);
        if back > 0 && back % (segments / BACKUPS) == 0 {
            let location = BackupLocation::new("etcd", base.owner.clone(), base.cluster_id, time);
            (manifest["revision"], manifest["highestRevision"]) = (revision.into(), revision.into());
            manifest["recent"] = Value::Array(Vec::new());
            objects.insert(location.manifest(), manifest.to_string().into());
            objects.insert(location.snapshot(), snapshot.clone());
        }
    }
    end - segments
}

#[tag(soak)]
#[test]
fn a_month_of_history_costs_at_most_twice_as_much_as_a_day() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let bucket = Bucket::start(move |request, _| {
        counted.fetch_add(request.headers["authorization"].contains("counted").into(), SeqCst);
        None
    });
    // A restored cluster has room for earlier revisions.
    let history = History::begin(Minor::V3_6, &[], vec![history::put("first", 0)]);
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.environment = settings(&bucket.url);
    with(&up, &format!("backup: {{store: {{url: '{URL}'}}, schedule: 0 0 29 2 *, continuous: true}}"));
    succeeds(&restore(&up, history.snapshot().to_str().unwrap(), &[]));
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    let base = bucket
        .state()
        .objects
        .keys()
        .find_map(|key| BackupLocation::from_key(key))
        .unwrap();
    let (revision, time) = (put(&up, "key"), Timestamp::now() + SignedDuration::from_secs(3));
    wait_until("a later mark is stored", || {
        let is_later = |mark: Mark| mark.revision == revision && mark.time > time;
        bucket
            .state()
            .objects
            .keys()
            .filter_map(|key| Mark::from_key(key))
            .any(is_later)
    });
    up.environment.push(("AWS_ACCESS_KEY_ID".into(), "counted".into()));
    let (store, recent) = (Store::open(URL, &up.environment).unwrap(), bucket.state().objects.clone());

    let [day, month] = [1, 30].map(|days| {
        bucket.state().objects.clone_from(&recent);
        let first = add_history(&bucket, &base, days * SEGMENTS_A_DAY);
        let checked = runtime().block_on(check_store(&store, &Owner::named("demo"), base.cluster_id, None));
        let range = checked.newest.unwrap().restorable.unwrap();
        assert_eq!((checked.problem, range.from_revision, range.until_revision), (None, first, revision));
        let check = requests.swap(0, SeqCst);
        up.succeed(&["restore", "--prefix", "key", "--at", &time.to_string(), "--dry-run"]);
        let undo = requests.swap(0, SeqCst);
        up.succeed(&["backup", "--keep", "60d"]);
        [check, undo, requests.swap(0, SeqCst)]
    });
    println!("requests for a check, an undo and a backup: {day:?} with a day, {month:?} with a month");
    assert!(day.iter().zip(month).all(|(day, month)| month <= 2 * day), "{day:?}, {month:?}");
}
