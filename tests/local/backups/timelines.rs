//! Clusters that are copied, rolled back, lost and recreated share one store. A restore returns the cluster's own
//! data, or refuses.

use std::{fs, path::Path, process::Command};

use jiff::Timestamp;
use quorate_backup::timeline::Lineage;
use quorate_plan::{ClusterState, version::Minor};
use quorate_test::{
    contents,
    etcd::{binary, wait_until},
    guard::{Guard, admission},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};
use quorate_util::{files, yaml};
use serde_json::{Value, json};

use super::{
    continuous::{policy, recorded, wait_recorded},
    manifests, put, restore, restored, serve, with, with_client,
};
use crate::bad_input::wait_for;

/// Writes `count` keys with a prefix, and returns the last revision.
pub fn write(up: &Up, prefix: &str, count: usize) -> i64 {
    (0..count).map(|number| put(up, &format!("{prefix}{number}"))).max().unwrap()
}

pub fn id(up: &Up) -> String {
    up.status().cluster_id.unwrap()
}

#[tag(soak)]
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

#[tag(soak)]
#[test]
fn a_restore_drill_does_not_supersede_the_production_timeline() {
    let store = tempfile::tempdir().unwrap();
    let (mut production, url) = (recorded(Minor::V3_6, store.path()), store.path().display().to_string());
    let branch = put(&production, "/config");
    wait_recorded(store.path(), branch);

    // The guard of a member on Kubernetes reports the same lineage as data.
    let dir = tempfile::tempdir().unwrap();
    let mut guard = Guard::prepare(&production.binary, "a", dir.path());
    guard.assignment.restores = serde_json::from_value(json!({ "own": "_/demo", "url": url })).unwrap();
    guard.start();
    assert_eq!(guard.request("GET /lineage", &[], "").unwrap().0, 404);
    assert_eq!(
        guard
            .request_start(&admission(ClusterState::New, std::slice::from_ref(&guard)))
            .0,
        200
    );
    guard.wait_ready();
    let lineage: Lineage = serde_json::from_str(&guard.request("GET /lineage", &[], "").unwrap().1).unwrap();
    assert_eq!(lineage.flags(), [format!("--parent={}@{branch}", id(&production))]);
    guard.stop();

    // A field that is stored under `added` is accepted from the manifest, and outlasts the restore below.
    let path = production.dir().join("record.yaml");
    let record = || yaml::from_str::<Value>(&fs::read_to_string(&path).unwrap()).unwrap();
    let has_added_field = || record().pointer("/added/spec/drainPolicy") == Some(&json!("Evict"));
    let manifest = fs::read_to_string(production.dir().join("cluster.yaml")).unwrap();
    let edited = manifest.replace("size: 3", "size: 3, drainPolicy: Evict");
    files::write(&production.dir().join("cluster.yaml"), &edited).unwrap();
    wait_until("the added field is accepted", has_added_field);

    let mut drill = Up::prepare(&production.binary, 3);
    with(&drill, &policy(store.path()));
    succeeds(&restore(&drill, &url, &[]));
    serve(&mut drill);
    wait_for(&drill, "Recording", "True", &[]);
    put(&drill, "/drill");
    let (own, copy) = (id(&production), id(&drill));
    drill.succeed(&["down", "--wipe", "--yes"]);

    wait_recorded(&store.path().join("_/demo").join(&own), write(&production, "/orders/", 20));
    let (orders, time) = (with_client(&production, contents::all), Timestamp::now().to_string());
    std::thread::sleep(std::time::Duration::from_millis(5));
    put(&production, "/mistake");
    assert_eq!(production.interrupt(), Some(0));
    assert_contains_all(
        &production.succeed(&["backup", "list"]),
        &[&copy, &format!("copied from {own} at revision {branch}")],
    );

    // A new cluster has no history of its own to follow.
    let new = Up::prepare(&production.binary, 3);
    assert_contains_all(
        &assert_exit_code(&restore(&new, &url, &[]), 3),
        &["several timelines could be meant", "--timeline", &own, &copy],
    );
    assert_contains_all(
        &assert_exit_code(&restore(&new, &url, &["--timeline", "abc"]), 4),
        &["timeline abc not found", &own],
    );
    assert_contains_all(&succeeds(&restore(&new, &url, &["--timeline", &copy])), &[&format!("/{copy}/")]);

    // The command finds the cluster's port by itself.
    let etcd = &production.binary.path.display().to_string();
    let output = production.succeed(&["restore", "--yes", "--at", &time, "--nearest", "--etcd", etcd]);
    assert_contains_all(
        &output,
        &[&format!("replaces  timeline {own}"), &format!(" --port {}", production.port)],
    );
    // No decision depends on the message, so the first backup still records what the restore did.
    assert!(has_added_field());
    let mut record = record();
    let meaningless = "5f0c1e9b7a3d2468";
    *record.pointer_mut("/restored/message").unwrap() = meaningless.into();
    fs::write(&path, yaml::to_string(&record).unwrap()).unwrap();
    serve(&mut production);
    assert_eq!(with_client(&production, contents::all), orders, "{output}");
    wait_for(&production, "Restored", "True", &[meaningless]);
    let successor = id(&production);
    wait_for(&production, "BackedUp", "False", &["needs a choice", &successor]);
    assert_contains_all(
        &production.succeed(&["backup", "list"]),
        &[&format!("restored from {own} at revision")],
    );
    // Only its ancestry leads from the restored cluster to the time before the restore, and past the drill.
    let output = production.succeed(&["restore", "--yes", "--at", &time, "--nearest", "--etcd", etcd]);
    assert_contains_all(
        &output,
        &[&format!("parent    timeline {own}"), &format!("replaces  timeline {successor}")],
    );
    assert_eq!(with_client(&production, contents::all), orders, "{output}");
}

#[tag(gate)]
#[test]
fn a_recreated_empty_cluster_does_not_hide_the_backups_of_the_lost_one() {
    let store = tempfile::tempdir().unwrap();
    let (mut up, url) = (recorded(Minor::V3_6, store.path()), store.path().display().to_string());
    write(&up, "key-", 50);
    let (before, lost) = (with_client(&up, contents::all), id(&up));
    up.succeed(&["down", "--wipe", "--yes"]);
    up.join();

    serve(&mut up);
    let range = wait_for(&up, "BackedUp", "False", &["needs a choice"])
        .backup
        .unwrap()
        .restorable
        .unwrap();
    assert_eq!(range.other_timelines, [&*lost]);
    wait_for(&up, "Recording", "True", &[]);
    wait_recorded(&store.path().join("_/demo").join(id(&up)), write(&up, "heartbeat-", 30));
    // Revision 21 exists in both histories.
    let undo = ["restore", "--prefix", "key-", "--at", "21", "--yes"];
    for arguments in [&undo[..], &["diff", "--from", "21"], &["backup", "verify", "--latest"]] {
        assert_contains_all(
            &assert_exit_code(&up.command(arguments), 3),
            &["several timelines", &lost, "key count"],
        );
    }
    assert_exit_code(&up.command(&[&undo[..], &["--from", "/does/not/exist"]].concat()), 4);
    assert_contains_all(&up.succeed(&["diff", "--from", "21", "--cluster-id", &id(&up)]), &["10 created"]);
    let lost_store = format!("{url}/_/demo/{lost}");
    assert_contains_all(&up.succeed(&["diff", "--from", "21", "--store", &lost_store]), &["20 deleted"]);
    up.succeed(&[&undo[..], &["--from", &lost_store]].concat());
    assert_eq!(with_client(&up, contents::all).len(), 50);

    let new = Up::prepare(&up.binary, 3);
    for cluster in [&new, &up] {
        assert_contains_all(
            &assert_exit_code(&restore(cluster, &url, &["--yes"]), 3),
            &["several timelines", &lost, &id(&up)],
        );
    }
    succeeds(&restore(&up, &url, &["--yes", "--timeline", &lost]));
    assert_eq!(with_client(&up, contents::all), before);

    // The restored cluster succeeds the lost one, and has a backup of its own.
    let restored = id(&up);
    wait_for(&up, "BackedUp", "True", &[&restored]);
    assert_contains_all(&up.succeed(&["backup", "list"]), &[&format!("restored from {lost} at revision 51")]);
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

#[tag(gate)]
#[test]
fn a_cluster_that_is_rolled_back_starts_a_new_timeline() {
    let dir = tempfile::tempdir().unwrap();
    let (store, saved) = (dir.path().join("store"), dir.path().join("saved"));
    let (mut up, url) = (recorded(Minor::V3_6, &store), store.display().to_string());
    let (shared, first) = (write(&up, "/shared/", 3), id(&up));
    assert_eq!(up.interrupt(), Some(0));
    copy(&up.dir(), &saved);
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    let undone = write(&up, "/undone/", 20);
    // The last revision is the same in both histories, as a heartbeat would be.
    put(&up, "/heartbeat");
    assert_eq!(up.interrupt(), Some(0));

    // By the time that the recorder starts, the cluster has passed the end of the log.
    copy(&saved, &up.dir());
    with(&up, "paused: false");
    serve(&mut up);
    write(&up, "/kept/", 20);
    put(&up, "/heartbeat");
    with(&up, &policy(&store));
    wait_for(&up, "Recording", "True", &[]);
    assert_contains_all(&up.log(), &["starting a new timeline"]);
    write(&up, "/later/", 10);
    let retained = with_client(&up, contents::all);
    assert_eq!(up.interrupt(), Some(0));
    assert_contains_all(
        &up.succeed(&["backup", "list"]),
        &[&format!("{first}-2"), &format!("branched from {first} at revision {shared}")],
    );
    assert_eq!(restored(&up, &url, "latest").0, retained);
    assert_contains_all(
        &assert_exit_code(&restore(&up, &url, &["--at", &undone.to_string()]), 3),
        &["--nearest", &format!("revision {shared} of")],
    );
    let abandoned = restore(&up, &url, &["--at", &undone.to_string(), "--timeline", &first]);
    assert_contains_all(
        &assert_exit_code(&abandoned, 3),
        &["will be REPLACED", &format!("up to revision {undone}")],
    );

    // This time, the cluster is behind the end of the log.
    copy(&saved, &up.dir());
    serve(&mut up);
    wait_for(&up, "BackedUp", "True", &[&format!("/{first}-3/")]);
}
