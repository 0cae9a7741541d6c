//! Backup stores: S3 (moto and versitygw), Google Cloud Storage (moto), Azure (Azurite) and directories.

mod archives;
mod copies;
mod damage;
mod delays;
mod deletions;
mod emergency;
mod growth;
mod object_stores;
mod real_stores;
mod recorder_check;
mod replica;
mod settings;
pub mod strict;
mod verify;

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use quorate_backup::store::{Store, StoreError};
use quorate_plan::version::Minor;
use quorate_test::{
    bucket::{listen, request},
    cloud::{LOOPBACK, settings},
    etcd::binary,
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::{Up, quorate_path},
};

use super::{fill, manifests, restore, with_client};
use crate::bad_input::Mounted;

/// Listens on a free port and serves each connection in a thread. Returns its `AWS_ENDPOINT` setting.
fn endpoint(serve: impl Fn(TcpStream) + Clone + Send + 'static) -> (String, String) {
    ("AWS_ENDPOINT".into(), listen(LOOPBACK.parse().unwrap(), serve))
}

/// Opens the S3 store at a loopback URL, with additional settings.
fn open(url: &str, more: &[(&str, &str)]) -> Result<Store, StoreError> {
    let mut settings = settings(url);
    settings.extend(more.iter().map(|&(name, value)| (name.into(), value.into())));
    Store::open("s3://backups", &settings)
}

/// Returns the number of backups in the store that [`open`] opens, or the error message.
fn count(url: &str, more: &[(&str, &str)]) -> Result<usize, String> {
    let listed = open(url, more).and_then(|store| runtime().block_on(store.list()));
    listed.map(|locations| locations.len()).map_err(|error| error.to_string())
}

const EMPTY_BUCKET: &str =
    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 37\r\n\r\n<ListBucketResult></ListBucketResult>";

/// Serves an empty bucket. Returns its URL and the requests that it receives.
fn empty_bucket() -> (String, mpsc::Receiver<String>) {
    let (sender, requests) = mpsc::channel();
    let (_, url) = endpoint(move |mut client| {
        let _ = sender.send(request(&client));
        let _ = client.write_all(EMPTY_BUCKET.as_bytes());
    });
    (url, requests)
}

/// Runs `quorate backup list` with explicit keys, and only these other variables.
/// The command must reach the store and find it empty.
#[track_caller]
fn assert_no_backups(url: &str, variables: &[(&str, &str)]) {
    let mut command = Command::new(quorate_path());
    command.args(["backup", "list", "--from", "s3://backups"]).env_clear();
    command.envs(settings(url).into_iter().filter(|(name, _)| !name.contains("PROXY")));
    assert_contains_all(
        &assert_exit_code(&command.envs(variables.iter().copied()).output().unwrap(), 4),
        &["no backups found"],
    );
}

#[test]
fn requests_go_through_the_configured_proxy() {
    let ((store, direct), (proxy, proxied)) = (empty_bucket(), empty_bucket());
    let expected = [&format!("GET {store}/backups?"), "user-agent: quorate/"];
    assert_eq!(count(&store, &[("AWS_PROXY_URL", &proxy), ("AWS_PROXY_EXCLUDES", "")]), Ok(0));
    assert_contains_all(&proxied.try_recv().unwrap(), &expected);
    assert_no_backups(&store, &[("HTTP_PROXY", &proxy)]);
    assert_contains_all(&proxied.try_recv().unwrap(), &expected);
    assert!(direct.try_recv().is_err());

    assert_no_backups(&store, &[("HTTP_PROXY", &proxy), ("NO_PROXY", LOOPBACK)]);
    assert!(direct.try_recv().is_ok() && proxied.try_recv().is_err());
}

#[test]
fn plain_http_needs_permission_but_no_system_cas() {
    let (store, requests) = empty_bucket();
    assert_contains_all(
        &count(&store, &[("AWS_ALLOW_HTTP", "false")]).unwrap_err(),
        &["plain HTTP", "AWS_ALLOW_HTTP"],
    );
    assert!(requests.try_recv().is_err());
    assert_no_backups(&store, &[("AWS_ALLOW_HTTP", "1"), ("SSL_CERT_FILE", "/dev/null")]);
}

#[test]
fn a_stalled_request_times_out_and_is_retried() {
    // Sends part of the first response, and then nothing until the client disconnects.
    let stalling_after = |length: usize| {
        let requests = Arc::new(AtomicUsize::new(0));
        let serve = move |mut client: TcpStream| {
            request(&client);
            let first = requests.fetch_add(1, Ordering::SeqCst) == 0;
            let _ =
                client.write_all(&EMPTY_BUCKET.as_bytes()[..if first { length } else { EMPTY_BUCKET.len() }]);
            let _ = client.read(&mut [0]);
        };
        endpoint(serve).1
    };
    for name in ["AWS_READ_TIMEOUT", "AWS_TIMEOUT"] {
        assert_eq!(count(&stalling_after(0), &[(name, "1s")]), Ok(0));
        assert_eq!(count(&stalling_after(EMPTY_BUCKET.len() - 1), &[(name, "1s")]), Ok(0));
    }
}

#[test]
fn a_slow_response_is_not_cut_off() {
    let (sender, clients) = mpsc::channel();
    let (_, url) = endpoint(move |client| {
        request(&client);
        let _ = sender.send(client);
    });
    let store = open(&url, &[]).unwrap();
    let slowly = async {
        let mut client = tokio::task::spawn_blocking(move || clients.recv().unwrap()).await.unwrap();
        let (head, body) = EMPTY_BUCKET.split_at(EMPTY_BUCKET.find('<').unwrap());
        client.write_all(head.as_bytes()).unwrap();
        // The body takes six minutes on the client's clock.
        for byte in body.bytes() {
            client.write_all(&[byte]).unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(10)).await;
            tokio::time::resume();
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (listed, ()) = runtime.block_on(async { tokio::join!(store.list(), slowly) });
    assert!(listed.unwrap().is_empty());
}

/// Only opens the stores, which sends no request.
#[test]
fn an_invalid_setting_is_rejected_by_name() {
    let (url, _) = empty_bucket();
    let cases = [
        ("s3", "AWS_ENDPOINT", "127.0.0.1:9000"),
        ("s3", "AWS_ENDPOINT", ""),
        ("s3", "AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("s3", "AWS_ENDPOINT_URL_S3", "http://127.0.0.1/a secret"),
        ("s3", "AWS_ACCESS_KEY_ID", "secret\r"),
        ("s3", "AWS_SESSION_TOKEN", "a\nsecret"),
        ("s3", "AWS_REGION", "us east"),
        ("s3", "AWS_PROXY_URL", "socks5://user:secret@127.0.0.1"),
        ("s3", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", ":99999"),
        ("s3", "AWS_HTTP2_MAX_FRAME_SIZE", "1"),
        ("s3", "AWS_CA_BUNDLE", "/dev/null/ca.crt"),
        ("gs", "ca.crt", "secret"),
        ("gs", "GOOGLE_BASE_URL", "127.0.0.1"),
        ("az", "AZURE_STORAGE_ENDPOINT", "localhost:9000"),
        ("az", "AZURITE_BLOB_STORAGE_URL", "localhost:9000"),
        ("az", "AZURE_STORAGE_ACCOUNT_NAME", "a{b"),
        ("az", "AZURE_STORAGE_TOKEN", "secret\r"),
    ];
    for (scheme, name, value) in cases {
        let settings = [settings(&url), vec![(name.into(), value.into())]].concat();
        let output = Store::open(&format!("{scheme}://backups"), &settings)
            .expect_err(name)
            .to_string();
        assert!(output.contains(name) && !output.contains("secret"), "{output}");
    }
    assert_contains_all(&Store::open("s3://back`ups", &settings(&url)).unwrap_err().to_string(), &["bucket"]);
    assert_contains_all(&open(&url, &[("AWS_TIMEOUT", "soon")]).unwrap_err().to_string(), &["soon"]);
    // Settings for other kinds of store are ignored.
    open(&url, &[("GOOGLE_BASE_URL", ""), ("AWS_UNKNOWN_URL", ""), ("ca.crt", "")]).unwrap();
}

#[test]
fn an_invalid_store_url_is_rejected() {
    for url in ["", "ftp://host/x", "http://host/x"] {
        assert!(matches!(Store::open(url, &[]), Err(StoreError::Unknown(_))), "{url}");
    }
    let output = Store::open("s3://key:a-secret@backups", &[]).unwrap_err().to_string();
    assert!(output.contains("AWS_SECRET_ACCESS_KEY") && !output.contains("a-secret"), "{output}");
}

#[tag(soak, root)]
#[test]
fn a_directory_that_is_full_read_only_or_damaged_is_reported() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    with_client(&up, fill);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().display().to_string();
    let mounted = Mounted::new(store.path(), "size=16k");
    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "--to", &url]), 1),
        &[&url, "No space left on device"],
    );
    assert!(manifests(store.path()).is_empty(), "no backup was stored");
    drop(mounted);
    let mounted = Mounted::new(store.path(), "ro");
    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "--to", &url]), 1),
        &[&url, "Read-only file system"],
    );
    drop(mounted);
    up.succeed(&["backup", "--to", &url, "--skip-verification"]);
    let (location, manifest) = manifests(store.path()).remove(0);
    assert_eq!(manifest.verified, None);
    assert_contains_all(&up.succeed(&["backup", "list", "--from", &url]), &["NO"]);
    let file = format!("/{}", location.snapshot());
    let data = fs::read(&file).unwrap();
    for (damaged, expected) in [(flipped(&data), "SHA-256"), (data[..data.len() / 2].to_vec(), "bytes")] {
        fs::write(&file, damaged).unwrap();
        let new = Up::prepare(&up.binary, 3);
        assert_contains_all(
            &assert_exit_code(&restore(&new, &url, &[]), 1),
            &["snapshot.db", expected, "no usable backup"],
        );
        assert!(!Path::new(&new.dir()).join(".restore").exists(), "the staging directory is removed");
    }
    assert_eq!(up.status().ready_members, 3, "the cluster was not disturbed");
}

fn flipped(data: &[u8]) -> Vec<u8> {
    let mut data = data.to_vec();
    let middle = data.len() / 2;
    data[middle] ^= 1;
    data
}
