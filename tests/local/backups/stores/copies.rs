//! A store in a directory that holds a timeline twice, as a NAS shows its snapshots.

use std::{fs, path::Path, process::Command};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    history::{History, put},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::backups::{manifests, restore, with};

#[tag(soak)]
#[test]
fn a_timeline_that_is_stored_twice_is_refused_until_one_copy_is_named() {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    let store = history.store();
    let snapshot = manifests(&store)[0].0.snapshot();
    let nightly = store.join(".snapshot/nightly.0");
    fs::create_dir_all(&nightly).unwrap();
    succeeds(
        &Command::new("cp")
            .arg("-r")
            .args([&store.join("_"), &nightly])
            .output()
            .unwrap(),
    );
    history.record(&[], [vec![put("second", 0)]]);
    fs::write(snapshot, "truncated").unwrap();

    let text = |path: &Path| path.to_str().unwrap().to_owned();
    let original = text(&store.join("_/demo"));
    let copy = text(&nightly.join("_/demo"));
    let both = [&format!("in {original}")[..], &format!("in {copy}")];
    let mut new = Up::prepare(&binary(Minor::V3_6), 3);
    let etcd = text(&new.binary.path);
    let verify = |url: &str, flags: &[&str]| {
        new.command(&[&["backup", "verify", "--etcd", &etcd, "--store", url], flags].concat())
    };

    assert_contains_all(&assert_exit_code(&verify(&text(&store), &[]), 3), &both);
    assert_contains_all(&assert_exit_code(&verify(&original, &[]), 1), &["would fail"]);
    assert_contains_all(&assert_exit_code(&verify(&text(&store), &["--of", "demo"]), 1), &["would fail"]);
    succeeds(&verify(&copy, &[]));

    // A restore searches a store that has no directory for the cluster's name.
    let above = text(store.parent().unwrap());
    assert_contains_all(&assert_exit_code(&restore(&new, &above, &[]), 3), &both);
    with(&new, &format!("bootstrap: {{from: {{store: {{url: '{above}'}}, optional: true}}}}"));
    new.run();
    assert_eq!(new.join(), Some(3), "{}", new.log());
    assert_contains_all(&new.log(), &both);
    succeeds(&restore(&Up::prepare(&new.binary, 3), &copy, &[]));
}
