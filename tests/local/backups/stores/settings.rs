//! The URL and the settings of a backup store, as people type them.

use std::fs;

use quorate_backup::store::Store;
use quorate_test::{cloud::settings, in_process::runtime, output::assert_contains_all, ports::free_port};

use super::{count, empty_bucket, open};

#[test]
fn a_mistyped_url_does_not_become_a_directory() {
    let cases = [
        ("s3:/bucket/etcd", "s3://"),
        ("S3:bucket", "s3://"),
        ("s3//bucket/etcd", "s3://"),
        ("gs:", "gs://"),
        ("file:/mnt/backups", "file://"),
        ("file://localhost/mnt/backups", "no host"),
        ("file://backups", "absolute path"),
        ("file://", "absolute path"),
        ("~/backups", "did not expand ~"),
        ("s3:///etcd", "is missing"),
    ];
    let settings = settings(&empty_bucket().0);
    for (url, cause) in cases {
        assert_contains_all(&Store::open(url, &settings).expect_err(url).to_string(), &[url, cause]);
    }
    for url in ["s3", "s3/etcd", "./s3:/etcd", "./~", "backups-10:00", "a//b", "FILE:///mnt/some where"] {
        Store::open(url, &settings).expect(url);
    }
}

#[test]
fn the_scheme_may_be_in_capitals() {
    let (url, requests) = empty_bucket();
    let store = Store::open("S3://backups/Etcd", &settings(&url)).unwrap();
    assert!(runtime().block_on(store.list()).unwrap().is_empty());
    assert_contains_all(&requests.try_recv().unwrap(), &["GET /backups?", "prefix=Etcd"]);
}

#[test]
fn an_unreachable_endpoint_is_named() {
    let url = format!("http://127.0.0.1:{}", free_port());
    assert_contains_all(
        &count(&url, &[]).unwrap_err(),
        &["s3://backups", &format!("no response from {url}"), "refused"],
    );
}

#[test]
fn virtual_hosted_requests_name_the_bucket_once() {
    // The proxy receives the requests, so no host name is resolved.
    let (proxy, requests) = empty_bucket();
    let style = ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true");
    for host in ["localhost", "backups.localhost"] {
        let endpoint = proxy.replace("127.0.0.1", host);
        assert_eq!(count(&proxy, &[style, ("AWS_ENDPOINT", &endpoint)]), Ok(0));
        assert_contains_all(&requests.try_recv().unwrap(), &["GET http://backups.localhost:"]);
    }
    assert_contains_all(&open(&proxy, &[style]).unwrap_err().to_string(), &[style.0, "host name"]);
}

/// Only opens the store, which sends no request.
#[test]
fn unsupported_google_credentials_are_explained() {
    let (file, json) = (tempfile::NamedTempFile::new().unwrap(), r#"{"type": "external_account"}"#);
    fs::write(&file, json).unwrap();
    let path = file.path().to_str().unwrap();
    for (name, value) in [("GOOGLE_APPLICATION_CREDENTIALS", path), ("GOOGLE_SERVICE_ACCOUNT_KEY", json)] {
        let mut settings = settings(&empty_bucket().0);
        // These credentials replace the token, which would take precedence.
        settings.retain(|(name, _)| name != "GOOGLE_BEARER_TOKEN");
        settings.push((name.into(), value.into()));
        let output = Store::open("gs://backups", &settings).expect_err(name).to_string();
        assert_contains_all(&output, &["Workload Identity Federation", "service account"]);
    }
}

/// The keys stay set and the endpoint stays on loopback, whatever the values are.
#[test]
fn no_value_of_a_setting_causes_a_panic() {
    let (url, _requests) = empty_bucket();
    let names = "ACCESS_KEY_ID SECRET_ACCESS_KEY SESSION_TOKEN REGION DEFAULT_REGION CHECKSUM_ALGORITHM \
                 CONDITIONAL_PUT REQUEST_PAYER SERVER_SIDE_ENCRYPTION USER_AGENT DEFAULT_CONTENT_TYPE TIMEOUT \
                 CONNECT_TIMEOUT READ_TIMEOUT POOL_IDLE_TIMEOUT POOL_MAX_IDLE_PER_HOST PROXY_CA_CERTIFICATE";
    for name in names.split(' ') {
        for value in
            ["", " ", "\u{e9}\u{2028}", "a\r\n", "\"%/:", "18446744073709551615", "500000000000years"]
        {
            let _ = count(&url, &[(&format!("AWS_{name}"), value)]);
        }
    }
}
