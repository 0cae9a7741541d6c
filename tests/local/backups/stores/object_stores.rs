//! Access to object stores: credentials, TLS, slow links and large listings, against moto, versitygw and Azurite.

use std::{
    fs,
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    process::Command,
    thread,
    time::Duration,
};

use jiff::Timestamp;
use quorate_backup::{format::layout::Owner, store::Store};
use quorate_plan::version::Minor;
use quorate_test::{
    cloud::{Cloud, LOOPBACK},
    contents,
    etcd::binary,
    in_process::runtime,
    load::{Load, RATE},
    old::certificates,
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::{Up, quorate_path},
};

use super::{assert_no_backups, count, endpoint};
use crate::{
    backups::{fill, restore, restored, with_client},
    bad_input::{member_processes, wait_for},
};

#[tag(soak, object_store)]
#[test]
fn a_trial_needs_the_bucket_and_leaves_no_object() {
    let buckets = tempfile::tempdir().unwrap();
    let cloud = Cloud::versitygw(LOOPBACK, buckets.path());
    let try_store = |url| {
        runtime().block_on(Store::open(url, &cloud.settings()).unwrap().try_access(&Owner::named("demo")))
    };

    try_store("s3://backups/etcd").unwrap();
    assert_eq!(
        fs::read_dir(buckets.path().join("backups/etcd/_/demo"))
            .into_iter()
            .flatten()
            .count(),
        0
    );

    assert_contains_all(&try_store("s3://nowhere/etcd").unwrap_err().to_string(), &["does not exist"]);
}

#[tag(soak, object_store)]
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
        let mut client = contents::client(&up.dir()).await;
        fill(&mut client).await;
        for number in 0..14 {
            client.put("large", vec![number; 1 << 20], None).await.unwrap();
        }
        client.delete("large", None).await.unwrap();
        contents::all(&mut client).await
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

/// Forwards data at 80 KiB per second.
fn trickle(mut from: &TcpStream, mut to: &TcpStream) {
    let mut part = [0; 8192];
    while let Ok(count @ 1..) = from.read(&mut part) {
        thread::sleep(Duration::from_millis(100));
        let _ = to.write_all(&part[..count]);
    }
    let _ = to.shutdown(Shutdown::Write);
}

#[tag(soak, object_store)]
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
    assert_contains_all(&output, &["s3://backups", "token has expired"]);
    assert!(!output.contains("a-secret-token"), "{output}");
    assert!(!up.dir().join("backups.yaml").exists(), "the caller's expired token is no fault of the cluster");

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
#[tag(soak, object_store)]
#[test]
fn a_store_under_tls_is_used_with_the_identity_of_the_platform() {
    let (buckets, keys) = (tempfile::tempdir().unwrap(), certificates("IP:127.0.0.1"));
    let cloud = Cloud::versitygw_under_tls(buckets.path(), keys.path());
    let (_, agent) = endpoint(|mut client| {
        let mut request = [0; 8192];
        let _ = client.read(&mut request);
        let status = if String::from_utf8_lossy(&request).contains("of-the-pod") {
            "200 OK"
        } else {
            "403 Forbidden"
        };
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

#[tag(soak, object_store)]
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

#[tag(soak)]
#[test]
fn a_wrong_key_is_reported() {
    // After the first call, moto accepts only the keys that it has issued.
    let cloud = Cloud::moto(&[("INITIAL_NO_AUTH_ACTION_COUNT", "1")]);
    let store = Store::open("s3://backups", &cloud.settings()).unwrap();
    let error = runtime().block_on(store.list()).unwrap_err().to_string();
    assert_contains_all(&error, &["listing s3://backups", "Access Key Id you provided does not exist"]);
    assert!(!error.contains("testtest"), "{error}");
}

#[tag(soak, object_store)]
#[test]
fn a_full_bucket_is_listed_completely() {
    let buckets = tempfile::tempdir().unwrap();
    let cloud = Cloud::versitygw(LOOPBACK, buckets.path());
    let clusters = ["a/demo", "b/demo"];
    for (number, cluster) in (0..5_000).zip(clusters.iter().cycle()) {
        let time = Timestamp::from_second(1_766_000_000 + number)
            .unwrap()
            .strftime("%Y-%m-%dT%H-%M-%S.000Z");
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
