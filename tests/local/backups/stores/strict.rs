//! Stores that throttle, lack features, forbid changes, or hold foreign entries.

use std::{
    fs,
    os::unix::{fs::PermissionsExt, process::CommandExt},
    process::Command,
    sync::{Arc, Mutex},
};

use quorate_backup::store::Store;
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    bucket::{Bucket, Rejection, Request, State},
    cloud::settings,
    contents,
    etcd::binary,
    history::{History, files_below, put},
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::{Up, quorate_path},
};
use tokio::time::Instant;

use crate::backups::{restore, restored, with_client};

const URL: &str = "s3://backups/etcd";

/// Backblaze B2 responds like this.
fn reject_conditional_put(request: &Request) -> Option<Rejection> {
    let message = "A header you provided implies functionality that is not implemented";
    let is_conditional = ["if-none-match", "if-match"]
        .iter()
        .any(|name| request.headers.contains_key(*name));
    (is_conditional && request.method != "GET").then_some((501, "NotImplemented", message))
}

/// A write-once store responds like this.
fn reject_change(request: &Request, state: &State) -> Option<Rejection> {
    let overwrites = ["PUT", "POST"].contains(&&*request.method) && state.objects.contains_key(&request.key);
    let deletes = request.method == "DELETE" || request.has("delete");
    (overwrites || deletes).then_some((403, "AccessDenied", "The object is under a retention policy."))
}

/// The bucket has no conditional puts, forbids changes, and holds foreign keys. Replaces the environment of `up`.
pub fn a_restrictive_bucket_keeps_verified_backups(up: &mut Up) {
    let bucket = Bucket::start(|request, state| {
        reject_conditional_put(request).or_else(|| reject_change(request, state))
    });
    for key in ["etcd//old.db", "etcd/_//old.db", "etcd/other/a//b", "etcd/README"] {
        bucket.state().objects.insert(key.into(), "foreign".into());
    }
    up.environment = settings(&bucket.url);

    for key in ["before the first backup", "before the second backup"] {
        crate::backups::put(up, key);
        assert_contains_all(&up.succeed(&["backup", "--to", URL]), &["verified  yes"]);
    }
    assert_contains_all(&up.succeed(&["backup", "list", "--from", URL]), &["demo", "yes"]);

    let (found, output) = restored(up, URL, "latest");
    assert!(found == with_client(up, contents::all));
    assert!(!output.contains("NOT VERIFIED"), "{output}");
}

#[tag(soak)]
#[test]
fn an_unreadable_directory_is_ignored_only_if_the_file_system_reserves_it() {
    const NOBODY: u32 = 65534;
    let history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    let (dir, new) = (history.dir.path(), Up::prepare(&binary(Minor::V3_6), 3));
    // root can read any directory, so it runs the commands as another user, who needs copies of the files.
    let etcdutl = new.binary.path.with_file_name("etcdutl");
    let files = [&quorate_path(), &new.binary.path, &etcdutl, &new.dir().join("cluster.yaml")];
    succeeds(&Command::new("cp").args(files).arg(dir).output().unwrap());
    let is_root = rustix::process::geteuid().is_root();
    if is_root {
        succeeds(
            &Command::new("chown")
                .args(["-R", &NOBODY.to_string()])
                .arg(dir)
                .output()
                .unwrap(),
        );
    }
    let unreadable = history.store().join("lost+found");
    fs::create_dir(&unreadable).unwrap();
    fs::set_permissions(&unreadable, fs::Permissions::from_mode(0o000)).unwrap();
    let run = |arguments: &[&str]| {
        let mut command = Command::new(dir.join("quorate"));
        command
            .args(arguments)
            .args(["--from", "store"])
            .current_dir(dir)
            .env_clear()
            .env("HOME", dir);
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.output().unwrap()
    };
    assert_contains_all(&succeeds(&run(&["backup", "list"])), &["demo", "yes"]);
    succeeds(&run(&[
        "restore",
        "--dir",
        "new",
        "-f",
        "cluster.yaml",
        "--etcd",
        "./etcd",
        "--port",
        &new.port.to_string(),
    ]));

    let other_namespace = history.store().join("prod");
    fs::rename(unreadable, &other_namespace).unwrap();
    for verb in ["list", "verify"] {
        assert_contains_all(
            &assert_exit_code(&run(&["backup", verb]), 1),
            &["store/prod", "Permission denied"],
        );
    }
    succeeds(&run(&["backup", "list", "--of", "demo"]));
    fs::remove_dir(other_namespace).unwrap();
}

#[tag(soak)]
#[test]
fn the_cost_of_finding_an_early_revision_does_not_grow_with_the_log() {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    let listings = [30, 3_000].map(|segments| {
        while history.revision < 2 + segments {
            history.record(&[], [vec![put("key", 0)]]);
        }
        let bucket = Bucket::start(|_, _| None);
        for file in files_below(&history.store()) {
            let key = format!("etcd/{}", file.strip_prefix(history.store()).unwrap().display());
            bucket.state().objects.insert(key, fs::read(file).unwrap());
        }
        let mut new = Up::prepare(&binary(Minor::V3_6), 3);
        new.environment = settings(&bucket.url);
        assert_contains_all(&succeeds(&restore(&new, URL, &["--at", "10"])), &["revision 10"]);
        bucket.state().listings
    });
    assert_eq!(listings[0], listings[1]);
}

/// Replaces the environment of `up`.
pub fn a_bucket_with_object_lock_names_the_setting_that_it_needs(up: &mut Up) {
    let bucket = Bucket::start(|request, _| {
        let message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with \
                       Object Lock parameters";
        let lacks_checksum =
            request.method == "PUT" && !request.headers.contains_key("x-amz-checksum-sha256");
        lacks_checksum.then_some((400, "InvalidRequest", message))
    });
    up.environment = settings(&bucket.url);

    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "--to", URL]), 1),
        &["AWS_CHECKSUM_ALGORITHM=sha256"],
    );
    up.environment.push(("AWS_CHECKSUM_ALGORITHM".into(), "sha256".into()));
    assert_contains_all(&up.succeed(&["backup", "--to", URL]), &["verified  yes"]);
}

#[test]
fn a_throttled_request_is_retried_for_a_minute() {
    for (status, code) in [(503, "SlowDown"), (429, "TooManyRequests"), (500, "InternalError")] {
        let throttling = Arc::new(Mutex::new(true));
        let shared = throttling.clone();
        let bucket =
            Bucket::start(move |_, _| shared.lock().unwrap().then_some((status, code, "Slow down.")));
        let store = Store::open(URL, &settings(&bucket.url)).unwrap();
        let a_minute = async {
            let start = Instant::now();
            while start.elapsed() < SECONDS(59) {
                tokio::time::sleep(SECONDS(1) / 50).await;
                tokio::time::pause();
                tokio::time::advance(SECONDS(1)).await;
                tokio::time::resume();
            }
            *throttling.lock().unwrap() = false;
        };
        let (listed, ()) = runtime().block_on(async { tokio::join!(store.list(), a_minute) });
        assert!(listed.unwrap().is_empty(), "{code}");
    }
}

#[test]
fn a_request_that_the_store_does_not_implement_is_not_retried() {
    let bucket = Bucket::start({
        let first = Mutex::new(Some((501, "NotImplemented", "Not implemented.")));
        move |_, _| first.lock().unwrap().take()
    });
    let store = Store::open(URL, &settings(&bucket.url)).unwrap();
    assert_contains_all(&runtime().block_on(store.list()).unwrap_err().to_string(), &["NotImplemented"]);
}
