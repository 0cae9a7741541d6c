//! A restore at another site, from a replica of the store whose objects arrive late and in any order.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_backup::{Origin, Source, timeline::Selection};
use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    history::files_below,
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::backups::{
    continuous::{log, marks, recorded, wait_recorded},
    manifests, put, restore, serve, with, with_client,
};

/// Makes `replica` a copy of those objects of `store` that have arrived.
fn replicate<'o>(store: &Path, replica: &Path, arrived: impl IntoIterator<Item = &'o PathBuf>) {
    let _ = fs::remove_dir_all(replica);
    fs::create_dir(replica).unwrap();
    for object in arrived {
        let copy = replica.join(object.strip_prefix(store).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::hard_link(object, copy).unwrap();
    }
}

/// Returns the revision that a new cluster would get, which is 0 if it starts empty, or `None` if it is refused.
fn selected(replica: &Path, selection: Selection) -> Option<i64> {
    let source = Source {
        own_cluster: "demo".into(),
        url: replica.display().to_string(),
        cluster: None,
        at: None,
        highest_revision: None,
    };
    match runtime().block_on(Origin::select(&source, &selection, &[])).ok()? {
        Some(Origin::Backup(_, found, _)) => Some(found.branch.revision),
        Some(other) => panic!("{other}"),
        None => Some(0),
    }
}

/// Returns the highest revision that the objects in a replica can reproduce, and the highest one that they mention.
fn expected(replica: &Path) -> (Option<i64>, Option<i64>) {
    let (backups, mut segments) = (manifests(replica), log(replica));
    segments.sort_by_key(|segment| segment.first);
    let complete = backups.iter().rfind(|(location, _)| Path::new(&location.snapshot()).exists());
    let reachable = complete.map(|(_, manifest)| {
        segments
            .iter()
            .fold(manifest.revision, |end, next| if next.first <= end + 1 { end.max(next.last) } else { end })
    });
    let mentioned = (backups.iter().map(|(_, manifest)| manifest.revision))
        .chain(segments.iter().map(|segment| segment.last))
        .chain(marks(replica).into_iter().map(|mark| mark.revision));
    (reachable, mentioned.max())
}

#[tag(soak)]
#[test]
fn an_incomplete_replica_is_refused_or_restored_to_the_nearest_point() {
    let dir = tempfile::tempdir().unwrap();
    let [store, replica] = ["store", "replica"].map(|name| dir.path().join(name));
    let mut up = recorded(Minor::V3_6, &store);
    wait_recorded(&store, put(&up, "first"));
    up.succeed(&["backup"]);
    wait_recorded(&store, put(&up, "second"));
    let earlier = with_client(&up, contents::all);
    let last = put(&up, "third");
    let latest = with_client(&up, contents::all);
    assert_eq!(up.interrupt(), Some(0));
    let objects = files_below(&store);

    for subset in 1..1_u32 << objects.len() {
        let arrived = objects.iter().enumerate().filter(|(index, _)| subset & 1 << index != 0);
        let arrived: Vec<_> = arrived.map(|(_, object)| object).collect();
        replicate(&store, &replica, arrived.iter().copied());
        let (reachable, mentioned) = expected(&replica);
        let exact = Selection { optional: true, ..Selection::default() };
        assert_eq!(selected(&replica, Selection { nearest: true, ..exact }), reachable, "{arrived:#?}");
        let restored = selected(&replica, exact);
        assert!(
            restored.is_none() || (restored == reachable && restored == mentioned),
            "{restored:?} of {arrived:#?}"
        );
    }

    // Nothing has arrived.
    let (url, mut other) = (replica.to_str().unwrap(), Up::prepare(&up.binary, 3));
    let verify = || {
        up.command(&[
            "backup",
            "verify",
            "--latest",
            "--store",
            url,
            "--etcd",
            up.binary.path.to_str().unwrap(),
        ])
    };
    let from = |more: &str| format!("bootstrap: {{from: {{store: {{url: '{url}'}}{more}}}}}");
    replicate(&store, &replica, []);
    assert_exit_code(&verify(), 4);
    with(&other, &from(""));
    other.run();
    assert_eq!(other.join(), Some(4), "{}", other.log());

    // The last mark has overtaken the last segment.
    let late = log(&store).into_iter().find(|segment| segment.last == last).unwrap().key();
    replicate(&store, &replica, objects.iter().filter(|object| **object != Path::new(&late)));
    assert_exit_code(&verify(), 1);
    let refusal = assert_exit_code(&restore(&other, url, &[]), 3);
    assert_contains_all(&refusal, &[&format!("lacks the revisions {last} to {last}"), "--nearest"]);
    with(&other, &from(", nearest: true"));
    serve(&mut other);
    assert_eq!(with_client(&other, contents::all), earlier);
    assert_contains_all(&other.status().condition("Restored").unwrap().message, &["nearest earlier point"]);
    drop(other);

    replicate(&store, &replica, &objects);
    succeeds(&verify());
    let mut other = Up::prepare(&up.binary, 3);
    with(&other, &from(""));
    serve(&mut other);
    assert_eq!(with_client(&other, contents::all), latest);
    assert_eq!(files_below(&replica).len(), objects.len(), "a replica may be read-only");
}
