//! A restore that would give the wrong result is refused, and changes nothing.

use std::fs;

use quorate_backup::{Origin, Source, timeline::Selection};
use quorate_plan::version::Minor;
use quorate_test::{
    bucket::{Bucket, Rejection},
    cloud::settings,
    etcd::binary,
    in_process::runtime,
    output::{assert_contains_all, succeeds},
    tag,
    up::Up,
};

use crate::backups::{manifests, put, restore, serve, timelines::id, with, with_client};

const DENIED: Rejection = (403, "AccessDenied", "Access Denied");

/// Returns whether an optional restore of the cluster `new` finds data at a URL, or why it is refused.
fn finds_data(url: &str, settings: &[(String, String)]) -> Result<bool, String> {
    let source = Source {
        own_cluster: "new".into(),
        url: url.into(),
        cluster: None,
        at: None,
        highest_revision: None,
    };
    let selection = Selection { optional: true, ..Selection::default() };
    let origin = runtime().block_on(Origin::select(&source, &selection, settings));
    origin.map(|origin| origin.is_some()).map_err(|error| error.to_string())
}

#[test]
fn an_optional_restore_starts_empty_only_on_proof() {
    // The answers to HEAD and to a listing without a slash, the key in the bucket, and the result.
    let cases = [
        (None, None, "etcd", Ok(true)),
        (None, None, "other", Ok(false)),
        (Some(DENIED), None, "etcd", Err("may not be read")),
        (Some(DENIED), None, "etcd-other", Ok(false)),
        (Some(DENIED), Some(DENIED), "other", Ok(false)),
        (Some(DENIED), Some((400, "ExpiredToken", "The token has expired")), "other", Err("expired")),
        (Some((400, "BadRequest", "Bad Request")), None, "etcd", Err("reading")),
        (Some((401, "Unauthorized", "Unauthorized")), None, "etcd", Err("reading")),
        (None, None, "etcd/snapshot.db", Err("s3://backups/etcd/snapshot.db")),
        (None, None, "etcd/README", Ok(false)),
    ];
    for (head, listing, key, expected) in cases {
        let bucket = Bucket::start(move |request, _| match request.query.get("prefix") {
            Some(prefix) if !prefix.ends_with('/') => listing,
            None if request.method == "HEAD" => head,
            _ => None,
        });
        bucket.state().objects.insert(key.into(), "data".into());

        let found = finds_data("s3://backups/etcd", &settings(&bucket.url));
        match (&found, expected) {
            (Err(error), Err(fragment)) => assert_contains_all(error, &[fragment]),
            _ => assert_eq!(found, expected.map_err(str::to_owned), "{head:?} {listing:?} {key}"),
        }
    }
}

#[tag(soak)]
#[test]
fn a_restore_respects_the_url_the_quota_and_the_limits() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().to_str().unwrap();
    with_client(&up, async |client| {
        for number in 0..20 {
            client.put(format!("large-{number}"), vec![1; 1 << 20], None).await.unwrap();
        }
    });
    up.succeed(&["backup", "--to", url]);
    let (location, _) = manifests(store.path()).remove(0);

    assert_eq!(finds_data(url, &[]), Ok(false), "a shared store");
    assert_eq!(finds_data(&location.dir, &[]), Ok(true), "one backup of another cluster");

    up.succeed(&["down", "--wipe", "--yes"]);
    up.join();
    with(&up, "etcd: {quotaBackendBytes: 20000000}");
    serve(&mut up);
    let before = id(&up);
    // A preview cannot tell how much of the data is history, which the restore would drop.
    let preview = succeeds(&restore(&up, url, &["--dry-run"]));
    assert_contains_all(&preview, &["spec.etcd.quotaBackendBytes", "do NOT fit"]);
    let output = restore(&up, url, &["--yes"]);
    assert!(!output.status.success());
    assert_contains_all(&String::from_utf8_lossy(&output.stderr), &["spec.etcd.quotaBackendBytes"]);
    put(&up, "still writable");
    assert_eq!(id(&up), before);

    fs::File::create(location.manifest()).unwrap().set_len(600 << 20).unwrap();
    let output = restore(&up, url, &["--dry-run"]);
    assert_contains_all(&String::from_utf8_lossy(&output.stderr), &["larger than the limit of 4 MiB"]);
}

#[tag(soak)]
#[test]
fn a_restore_keeps_authentication_that_the_spec_no_longer_names() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().to_str().unwrap();
    up.succeed(&["backup", "--to", url]);
    with(&up, "auth: {mode: Enabled}");
    crate::bad_input::wait_for(&up, "AuthReady", "True", &["enabled"]);
    up.wait("authentication is recorded", quorate_test::HANG_TIMEOUT, |_| {
        fs::read_to_string(up.dir().join("record.yaml"))
            .unwrap()
            .contains("isAuthEnabled: true")
    });
    up.interrupt();

    with(&up, "paused: false");
    fs::remove_dir_all(up.dir().join("login")).unwrap();
    assert_contains_all(&succeeds(&restore(&up, url, &["--yes"])), &["authentication is enabled"]);
}

#[tag(soak)]
#[test]
fn an_empty_directory_is_no_history() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().to_str().unwrap();
    up.succeed(&["backup", "--to", url]);
    succeeds(&restore(&up, url, &["--yes"]));
    up.wait_ready(3);

    for file in quorate_test::history::files_below(store.path()) {
        fs::remove_file(file).unwrap();
    }
    up.succeed(&["backup", "--to", url]);
    succeeds(&restore(&Up::prepare(&up.binary, 3), url, &["--dry-run"]));
}
