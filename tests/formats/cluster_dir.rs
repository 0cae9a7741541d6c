//! The cluster directory of local mode. The fixture's certificates are renewed when it is opened, until its
//! CAs expire in December 2036. After that, the fixture must be replaced by one without TLS.

use std::{collections::BTreeMap, fs, path::PathBuf};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS, contents,
    etcd::{binary, wait_until},
    in_process::{member_dirs, runtime},
    tag,
    up::Up,
};
use quorate_util::files;

use crate::{LAST, added_fields, fixture, lock_fixture_ports, members, rejection, unpack};

/// The members in the fixture use ports 29000 to 29039.
const PORT_LOCK: u16 = 29_099;

#[test]
fn the_oldest_directory_opens_with_every_key_and_the_same_members() {
    open("38b947e", "3.6.16");
}

#[test]
fn the_directory_of_the_last_release_opens_with_its_added_fields_and_its_rejection() {
    open_with_added_fields(LAST);
}

#[tag(soak)]
#[test]
fn the_directories_of_intermediate_builds_open_with_every_key_and_the_same_members() {
    open("2b27563", "3.6.18");
    open("a7114d8", "3.6.18");
    open("dc998d0", "3.6.18");
    open_with_added_fields("e2e7a12");
}

#[tag(soak)]
#[test]
fn an_edit_that_dc998d0_rejected_stays_rejected_until_it_is_reverted() {
    let _turn = lock_fixture_ports(PORT_LOCK);
    let etcd_dir = tempfile::tempdir().unwrap();
    let mut up = Up::prepare(&rejection::etcd_without_trials(etcd_dir.path(), "3.6.18"), 3);
    unpack_dir("dc998d0/folder.tar.gz", &up);
    fs::remove_file(up.dir().join("status.yaml")).unwrap();

    up.run();
    up.wait("the members serve, and the rejection stands", SECONDS(180), rejection::stands);

    assert_revert_restarts_no_member(&up);
    up.succeed(&["down"]);
}

/// Opens a directory whose added fields and rejected edit must stay in effect.
fn open_with_added_fields(commit: &str) {
    let _turn = lock_fixture_ports(PORT_LOCK);
    let etcd_dir = tempfile::tempdir().unwrap();
    let mut up = Up::prepare(&rejection::etcd_without_trials(etcd_dir.path(), "3.6.18"), 3);
    let store = unpack_dir(&format!("{commit}/folder.tar.gz"), &up);
    let directories = member_dirs(&up.dir());
    let generation = up.status().observed_generation;
    fs::remove_file(up.dir().join("status.yaml")).unwrap();

    // While the manifest is invalid, only the cluster record can supply the fields.
    let manifest = up.dir().join("cluster.yaml");
    let accepted = fs::read_to_string(&manifest).unwrap();
    files::write(&manifest, &accepted.replace("size:", "sise:")).unwrap();
    let reports_manifest = |status: &ClusterStatus| {
        status
            .conditions
            .iter()
            .any(|condition| condition.message.contains("spec.sise"))
    };

    up.run();
    up.wait("the stored spec is in effect", SECONDS(180), |status| {
        added_fields::are_reported(status) && reports_manifest(status) && status.is("Recording")
    });
    assert_unchanged(&up, commit, &directories);

    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        for _ in 0..added_fields::AFTER_REVISIONS {
            client.put("written", "later", None).await.unwrap();
        }
    });
    wait_until("an extra backup is taken", || !added_fields::extra_backups(&store).is_empty());

    files::write(&manifest, &accepted).unwrap();
    up.wait("the manifest is valid again", SECONDS(180), |status| {
        added_fields::are_reported(status) && !reports_manifest(status)
    });
    assert_eq!(up.status().observed_generation, generation, "the record has every field of the manifest");

    assert_revert_restarts_no_member(&up);
    up.succeed(&["down"]);
}

/// Unpacks a cluster directory, and returns the new location of its backup store.
pub fn unpack_dir(archive: &str, up: &Up) -> PathBuf {
    unpack(archive, &up.dir());

    let store = up.dir().with_file_name("store");
    fs::create_dir(&store).unwrap();
    for file in ["cluster.yaml", "record.yaml"].map(|name| up.dir().join(name)) {
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace("/STORE", store.to_str().unwrap())).unwrap();
    }
    store
}

fn assert_revert_restarts_no_member(up: &Up) {
    let pids = || Vec::from_iter(member_dirs(&up.dir()).iter().map(|name| up.member_pid(name).unwrap()));
    let before = pids();
    let manifest = up.dir().join("cluster.yaml");
    files::write(&manifest, &rejection::revert(&fs::read_to_string(&manifest).unwrap())).unwrap();
    up.wait_ready(3);
    assert_eq!(pids(), before, "the members have had the known-good configuration all along");
}

fn open(commit: &str, written_version: &str) {
    let _turn = lock_fixture_ports(PORT_LOCK);
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    unpack_dir(&format!("{commit}/folder.tar.gz"), &up);

    // The etcd binary under test may be a later patch release.
    let manifest = up.dir().join("cluster.yaml");
    let version = up.binary.version.to_string();
    let text = rejection::revert(&fs::read_to_string(&manifest).unwrap());
    fs::write(&manifest, text.replace(written_version, &version)).unwrap();
    let directories = member_dirs(&up.dir());

    up.run();
    up.wait_ready(3);

    assert_unchanged(&up, commit, &directories);
    // The oldest records lack this configuration.
    wait_until("the members' configuration is known to be good", || {
        let record = fs::read_to_string(up.dir().join("record.yaml")).unwrap();
        let known_good = record.split_once("configurations:\n  knownGood:");
        known_good.is_some_and(|(_, known_good)| known_good.contains("max-txn-ops"))
    });
    up.succeed(&["down"]);
}

/// Asserts that the cluster has the members, keys, lease and user of the fixture, and accepts a write.
fn assert_unchanged(up: &Up, commit: &str, directories: &[String]) {
    let fixture = fixture(commit);
    let ids: BTreeMap<_, _> =
        up.status().members.into_iter().map(|member| (member.name, member.id)).collect();
    assert_eq!(ids, members(fixture.join("members.json")), "the members are unchanged");
    assert_eq!(member_dirs(&up.dir()), directories, "no member was created");

    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        let written = contents::written(&fixture.join("keys.json"));
        assert_eq!(written.len(), 300);
        assert_eq!(contents::all(&mut client).await, written);
        let leases = client.leases().await.unwrap();
        let lease = client.lease_time_to_live(leases.leases()[0].id(), None).await.unwrap();
        assert_eq!((leases.leases().len(), lease.granted_ttl()), (1, 4_000_000_000));
        assert_eq!(client.user_get("someone").await.unwrap().roles(), ["reader"]);
        client.put("written", "by the next one", None).await.unwrap();
    });
}
