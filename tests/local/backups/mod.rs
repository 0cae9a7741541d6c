//! Backup and restore in local mode, with real etcd and real backup stores.

mod backed_up;
mod confirmation;
pub mod continuous;
mod encryption;
mod extra;
mod member;
mod replay;
mod restorable;
pub mod restores;
pub mod retention;
mod retries;
mod schedule;
mod signals;
mod stores;
mod timelines;
mod verification;

use std::{fs, path::Path};

use etcd_client::{
    AlarmAction, AlarmType, Client, CompactionOptions, DeleteOptions, LeaseGrantOptions, PutOptions,
};
use quorate_backup::format::layout::{BackupLocation, Manifest};
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS, contents,
    etcd::binary,
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code, succeeds},
    up::Up,
};

/// Writes data that a snapshot must preserve: several versions of keys, a deleted range and a lease.
pub async fn fill(client: &mut Client) {
    for number in 0..300 {
        client
            .put(format!("key-{}", number % 200), format!("{number}"), None)
            .await
            .unwrap();
    }
    client.delete("key-1", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    let lease = client
        .lease_grant(4_000, Some(LeaseGrantOptions::new().with_id(0xabc)))
        .await
        .unwrap()
        .id();
    client
        .put("leased", "", Some(PutOptions::new().with_lease(lease)))
        .await
        .unwrap();
}

/// Runs an operation with a client of the cluster.
pub fn with_client<T>(up: &Up, question: impl AsyncFnOnce(&mut Client) -> T) -> T {
    runtime().block_on(async { question(&mut contents::client(&up.dir()).await).await })
}

/// Writes a key and returns its revision.
pub fn put(up: &Up, key: &str) -> i64 {
    with_client(up, async |client| client.put(key, "", None).await.unwrap().header().unwrap().revision())
}

/// Writes the manifest of a three-member cluster with these additional spec fields.
pub fn with(up: &Up, fields: &str) {
    up.write_manifest(&format!("{{size: 3, version: {}, {fields}}}", up.binary.version));
}

/// Starts `up` and waits until all members are ready.
pub fn serve(up: &mut Up) {
    up.run();
    up.wait_ready(3);
}

/// Restores a new cluster to the point in time `at`. Returns its keys and the output of `quorate restore`.
pub fn restored(up: &Up, from: &str, at: &str) -> (Vec<contents::Key>, String) {
    let mut new = Up::prepare(&up.binary, 3);
    new.environment.clone_from(&up.environment);
    let output = succeeds(&restore(&new, from, &["--at", at]));
    new.run();
    new.wait("a member is serving", SECONDS(90), |status| status.ready_members > 0);
    (with_client(&new, contents::all), output)
}

/// Returns the backup manifests under a directory with their locations, oldest first.
pub fn manifests(store: &Path) -> Vec<(BackupLocation, Manifest)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path()) {
        if entry.is_dir() {
            found.extend(manifests(&entry));
        } else if let Some(location) = BackupLocation::from_key(entry.to_str().unwrap()) {
            found.push((location, serde_json::from_slice(&fs::read(&entry).unwrap()).unwrap()));
        }
    }
    found.sort_by_key(|(location, _)| location.time);
    found
}

/// Returns one field of each backup in `quorate backup list`.
pub fn listed(up: &Up, url: &str, field: &str) -> Vec<serde_json::Value> {
    let list: serde_json::Value =
        serde_json::from_str(&up.succeed(&["backup", "list", "--store", url, "-o", "json"])).unwrap();
    list["backups"]
        .as_array()
        .unwrap()
        .iter()
        .map(|backup| backup[field].clone())
        .collect()
}

/// Runs `quorate restore` on the directory of a cluster.
pub fn restore(up: &Up, from: &str, more: &[&str]) -> std::process::Output {
    let (etcd, port) = (up.binary.path.to_str().unwrap(), up.port.to_string());
    up.command(&[&["restore", "--from", from, "--etcd", etcd, "--port", &port], more].concat())
}

/// Takes a backup into the empty store `url`, lists it and verifies it.
fn reports_are_available_as_json(up: &Up, url: &str) {
    let json = |arguments: &[&str]| -> serde_json::Value {
        serde_json::from_str(&up.succeed(&[arguments, &["--store", url, "-o", "json"]].concat())).unwrap()
    };
    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "--store", url, "--timeout", "0"]), 5),
        &["was canceled"],
    );
    let taken = json(&["backup", "--timeout", "5m"]);
    let listed = json(&["backup", "list"]);
    let (backup, range) = (&listed["backups"][0], &listed["ranges"][0]);
    assert!(taken["verified"] == true && backup["state"] == "verified", "{taken} {listed}");
    for field in ["location", "revision", "bytes", "time"] {
        assert!(!taken[field].is_null() && taken[field] == backup[field], "{field}: {taken} {listed}");
    }
    assert!(range["state"] == "restorable" && range["untilRevision"] == taken["revision"], "{listed}");
    let verified = json(&["backup", "verify", "--etcd", up.binary.path.to_str().unwrap()]);
    let part = &verified["parts"][0];
    assert!(part["result"] == "ok" && part["time"] == taken["time"], "{verified}");
}

quorate_test::test_versions!(the_data_is_restored: #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7);
fn the_data_is_restored(minor: Minor) {
    let mut up = Up::prepare(&binary(minor), 3);
    up.write_manifest(&format!(
        "{{size: 3, version: {}, maintenance: {{makeSpace: Never}}}}",
        up.binary.version
    ));
    up.run();
    up.wait_ready(3);
    let before = runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        fill(&mut client).await;
        // Compact as an idle cluster does after an hour. For this revision, etcd then returns the hash that it
        // computed before the compaction.
        let revision = client.get("nothing", None).await.unwrap().header().unwrap().revision();
        client
            .compact(revision, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap();
        client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
        contents::all(&mut client).await
    });
    let store = tempfile::tempdir().unwrap();
    let url = store.path().join("some where").display().to_string();
    let output = up.succeed(&["backup", "--to", &url]);
    assert_contains_all(&output, &["verified  yes", &url]);
    let [(location, manifest)] = &manifests(store.path())[..] else {
        panic!("{output}")
    };
    assert_eq!(location.time, manifest.time);
    assert_eq!(Some(manifest.cluster_id.to_string()), up.status().cluster_id);
    assert_eq!(
        (manifest.authentication, manifest.etcd_version.as_str()),
        (Some(false), &*up.binary.version.to_string())
    );
    assert_eq!(listed(&up, &url, "confirmed"), [true]);
    assert_eq!(listed(&up, &url, "keys"), [before.len()]);
    let data = fs::read(format!("/{}", location.snapshot())).unwrap();
    assert_eq!(data.len() as u64, manifest.size);
    assert_contains_all(
        &up.succeed(&["backup", "list", "--from", &url]),
        &["demo", &manifest.revision.to_string(), "yes"],
    );
    assert_contains_all(
        &up.succeed(&["backup", "list", "--from", &format!("file://{url}/_/demo")]),
        &["yes"],
    );

    let mut new = Up::prepare(&binary(minor), 3);
    let output = succeeds(&restore(&new, &url, &[]));
    assert_contains_all(&output, &["NOSPACE", "leases    1 restored", "0000000000000abc", "quorate up"]);
    new.run();
    new.wait_ready(3);
    reports_are_available_as_json(&new, &format!("{url}/../other"));
    runtime().block_on(async {
        let mut client = contents::client(&new.dir()).await;
        assert_eq!(contents::all(&mut client).await, before);
        let revision = client.put("after", "", None).await.unwrap().header().unwrap().revision();
        assert!(revision > manifest.revision + 1_000_000_000, "{revision}");
    });
    assert_ne!(new.status().cluster_id, up.status().cluster_id);
    assert_eq!(up.status().ready_members, 3, "the cluster was not disturbed");
}

/// Each case has a store of its own.
#[test]
fn retention_and_strict_buckets() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    with_client(&up, fill);

    retention::a_verified_backup_deletes_expired_backups_of_its_cluster(&up);
    stores::strict::a_bucket_with_object_lock_names_the_setting_that_it_needs(&mut up);
    stores::strict::a_restrictive_bucket_keeps_verified_backups(&mut up);
}
