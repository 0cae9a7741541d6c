//! The backup stores of earlier builds. In each, a second cluster ID began with a restore in place to the target
//! `between`. `targets.txt` lists the targets, and `keys-TARGET.json` has the keys that the cluster had then.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::{Command, Output},
};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    contents::{self, Key},
    etcd::binary,
    hosts::{assert_refused, succeeded},
    in_process::runtime,
    output::assert_contains_all,
    tag,
    up::{Up, command},
};
use tempfile::TempDir;

use crate::{LAST, fixture, lock_fixture_ports, unpack};

/// The members of `recording.tar.gz` use ports from 29100.
const PORT_LOCK: u16 = 29_199;
/// The build whose store is in format 1.
const FIRST: &str = "cfcb24f";
/// The first build whose store is in format 2.
const FIRST_OF_FORMAT_2: &str = "08effe3";
/// The builds between that one and [`LAST`].
const INTERMEDIATE: [&str; 5] = ["7304d5e", "2b27563", "a7114d8", "dc998d0", "e2e7a12"];

/// Returns whether the store of a build also has declarations, a hold, and as its newest timeline a drill with an extra backup.
fn has_declarations(commit: &str) -> bool {
    commit != FIRST && commit != FIRST_OF_FORMAT_2
}

/// Returns the cluster ID and the revision or time of a target.
fn target(commit: &str, name: &str) -> (String, String) {
    let all = fs::read_to_string(fixture(commit).join("targets.txt")).unwrap();
    let line = all.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    line.split_once(' ').map(|(id, at)| (id.to_owned(), at.to_owned())).unwrap()
}

pub fn written(commit: &str, name: &str) -> Vec<Key> {
    contents::written(&fixture(&format!("{commit}/keys-{name}.json")))
}

fn store(commit: &str) -> TempDir {
    let store = tempfile::tempdir().unwrap();
    unpack(&format!("{commit}/store.tar.gz"), store.path());
    store
}

/// Returns the paths of all backup manifests in a store.
pub fn manifests(store: &Path) -> BTreeSet<String> {
    let found = Command::new("find")
        .arg(store)
        .args(["-name", "manifest.json"])
        .output()
        .unwrap();
    succeeded(found).lines().map(str::to_owned).collect()
}

pub fn all_keys(up: &Up) -> Vec<Key> {
    runtime().block_on(async { contents::all(&mut contents::client(&up.dir()).await).await })
}

/// Runs `quorate restore` for a new cluster.
fn restore(up: &Up, store: &Path, flags: &[&str]) -> Output {
    let (from, etcd, port) = (store.to_str().unwrap(), up.binary.path.to_str().unwrap(), up.port.to_string());
    up.command(&[&["restore", "--from", from, "--etcd", etcd, "--port", &port], flags].concat())
}

pub fn restored(store: &Path, flags: &[&str]) -> Vec<Key> {
    restored_into(Up::prepare(&binary(Minor::V3_6), 3), store, flags)
}

pub fn restored_into(mut up: Up, store: &Path, flags: &[&str]) -> Vec<Key> {
    succeeded(restore(&up, store, flags));
    up.run();
    up.wait("a member is serving", SECONDS(180), |status| status.ready_members > 0);
    all_keys(&up)
}

fn assert_every_target_is_restored(commit: &str) {
    let store = store(commit);
    let drill = has_declarations(commit).then_some("drill");

    for name in ["before", "between", "time", "after", "restored"].into_iter().chain(drill) {
        let (id, at) = target(commit, name);
        let keys = restored(store.path(), &["--timeline", &id, "--at", &at]);
        assert_eq!(keys, written(commit, name), "{commit}: {name}");
    }
}

/// The first timeline is superseded, and the newest one is a drill.
fn assert_declarations_are_honored(commit: &str) {
    assert_eq!(restored(store(commit).path(), &[]), written(commit, "restored"), "{commit}");
}

#[test]
fn the_declarations_of_the_last_release_are_honored() {
    assert_declarations_are_honored(LAST);
}

#[tag(gate)]
#[test]
fn every_target_in_a_store_of_cfcb24f_is_restored_exactly() {
    assert_every_target_is_restored(FIRST);
}

#[tag(gate)]
#[test]
fn the_first_store_of_format_2_is_restored_exactly_and_continued() {
    assert_every_target_is_restored(FIRST_OF_FORMAT_2);
    continue_change_log(FIRST_OF_FORMAT_2);
}

#[tag(gate)]
#[test]
fn the_store_of_the_last_release_is_restored_exactly_and_continued() {
    assert_every_target_is_restored(LAST);
    continue_change_log(LAST);
}

#[tag(soak)]
#[test]
fn the_stores_of_intermediate_builds_are_restored_exactly() {
    for commit in INTERMEDIATE {
        assert_every_target_is_restored(commit);
        assert_declarations_are_honored(commit);
    }
}

#[tag(soak)]
#[test]
fn the_change_logs_of_intermediate_builds_are_continued() {
    for commit in INTERMEDIATE {
        continue_change_log(commit);
    }
}

#[tag(gate)]
#[test]
fn without_a_target_the_whole_log_is_replayed() {
    let store = store(FIRST);
    for name in ["after", "restored"] {
        assert_eq!(
            restored(store.path(), &["--timeline", &target(FIRST, name).0]),
            written(FIRST, name),
            "{name}"
        );
    }
}

#[test]
fn what_format_1_does_not_record_is_not_guessed() {
    let store = store(FIRST);
    let [first, second] = ["after", "restored"].map(|name| target(FIRST, name).0);
    // Nothing says which cluster ID succeeds the other.
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    let ambiguous = restore(&up, store.path(), &[]);
    [&first, &second].into_iter().for_each(|id| assert_refused(&ambiguous, 3, id));
    // Nothing says for how long the recorder ran after the last change.
    let later = target(FIRST, "time").1.parse::<jiff::Timestamp>().unwrap() + SECONDS(12);
    assert_refused(&restore(&up, store.path(), &["--timeline", &first, "--at", &later.to_string()]), 3, "");
}

#[test]
fn the_list_shows_every_backup_of_cfcb24f() {
    let store = store(FIRST);
    let list = succeeded(command(&["backup", "list", "--from", store.path().to_str().unwrap()], None));
    let manifests = manifests(store.path());
    assert_eq!(manifests.len(), 4);
    for manifest in manifests {
        let manifest: serde_json::Value = serde_json::from_slice(&fs::read(manifest).unwrap()).unwrap();
        let time_of_day = &manifest["time"].as_str().unwrap()[11..19];
        assert!(list.contains(time_of_day), "the backup of {time_of_day} is not in\n{list}");
    }
    for (id, _) in ["after", "restored"].map(|name| target(FIRST, name)) {
        assert!(list.contains(&id), "{id} is not in\n{list}");
    }
}

#[tag(gate)]
#[test]
fn a_cluster_of_cfcb24f_continues_its_change_log() {
    let (up, _store) = continue_change_log(FIRST);
    // cfcb24f restored this cluster, and found a point before that restore without --timeline.
    for name in ["between", "time"] {
        let (timeline, at) = target(FIRST, name);
        let prompt = up.command(&["restore", "--at", &at]);
        for text in ["will be REPLACED", &format!("/{timeline}/"), "WARNING"] {
            assert_refused(&prompt, 3, text);
        }
    }
}

#[test]
fn the_list_shows_the_holds_extra_backups_and_drills_of_earlier_builds() {
    for commit in INTERMEDIATE.into_iter().chain([LAST]) {
        let store = store(commit);
        let list = succeeded(command(&["backup", "list", "--from", store.path().to_str().unwrap()], None));
        assert_contains_all(&list, &["kept: \"audit\"", "extra, until ", "drill"]);
    }
}

/// Starts the recording cluster of a build, and restores a write from its change log. Returns the stopped cluster and its store.
fn continue_change_log(commit: &str) -> (Up, TempDir) {
    let (_turn, store) = (lock_fixture_ports(PORT_LOCK), store(commit));
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    unpack(&format!("{commit}/recording.tar.gz"), &up.dir());
    let old = manifests(store.path());
    let location = format!("{{url: 'file://{}'}}, schedule: '0 0 29 2 *'", store.path().display());
    let version = up.binary.version;
    up.write_manifest(&format!(
        "{{size: 3, version: {version}, backup: {{store: {location}, continuous: true}}}}"
    ));
    up.run();
    up.wait("the cluster is recorded", SECONDS(180), |status| status.is("Ready") && status.is("Recording"));
    assert_eq!(all_keys(&up), written(commit, "restored"));
    runtime()
        .block_on(async { contents::client(&up.dir()).await.put("written", "later", None).await.unwrap() });
    let expected = all_keys(&up);
    up.succeed(&["down"]);

    // With a new backup, the restore would need no old segment.
    manifests(store.path())
        .difference(&old)
        .for_each(|new| fs::remove_file(new).unwrap());
    assert_eq!(restored(store.path(), &["--timeline", &target(commit, "restored").0]), expected);
    (up, store)
}
