//! Extra backups keep the change log short, and the metrics show its length.

use std::{fs, path::Path};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_standalone::supervisor::{backups::BackupsFile, cluster_dir::ClusterDir};
use quorate_test::{
    etcd::{binary, wait_until},
    output::succeeds,
    ports::free_port,
    tag,
    up::Up,
};

use super::{
    continuous::{log, policy},
    manifests, put, restore, restored,
    retention::backdated_copy,
    serve, with, with_client,
};
use crate::{
    bad_input::wait_for,
    monitoring::{get, samples},
};

fn configure(up: &Up, store: &Path, extra: &str) {
    with(up, &policy(store).replace("continuous", &format!("extraBackups: {{{extra}}}, continuous")));
}

/// Writes `count` revisions, and returns the last one.
fn write(up: &Up, count: usize) -> i64 {
    (0..count).map(|number| put(up, &format!("key-{number}"))).max().unwrap()
}

/// Returns the revision of each verified backup, and whether it is an extra backup.
fn backups(store: &Path) -> Vec<(i64, bool)> {
    let verified = manifests(store).into_iter().filter(|(_, manifest)| manifest.verified.is_some());
    let is_extra = |file| fs::read_to_string(file).unwrap().contains("expires");
    verified
        .map(|(location, manifest)| (manifest.revision, is_extra(location.manifest())))
        .collect()
}

/// Waits until a backup has finished, including its retention. The status may show it earlier.
fn wait_for_backup(up: &Up, revision: i64) {
    let newest = || BackupsFile::read(&ClusterDir::new(up.dir())).newest;
    wait_until("the backup has finished", || newest().is_some_and(|backup| backup.revision == revision));
}

#[tag(soak)]
#[test]
fn a_long_change_log_gets_an_extra_backup_but_a_revision_bump_does_not() {
    let (dir, address) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
    let (store, mut up) = (dir.path(), Up::prepare(&binary(Minor::V3_6), 3));
    let backlog = |unit: &str| {
        let name = format!(r#"quorate_backup_backlog_{unit}{{etcd_namespace="",etcd_cluster="demo"}}"#);
        samples(&get(&address, "/metrics").1).get(&name).map(|value| *value as i64)
    };
    let wait_for_backlog =
        |count| wait_until("the backlog is published", || backlog("revisions") == Some(count));
    let start = |up: &mut Up| {
        let logged = up.log().len();
        up.run_with(&["--http", &address]);
        wait_until("changes are recorded", || up.log()[logged..].contains("the change log is up to date"));
        up.wait_ready(3);
    };
    let large =
        |up: &Up| with_client(up, async |client| client.put("large", [7; 100_000], None).await.unwrap());
    configure(&up, store, "mode: Never, afterRevisions: 20, minInterval: 1s");
    start(&mut up);
    large(&up);
    let last = write(&up, 19);
    wait_for_backlog(20);

    // Only a live process confirms the recording, and the next one finds the backlog in the store.
    up.kill();
    let shown: ClusterStatus = serde_json::from_slice(&up.command(&["status", "-o", "json"]).stdout).unwrap();
    assert_eq!(shown.condition("Recording").unwrap().status, "Unknown");
    configure(&up, store, "afterRevisions: 20, minInterval: 1h");
    start(&mut up);
    wait_for_backlog(20);
    assert!((100_000..110_000).contains(&backlog("bytes").unwrap()));
    assert_eq!(backups(store), [(1, false)]);

    configure(&up, store, "afterRevisions: 20, minInterval: 1s");
    wait_for_backup(&up, last);
    wait_for_backlog(0);
    configure(&up, store, "afterRevisions: 20, afterBytes: 90000, minInterval: 1s");
    large(&up);
    wait_for_backup(&up, last + 1);
    assert_eq!(backups(store), [(1, false), (last, true), (last + 1, true)]);

    assert_eq!(up.interrupt(), Some(0));
    succeeds(&restore(&up, store.to_str().unwrap(), &["--yes"]));
    start(&mut up);
    let bumped = write(&up, 3) - 3;
    wait_for_backlog(3);
    assert!(bumped > 1_000_000_000);
    assert_eq!(backups(store)[3..], [(bumped, false)]);
}

#[tag(soak)]
#[test]
fn an_extra_backup_expires_unless_it_is_kept_or_follows_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut up) = (dir.path(), Up::prepare(&binary(Minor::V3_6), 3));
    configure(&up, store, "afterRevisions: 1, minInterval: 1s, keep: 1s");
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    let next = |key: &str| wait_for_backup(&up, put(&up, key));
    next("a");
    next("b");
    assert_eq!(backups(store), [(1, false), (3, true)]);
    assert_eq!(restored(&up, store.to_str().unwrap(), "2").0.len(), 1);

    // If both have left the retention period, the ordinary backup stays as the base of the change log.
    for (day, (location, _)) in (1..).zip(manifests(store)) {
        backdated_copy(&location, day);
        fs::remove_dir_all(&location.dir).unwrap();
    }
    up.succeed(&["backup", "--keep", "14d"]);
    assert_eq!(backups(store), [(1, false), (3, false)]);

    next("c");
    up.succeed(&["backup", "keep", "--backup", &manifests(store).pop().unwrap().0.dir]);
    next("d");
    let lost = log(store).into_iter().find(|segment| segment.last == 5).unwrap();
    fs::remove_file(lost.key()).unwrap();
    next("e");
    next("f");
    assert_eq!(backups(store)[2..], [(4, true), (5, true), (7, true)]);
    assert!(up.succeed(&["backup", "list"]).contains("extra, until "));
}
