//! A store that is damaged, full or being changed is no dead end.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use quorate_plan::version::Minor;
use quorate_test::{
    bucket::Bucket,
    cloud::settings,
    etcd::binary,
    history::{self, History, files_below},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};
use serde_json::Value;

use crate::{
    backups::{
        continuous::{log, policy, wait_recorded},
        manifests, put, restore,
        retention::backdated_copy,
        serve, with,
    },
    bad_input::{Mounted, wait_for},
};

/// Returns a backup of revision 2, with one segment for each of the revisions 3 to 6.
fn history() -> History {
    let mut history = History::begin(Minor::V3_6, &[], vec![history::put("first", 0)]);
    (3..=6).for_each(|key| history.record(&[], [vec![history::put(key, 0)]]));
    history
}

#[tag(gate)]
#[test]
fn a_damaged_segment_costs_only_the_later_revisions() {
    let (history, new) = (history(), Up::prepare(&binary(Minor::V3_6), 3));
    let (store, etcd) = (history.store(), new.binary.path.to_str().unwrap());
    let (url, mut segments) = (store.to_str().unwrap(), log(&store));
    segments.sort_by_key(|name| name.last);
    let json = |arguments: &[&str]| -> Value {
        serde_json::from_slice(&new.command(&[arguments, &["--store", url, "-o", "json"]].concat()).stdout)
            .unwrap()
    };
    let listed = || json(&["backup", "list"])["ranges"][0]["untilRevision"].clone();
    let verified = || json(&["backup", "verify", "--etcd", etcd])["parts"].clone();
    let flip: fn(&mut Vec<u8>) = |bytes| bytes[3] ^= 1;
    let cut: fn(&mut Vec<u8>) = |bytes| bytes.truncate(bytes.len() - 1);
    for (position, damage, left) in [(1, flip, 3), (3, cut, 5)] {
        let file = segments[position].key();
        let intact = fs::read(&file).unwrap();
        let mut damaged = intact.clone();
        damage(&mut damaged);
        fs::write(&file, damaged).unwrap();

        let time = segments[3].time.to_string();
        for at in ["latest", "6", &time] {
            let output = restore(&new, url, &["--yes", "--at", at]);
            assert!(!output.status.success());
            let expected = format!("to restore revision {left} of");
            assert_contains_all(&String::from_utf8_lossy(&output.stderr), &[&expected, "--nearest"]);
        }
        assert!(
            !std::path::Path::new(&format!("{file}.damaged")).exists(),
            "a restore only reads another cluster's store"
        );
        let parts = verified();
        assert_eq!(listed(), left);
        assert!(parts[1]["result"] == "ok" && parts[1]["untilRevision"] == left, "{parts}");
        assert!(parts[2]["result"] == "failed" && parts[2]["fromRevision"] == left + 1, "{parts}");
        let output = succeeds(&restore(&Up::prepare(&new.binary, 3), url, &["--nearest"]));
        assert_contains_all(&output, &["nearest earlier point", &format!("up to revision {left}, recorded")]);

        fs::write(&file, intact).unwrap();
        succeeds(&restore(&Up::prepare(&new.binary, 3), url, &[]));
        verified();
        assert_eq!(listed(), 6);
    }
}

#[tag(soak)]
#[test]
fn a_backup_that_expires_during_its_check_is_no_failure() {
    let (history, mut new) = (history(), Up::prepare(&binary(Minor::V3_6), 3));
    backdated_copy(&manifests(&history.store())[0].0, 1);
    let is_deleted = Arc::new(AtomicBool::new(false));
    let deleted = Arc::clone(&is_deleted);
    // Retention deletes the older backup once the check has begun to download the newer one.
    let bucket = Bucket::start(move |request, _| {
        let is_download = request.headers.get("range").is_some_and(|range| range != "bytes=0-0");
        deleted.fetch_or(is_download, SeqCst);
        (deleted.load(SeqCst) && request.key.contains("/2020-")).then_some((404, "NoSuchKey", "It is gone."))
    });
    for file in files_below(&history.store()) {
        let key = format!("etcd/{}", file.strip_prefix(history.store()).unwrap().display());
        bucket.state().objects.insert(key, fs::read(file).unwrap());
    }
    new.environment = settings(&bucket.url);
    let etcd = new.binary.path.to_str().unwrap();
    let output = new.succeed(&["backup", "verify", "--store", "s3://backups/etcd", "--etcd", etcd]);
    assert!(is_deleted.load(SeqCst) && !output.contains("2020"), "{output}");
}

/// A restart of the recorder during the verification leaves such a backup too.
#[tag(soak)]
#[test]
fn an_unverified_base_backup_is_followed_by_a_verified_one() {
    let (store, up) = (tempfile::tempdir().unwrap(), Up::start(&binary(Minor::V3_6), 3));
    up.wait_ready(3);
    up.succeed(&["backup", "--to", store.path().to_str().unwrap(), "--skip-verification"]);
    with(&up, &policy(store.path()));
    wait_recorded(store.path(), put(&up, "key"));
    assert_eq!(manifests(store.path()).len(), 1);
    up.wait("a verified backup", Duration::from_secs(180), |status| status.is("BackedUp"));
}

#[tag(soak, root)]
#[test]
fn a_full_store_frees_what_has_expired() {
    let store = tempfile::tempdir().unwrap();
    let (_mounted, mut up) = (Mounted::new(store.path(), "size=1m"), Up::prepare(&binary(Minor::V3_6), 3));
    with(&up, &policy(store.path()));
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    let (newest, _) = manifests(store.path()).remove(0);
    let fill = || {
        let expired = Vec::from_iter((1..=5).map(|day| backdated_copy(&newest, day).manifest()));
        assert!(fs::write(store.path().join("filler"), vec![1; 1 << 20]).is_err());
        expired
    };
    let expired = fill();
    assert_contains_all(
        &assert_exit_code(&up.command(&["backup"]), 1),
        &["No space left on device", "spec.backup.keep", "safe to delete"],
    );
    let revision = put(&up, "key");
    wait_for(&up, "Recording", "False", &["No space left on device"]);
    assert!(
        expired.iter().all(|manifest| fs::exists(manifest).unwrap()),
        "without a period, nothing expires"
    );

    // The recorder makes room without waiting for the schedule.
    with(&up, &policy(store.path()).replace("continuous", "keep: 14d, continuous"));
    wait_recorded(store.path(), revision);
    wait_for(&up, "BackedUp", "True", &[]);
    assert!(!fs::exists(&expired[0]).unwrap() && fs::exists(newest.manifest()).unwrap());

    // So does a requested backup.
    fs::remove_file(store.path().join("filler")).unwrap();
    let expired = fill();
    up.succeed(&["backup"]);
    assert!(!fs::exists(&expired[0]).unwrap());
}

#[tag(soak, root)]
#[test]
fn a_small_scratch_directory_is_not_blamed_on_the_store() {
    let (history, mut new) = (history(), Up::prepare(&binary(Minor::V3_6), 3));
    let scratch = tempfile::tempdir().unwrap();
    let (path, etcd) = (scratch.path().to_str().unwrap(), new.binary.path.display().to_string());
    new.environment.push(("TMPDIR".into(), path.into()));
    for size in ["size=16k", "size=10m", "size=100m"] {
        let _mounted = Mounted::new(scratch.path(), size);
        let output =
            new.command(&["backup", "verify", "--store", history.store().to_str().unwrap(), "--etcd", &etcd]);
        assert_contains_all(
            &assert_exit_code(&output, 1),
            &[&format!("scratch directory {path} has too little space")],
        );
    }
}

#[tag(soak)]
#[test]
fn a_packed_snapshot_is_named_and_a_member_directory_works() {
    let (history, new) = (history(), Up::prepare(&binary(Minor::V3_6), 3));
    let file = history.dir.path().join("packed");
    for (start, form) in [(&b"\x1f\x8b\x08"[..], "a gzip file"), (b"PK\x03\x04", "a zip file")] {
        fs::write(&file, [start, &[0; 100]].concat()).unwrap();
        assert_contains_all(&assert_exit_code(&restore(&new, file.to_str().unwrap(), &[]), 1), &[form]);
    }
    let database = files_below(history.dir.path())
        .into_iter()
        .find(|file| file.ends_with("member/snap/db"));
    let member = database.unwrap().ancestors().nth(2).unwrap().to_owned();
    succeeds(&restore(&new, member.to_str().unwrap(), &[]));
}
