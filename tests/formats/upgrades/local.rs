//! The upgrade and the rollback in local mode, where one `quorate up` takes over the running members of another.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS, contents,
    etcd::{binary, wait_until},
    in_process::runtime,
    load::Load,
    tag,
    up::{Up, last_release, quorate_path},
};
use quorate_util::files;

use super::{assert_has_added_fields, large_values, spec_fields};
use crate::{
    added_fields::extra_backups,
    backups::{all_keys, manifests, restored},
};

#[tag(gate, last_release, slow)]
#[test]
fn an_upgrade_and_a_rollback_keep_the_members_the_spec_and_the_backups() {
    let store = tempfile::tempdir().unwrap();
    let empty = tempfile::tempdir().unwrap();
    let fields = |min_interval| spec_fields(store.path(), empty.path(), min_interval);

    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply(&fields(1), "");
    take_over(&mut up, last_release());
    wait_until("the configuration is known to be good", || record(&up).contains("knownGood"));
    assert!(up.status().members.iter().all(|member| member.client_url.starts_with("https")));

    let members = processes(&up);
    let first_backups = manifests(store.path());
    let load = Load::start(&up.dir(), 20);

    assert_upgrade_changes_nothing(&mut up, store.path());
    assert_takes_extra_backup(&up, store.path());
    assert_eq!(processes(&up), members, "the upgrade restarts no member");

    // After an edit, the cluster record is one that the current build wrote.
    let generation = up.status().observed_generation;
    up.apply(&fields(2), "");
    up.wait("the edit is applied", SECONDS(180), |status| {
        status.observed_generation > generation && is_backed_up(status)
    });

    assert_rollback_keeps_the_spec(&mut up);
    assert_takes_extra_backup(&up, store.path());
    assert_eq!(processes(&up), members, "the rollback restarts no member");

    let outcome = load.finish();
    assert_eq!((outcome.lost, outcome.rejected), (0, 0));

    // Without the later backups, the restore needs the first one and the change log of both builds.
    let timeline = up.status().cluster_id.unwrap();
    let expected = all_keys(&up);
    up.succeed(&["down"]);
    for later in manifests(store.path()).difference(&first_backups) {
        fs::remove_file(later).unwrap();
    }
    assert!(restored(store.path(), &["--timeline", &timeline]) == expected, "the restored keys differ");
}

fn assert_upgrade_changes_nothing(up: &mut Up, store: &Path) {
    let generation = up.status().observed_generation;
    let backups = manifests(store);
    let old_record = record(up);
    let old_member_files = member_files(up);

    take_over(up, quorate_path());
    // An unwanted restart or backup needs time to show.
    std::thread::sleep(SECONDS(10));

    assert!(up.status().is("Ready"));
    assert_eq!(up.status().observed_generation, generation, "the spec is unchanged");
    assert_eq!(manifests(store), backups, "no backup was repeated or deleted");
    assert!(record(up).starts_with(&old_record), "the cluster record only grows: {}", record(up));
    assert_eq!(member_files(up), old_member_files);
}

/// If the last release missed a field in the record, it would take the unchanged manifest for an edit.
fn assert_rollback_keeps_the_spec(up: &mut Up) {
    let generation = up.status().observed_generation;

    take_over(up, last_release());

    assert_eq!(up.status().observed_generation, generation, "the record has every field of the manifest");
    let record: serde_json::Value = files::read_yaml(&up.dir().join("record.yaml")).unwrap().unwrap();
    assert_has_added_fields(&record["added"]);
}

/// Kills the running `up`, if any, and waits until one of the build `quorate` records the cluster's changes.
fn take_over(up: &mut Up, quorate: PathBuf) {
    up.kill();
    let earlier_output = up.log().len();

    up.quorate = quorate;
    up.run();
    up.wait("the changes are recorded", SECONDS(180), |status| {
        // Until these lines, the status may be that of the killed process.
        let output = &up.log()[earlier_output..];
        output.contains("the cluster is ready")
            && output.contains("the change log is up to date")
            && is_backed_up(status)
    });
}

fn is_backed_up(status: &ClusterStatus) -> bool {
    ["Ready", "BackedUp", "Recording"].iter().all(|name| status.is(name))
}

fn assert_takes_extra_backup(up: &Up, store: &Path) {
    let before = extra_backups(store);

    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        for value in large_values() {
            client.put("large", value, None).await.unwrap();
        }
    });

    wait_until("an extra backup is taken", || !extra_backups(store).is_subset(&before));
    up.wait("the cluster is backed up", SECONDS(180), is_backed_up);
}

/// Returns the ID and PID of each member by name.
fn processes(up: &Up) -> BTreeMap<String, (Option<String>, Option<i32>)> {
    let members = up.status().members.into_iter();
    members
        .map(|member| (member.name.clone(), (member.id, up.member_pid(&member.name))))
        .collect()
}

fn record(up: &Up) -> String {
    fs::read_to_string(up.dir().join("record.yaml")).unwrap()
}

fn member_files(up: &Up) -> Vec<String> {
    up.names()
        .iter()
        .map(|name| fs::read_to_string(up.member_dir(name).join("member.yaml")).unwrap())
        .collect()
}
