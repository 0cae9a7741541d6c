//! Backup stores: S3 (moto and versitygw), Google Cloud Storage (moto), Azure (Azurite) and directories.

use std::{
    fs,
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use jiff::Timestamp;
use quorate_backup::store::{Store, StoreError};
use quorate_plan::version::Minor;

use super::{fill, manifests, restore, restored, with_client};
use crate::{
    bad_input::{Mounted, assert_contains_all, assert_exit_code, member_processes, wait_for},
    common::{
        cloud::{Cloud, LOOPBACK, settings},
        etcd::binary,
        in_process::runtime,
        load::{Load, RATE},
        old::certificates,
        up::{Up, quorate_path},
    },
    formats::keys,
};

#[test]
fn object_stores_keep_backups() {
    let cloud = Cloud::moto(&[]);
    let azure = Cloud::azurite();
    let buckets = tempfile::tempdir().unwrap();
    let versity = Cloud::versitygw(LOOPBACK, buckets.path());
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    // Make the snapshot large enough for a multipart upload. Deleted values stay in the database file.
    let before = runtime().block_on(async {
        let mut client = keys::client(&up.dir()).await;
        fill(&mut client).await;
        for number in 0..14 {
            client.put("large", vec![number; 1 << 20], None).await.unwrap();
        }
        client.delete("large", None).await.unwrap();
        keys::all(&mut client).await
    });
    let stores = [
        (&cloud, "s3://backups/a/b", "s3://nowhere"),
        (&cloud, "gs://backups/c", "gs://nowhere"),
        (&azure, "az://backups/d", "az://nowhere"),
        (&versity, "s3://backups/e", "s3://nowhere"),
    ];
    for (cloud, url, missing) in stores {
        up.environment = cloud.settings();
        let output = up.succeed(&["backup", "--to", url]);
        assert_contains_all(&output, &[&format!("{url}/_/demo/"), "verified  yes"]);
        assert_contains_all(&up.succeed(&["backup", "list", "--from", url]), &["demo", "yes", url]);
        assert!(restored(&up, url, "latest").0 == before);
        // The snapshot can also be used by itself, like a file from `etcdctl snapshot save`.
        let file = format!("{}/snapshot.db", output.split_whitespace().nth(1).unwrap());
        assert_contains_all(
            &assert_exit_code(&restore(&up, &file, &["--at", "7"]), 1),
            &[&file, "holds a single point in time"],
        );
        assert_contains_all(
            &assert_exit_code(&up.command(&["backup", "--to", missing]), 1),
            &[missing, "does not exist", "check the URL, and that the bucket"],
        );
    }
    up.environment = cloud.settings();
    drop(cloud);
    let output = assert_exit_code(&up.command(&["backup", "--to", "s3://backups"]), 1);
    assert_contains_all(&output, &["s3://backups", "refused"]);
    assert_eq!(up.status().ready_members, 3, "the cluster was not disturbed");
}

/// Listens on a free port and serves each connection in a thread. Returns its `AWS_ENDPOINT` setting.
pub fn endpoint(serve: impl Fn(TcpStream) + Clone + Send + 'static) -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(client));
        }
    });
    ("AWS_ENDPOINT".into(), url)
}

/// Forwards data at 80 KiB per second.
fn trickle(mut from: &TcpStream, mut to: &TcpStream) {
    let mut part = [0; 8192];
    while let Ok(count @ 1..) = from.read(&mut part) {
        thread::sleep(Duration::from_millis(100));
        let _ = to.write_all(&part[..count]);
    }
    let _ = to.shutdown(Shutdown::Write);
}

#[test]
fn a_slow_store_and_an_expired_token_do_not_affect_the_cluster() {
    let buckets = tempfile::tempdir().unwrap();
    let cloud = Cloud::versitygw(LOOPBACK, buckets.path());
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    with_client(&up, fill);
    let (members, load) = (member_processes(&up), Load::start(&up.dir(), RATE));
    up.environment = cloud.settings();

    // Neither moto nor versitygw expires tokens, so this endpoint returns the response of S3.
    up.environment.push(endpoint(|mut client| {
        let _ = client.read(&mut [0; 8192]);
        let body = "<Error><Code>ExpiredToken</Code><Message>The provided token has expired.</Message>\
                    <Token-0>a-secret-token</Token-0></Error>";
        let _ = write!(client, "HTTP/1.1 400 Bad Request\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    }));
    let output = assert_exit_code(&up.command(&["backup", "--to", "s3://backups"]), 1);
    let status = wait_for(&up, "BackedUp", "False", &["s3://backups", "token has expired"]);
    assert!(!format!("{output}{status:?}").contains("a-secret-token"), "{output}");

    let address = cloud.url.replace("http://", "");
    up.environment.push(endpoint(move |client| {
        let server = TcpStream::connect(&address).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| trickle(&client, &server));
            trickle(&server, &client);
        });
    }));
    assert_contains_all(
        &assert_exit_code(&up.command(&["backup", "--to", "s3://backups"]), 0),
        &["uploading (100 %)", "verifying"],
    );
    let location = wait_for(&up, "BackedUp", "True", &[]).backup.unwrap().place;
    let outcome = load.finish();
    assert_eq!((outcome.rejected, outcome.lost, member_processes(&up)), (0, 0, members));
    up.environment = cloud.settings();
    assert!(restored(&up, &format!("{location}/snapshot.db"), "latest").0.len() >= 90);
}

/// Mimics EKS: the credentials come from an agent on the node, and the store uses TLS.
#[test]
fn a_store_under_tls_is_used_with_the_identity_of_the_platform() {
    let (buckets, keys) = (tempfile::tempdir().unwrap(), certificates("IP:127.0.0.1"));
    let cloud = Cloud::versitygw_under_tls(buckets.path(), keys.path());
    let (_, agent) = endpoint(|mut client| {
        let mut request = [0; 8192];
        let _ = client.read(&mut request);
        let status =
            if String::from_utf8_lossy(&request).contains("of-the-pod") { "200 OK" } else { "403 Forbidden" };
        let body = r#"{"AccessKeyId":"test","SecretAccessKey":"testtest","Token":"","Expiration":"2999-01-01T00:00:00Z"}"#;
        let _ = write!(client, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    });
    let file = |name: &str| keys.path().join(name).display().to_string();
    fs::write(file("token"), "of-the-pod").unwrap();
    let list = |authority: Option<String>| {
        let mut command = Command::new(quorate_path());
        command.args(["backup", "list", "--from", "s3://backups"]).env_clear();
        command.envs([
            ("AWS_ENDPOINT", &cloud.url),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &file("token")),
            // Ensure that the real metadata address is never contacted.
            ("AWS_METADATA_ENDPOINT", &agent),
        ]);
        command.envs(authority.map(|path| ("SSL_CERT_FILE", path))).output().unwrap()
    };
    let backup = buckets.path().join("backups/a/demo/cdf8/2026-12-19T10-00-00.000Z");
    fs::create_dir_all(&backup).unwrap();
    fs::write(backup.join("manifest.json"), "").unwrap();
    assert_contains_all(
        &assert_exit_code(&list(Some(file("ca.crt"))), 0),
        &["a/demo", "manifest.json is damaged"],
    );
    assert_contains_all(&assert_exit_code(&list(None), 1), &["listing s3://backups", "certificate"]);
}

/// Opens the S3 store at a loopback URL, with additional settings.
pub fn open(url: &str, more: &[(&str, &str)]) -> Result<Store, StoreError> {
    let mut settings = settings(url);
    settings.extend(more.iter().map(|&(name, value)| (name.into(), value.into())));
    Store::open("s3://backups", &settings)
}

/// Returns the number of backups in the store that [`open`] opens, or the error message.
pub fn count(url: &str, more: &[(&str, &str)]) -> Result<usize, String> {
    let listed = open(url, more).and_then(|store| runtime().block_on(store.list()));
    listed.map(|locations| locations.len()).map_err(|error| error.to_string())
}

/// Reads a request without a body.
pub fn request(mut client: &TcpStream) -> String {
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") && client.read_exact(&mut byte).is_ok() {
        head.extend(byte);
    }
    String::from_utf8(head).unwrap()
}

const EMPTY_BUCKET: &str =
    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 37\r\n\r\n<ListBucketResult></ListBucketResult>";

/// Serves an empty bucket. Returns its URL and the requests that it receives.
pub fn empty_bucket() -> (String, mpsc::Receiver<String>) {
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

#[test]
fn a_store_under_tls_is_trusted_with_its_ca_in_the_settings() {
    let (buckets, keys) = (tempfile::tempdir().unwrap(), certificates("IP:127.0.0.1"));
    let cloud = Cloud::versitygw_under_tls(buckets.path(), keys.path());
    let file = keys.path().join("ca.crt").display().to_string();
    let ca = fs::read_to_string(&file).unwrap();
    assert_contains_all(&count(&cloud.url, &[]).unwrap_err(), &["UnknownIssuer", "ca.crt"]);
    assert_eq!(count(&cloud.url, &[("ca.crt", ca.trim_end())]), Ok(0));
    assert_no_backups(&cloud.url, &[("AWS_CA_BUNDLE", &file), ("SSL_CERT_FILE", "/dev/null")]);

    for kind in ["crt", "key"] {
        fs::copy(keys.path().join(format!("ca.{kind}")), keys.path().join(format!("tls.{kind}"))).unwrap();
    }
    let cloud = Cloud::versitygw_under_tls(buckets.path(), keys.path());
    assert_contains_all(&count(&cloud.url, &[("ca.crt", &ca)]).unwrap_err(), &["CA:FALSE"]);
    assert_eq!(count(&cloud.url, &[("AWS_ALLOW_INVALID_CERTIFICATES", "true")]), Ok(0));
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
        let output = Store::open(&format!("{scheme}://backups"), &settings).expect_err(name).to_string();
        assert!(output.contains(name) && !output.contains("secret"), "{output}");
    }
    assert_contains_all(&Store::open("s3://back`ups", &settings(&url)).unwrap_err().to_string(), &["bucket"]);
    assert_contains_all(&open(&url, &[("AWS_TIMEOUT", "soon")]).unwrap_err().to_string(), &["soon"]);
    // Settings for other kinds of store are ignored.
    open(&url, &[("GOOGLE_BASE_URL", ""), ("AWS_UNKNOWN_URL", ""), ("ca.crt", "")]).unwrap();
}

#[test]
fn a_wrong_key_is_reported() {
    // After the first call, moto accepts only the keys that it has issued.
    let cloud = Cloud::moto(&[("INITIAL_NO_AUTH_ACTION_COUNT", "1")]);
    let store = Store::open("s3://backups", &cloud.settings()).unwrap();
    let error = runtime().block_on(store.list()).unwrap_err().to_string();
    assert_contains_all(&error, &["listing s3://backups", "Access Key Id you provided does not exist"]);
    assert!(!error.contains("testtest"), "{error}");
}

#[test]
fn a_full_bucket_is_listed_completely() {
    let buckets = tempfile::tempdir().unwrap();
    let cloud = Cloud::versitygw(LOOPBACK, buckets.path());
    let clusters = ["a/demo", "b/demo"];
    for (number, cluster) in (0..5_000).zip(clusters.iter().cycle()) {
        let time = Timestamp::from_second(1_766_000_000 + number).unwrap().strftime("%Y-%m-%dT%H-%M-%S.000Z");
        let dir = buckets.path().join(format!("backups/{cluster}/cdf8/{time}"));
        fs::create_dir_all(&dir).unwrap();
        for name in ["snapshot.db", "manifest.json"] {
            fs::write(dir.join(name), "").unwrap();
        }
    }
    let store = Store::open("s3://backups", &cloud.settings()).unwrap();
    let locations = runtime().block_on(store.list()).unwrap();
    assert_eq!(locations.len(), 5_000);
    let store = Store::open("s3://backups/b", &cloud.settings()).unwrap();
    assert_eq!(runtime().block_on(store.list()).unwrap().len(), 2_500);

    let mut settings = cloud.settings();
    settings.push(("AWS_SECRET_ACCESS_KEY".into(), "another".into()));
    let store = Store::open("s3://backups", &settings).unwrap();
    let error = runtime().block_on(store.list()).unwrap_err().to_string();
    assert_contains_all(&error, &["listing s3://backups", "signature"]);
}

#[test]
fn an_invalid_store_url_is_rejected() {
    for url in ["", "ftp://host/x", "http://host/x"] {
        assert!(matches!(Store::open(url, &[]), Err(StoreError::Unknown(_))), "{url}");
    }
    let output = Store::open("s3://key:a-secret@backups", &[]).unwrap_err().to_string();
    assert!(output.contains("AWS_SECRET_ACCESS_KEY") && !output.contains("a-secret"), "{output}");
}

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
