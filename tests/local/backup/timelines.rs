//! Clusters that are copied, rolled back, lost and recreated share one store. A restore returns the cluster's own
//! data, or refuses.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{contents, etcd::binary, output::assert_contains_all, up::Up};

use super::{continuous::policy, manifests, put, serve, with, with_client};
use crate::bad_input::wait_for;

/// Writes `count` keys with a prefix, and returns the last revision.
pub fn write(up: &Up, prefix: &str, count: usize) -> i64 {
    (0..count).map(|number| put(up, &format!("{prefix}{number}"))).max().unwrap()
}

pub fn id(up: &Up) -> String {
    up.status().cluster_id.unwrap()
}

#[test]
fn one_manifest_starts_empty_on_the_first_day_and_restores_after_a_disaster() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let from =
        format!("bootstrap: {{from: {{store: {{url: 'file://{}'}}, optional: true}}}}", store.display());
    with(&up, &format!("{}, {from}", policy(&store)));
    up.run();
    assert_eq!(up.join(), Some(4), "the store may be a volume that is not mounted");
    assert_contains_all(&up.log(), &["the path does not exist"]);

    // The backups of another cluster in the same store are not this cluster's.
    let other = store.join("_/other/cdf8/2026-01-01T00-00-00.000Z");
    fs::create_dir_all(&other).unwrap();
    fs::write(other.join("manifest.json"), "{}").unwrap();
    serve(&mut up);
    assert_contains_all(&up.log(), &["starting empty"]);
    wait_for(&up, "Recording", "True", &[]);
    write(&up, "key-", 5);
    let before = with_client(&up, contents::all);
    up.succeed(&["down", "--wipe", "--yes"]);
    up.join();
    serve(&mut up);
    assert_eq!(with_client(&up, contents::all), before);

    // The second loss follows at once, and needs no administrator either.
    wait_for(&up, "Recording", "True", &[]);
    put(&up, "second life");
    let before = with_client(&up, contents::all);
    up.succeed(&["down", "--wipe", "--yes"]);
    up.join();
    serve(&mut up);
    assert_eq!(with_client(&up, contents::all), before);
    up.succeed(&["down", "--wipe", "--yes"]);
    up.join();

    fs::remove_dir_all(store.join("_/other")).unwrap();
    let locations = Vec::from_iter(manifests(&store).into_iter().map(|(location, _)| location));
    for location in &locations {
        fs::write(location.manifest(), "").unwrap();
    }
    up.run();
    assert_ne!(up.join(), Some(0), "damaged backups are no reason to start empty");
    for location in locations {
        fs::remove_dir_all(&location.dir).unwrap();
        let _ = fs::remove_dir_all(format!("{}/log", location.timeline_dir()));
    }
    up.run();
    assert_eq!(up.join(), Some(3), "nor is a copy of the store that has only the headers so far");
}
