//! An object that a lifecycle rule has archived fails only what needs that object.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::{Arc, Mutex},
};

use quorate_backup::log::SegmentName;
use quorate_plan::version::Minor;
use quorate_test::{
    bucket::Bucket,
    cloud::{Cloud, settings},
    contents,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::backups::{
    continuous::{recorded, wait_recorded},
    listed, put, restore, restored, with_client,
};

/// `archive` moves the object with a key to the archive tier.
fn only_needed_objects_matter(bucket: &str, environment: Vec<(String, String)>, archive: impl Fn(&str)) {
    let (mut up, url) = (Up::start(&binary(Minor::V3_6), 3), &format!("{bucket}/etcd"));
    up.wait_ready(3);
    up.environment = environment;
    let back_up = |key: &str| {
        let revision = put(&up, key).to_string();
        up.succeed(&["backup", "--store", url]);
        (
            revision,
            listed(&up, url, "location").pop().unwrap().as_str().unwrap()[bucket.len() + 1..].to_owned(),
        )
    };
    let archive_header =
        |backup: &str| archive(&format!("{}/timeline.json", backup.rsplit_once('/').unwrap().0));
    let (old_revision, oldest) = back_up("oldest");
    succeeds(&restore(&up, url, &["--yes"]));
    up.wait_ready(3);
    let (revision, older) = back_up("older");
    for key in
        [format!("{oldest}/snapshot.db"), format!("{oldest}/manifest.json"), format!("{older}/snapshot.db")]
    {
        archive(&key);
    }
    [&oldest, &older].into_iter().for_each(|backup| archive_header(backup));
    let (_, newest) = back_up("newest");

    assert_eq!(listed(&up, url, "state"), ["archived", "archived", "verified"]);
    assert_eq!(restored(&up, url, "latest").0, with_client(&up, contents::all));
    up.succeed(&["backup", "verify", "--store", url, "--etcd", up.binary.path.to_str().unwrap()]);
    archive(&format!("{newest}/snapshot.db"));
    for (at, code) in [(&*old_revision, 4), (&revision, 1), ("latest", 1)] {
        let error = assert_exit_code(&restore(&up, url, &["--yes", "--at", at]), code);
        assert_contains_all(&error, &["restore the object from the archive tier"]);
    }
}

#[tag(soak)]
#[test]
fn in_azurite() {
    let cloud = Cloud::azurite();
    only_needed_objects_matter("az://backups", cloud.settings(), |key| cloud.archive_blob(key));
}

#[tag(soak)]
#[test]
fn in_s3() {
    let archived = Arc::new(Mutex::new(BTreeSet::new()));
    let shared = archived.clone();
    let bucket = Bucket::start(move |request, _| {
        let message = "The operation is not valid for the object's storage class";
        let is_archived = request.method == "GET" && shared.lock().unwrap().contains(&request.key);
        is_archived.then_some((403, "InvalidObjectState", message))
    });
    only_needed_objects_matter("s3://backups", settings(&bucket.url), |key| {
        archived.lock().unwrap().insert(key.to_owned());
    });
}

#[tag(soak)]
#[test]
fn an_archived_change_log_does_not_mark_its_backup_as_damaged() {
    let store = tempfile::tempdir().unwrap();
    let up = recorded(Minor::V3_6, store.path());
    wait_recorded(store.path(), put(&up, "logged"));
    drop(up);

    let bucket = Bucket::start(|request, _| {
        let is_archived = request.method == "GET" && SegmentName::from_key(&request.key).is_some();
        is_archived.then_some((403, "InvalidObjectState", "The object is archived"))
    });
    upload(store.path(), &bucket, "etcd");

    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.environment = settings(&bucket.url);
    let etcd = up.binary.path.to_str().unwrap();
    let output = up.command(&["backup", "verify", "--store", "s3://backups/etcd", "--etcd", etcd]);
    assert_contains_all(&format!("{output:?}"), &["restore the object from the archive tier"]);

    let state = bucket.state();
    assert_eq!(state.objects.keys().find(|key| key.ends_with("failed-audit")), None);
}

fn upload(dir: &Path, bucket: &Bucket, prefix: &str) {
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let key = format!("{prefix}/{}", entry.file_name().display());
        if entry.path().is_dir() {
            upload(&entry.path(), bucket, &key);
        } else {
            bucket.state().objects.insert(key, fs::read(entry.path()).unwrap());
        }
    }
}
