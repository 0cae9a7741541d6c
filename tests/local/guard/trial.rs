//! Trials of options with real etcd.

use std::{fs, path::Path, process::Command};

use quorate_member::{
    guard::protocol::{Phase, TryOptions},
    trial::TrialRunner,
};
use quorate_plan::{EtcdOptions, TrialError, version::Minor};
use quorate_test::{
    etcd::{binary, wait_until},
    guard::Guard,
    hosts::succeeded,
    in_process::runtime,
    tag, test_versions,
    up::processes_below,
};
use quorate_util::subprocess;

use super::temp_dir;

const CLIENT_TLS: &str = "--cert-file=DIR/tls.crt --key-file=DIR/tls.key";
const PEER_TLS: &str = "--peer-cert-file=DIR/tls.crt --peer-key-file=DIR/tls.key";
const ECDSA: &str = "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const RSA: &str = "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
const AES_256: &str = "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
const ONLY_1_2: &str = "--tls-max-version=TLS1.2";

/// Expects a rejection that contains `error`, or a pass if that is `None`.
fn assert_trial(minor: Minor, dir: &Path, flags: &[&str], error: Option<&str>) {
    let words = flags.iter().flat_map(|flags| flags.split(' '));
    let flags: Vec<_> = words.map(|flag| flag.replace("DIR", dir.to_str().unwrap())).collect();
    let start = subprocess::command(&binary(minor).path, &flags);

    let result = runtime().block_on(TrialRunner::default().run_to_end(&start, Some(dir)));

    match (&result, error) {
        (Ok(()), None) => {}
        (Err(TrialError::Rejected(cause)), Some(error)) if cause.contains(error) => {}
        _ => panic!("{flags:?}: expected {error:?}, got {result:?}"),
    }
    assert!(processes_below(dir).is_empty() && !dir.join("trial").exists());
}

test_versions!(
    tls_options_must_serve_clients_and_peers:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);
fn tls_options_must_serve_clients_and_peers(minor: Minor) {
    let dir = temp_dir();
    for (flags, error) in [
        (&[CLIENT_TLS, PEER_TLS, ECDSA][..], None),
        (&[CLIENT_TLS, PEER_TLS, ONLY_1_2], None),
        (&[CLIENT_TLS, PEER_TLS, "--tls-min-version=TLS1.3"], None),
        (&[CLIENT_TLS, "--client-cert-allowed-hostname=app --client-crl-file=DIR/crl"], None),
        (&[PEER_TLS, RSA, "--enable-grpc-gateway=false --host-whitelist=app"], None),
        (&[CLIENT_TLS, RSA], Some("refuses TLS 1.2 clients")),
        (&[CLIENT_TLS, RSA, ONLY_1_2], Some("refuses TLS 1.2 clients")),
        (&[PEER_TLS, RSA, ONLY_1_2], Some("refuses TLS 1.2 peers")),
        (&[CLIENT_TLS, AES_256], Some("AES_128_GCM_SHA256")),
    ] {
        assert_trial(minor, dir.path(), flags, error);
    }
}

#[tag(soak)]
#[test]
fn a_member_with_an_rsa_key_needs_an_rsa_suite() {
    let dir = temp_dir();
    let request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=member -keyout tls.key -out tls.crt";
    succeeded(
        Command::new("openssl")
            .args(request.split(' '))
            .current_dir(&dir)
            .output()
            .unwrap(),
    );

    assert_trial(Minor::V3_6, dir.path(), &[CLIENT_TLS, PEER_TLS, RSA], None);
    assert_trial(Minor::V3_6, dir.path(), &[CLIENT_TLS, PEER_TLS, ECDSA], Some("refuses TLS 1.2 clients"));
}

#[test]
fn a_guard_tries_options_while_its_etcd_is_down() {
    let dir = temp_dir();
    let mut guard = Guard::prepare(&binary(Minor::V3_6), "a", dir.path());
    let leftover = guard.volume.join("trial");
    fs::create_dir(&leftover).unwrap();
    guard.start();
    guard.wait_phase(Phase::Waiting);
    assert!(!leftover.exists());

    for (flag, expected) in [("no-such-flag", 422), ("max-txn-ops", 200)] {
        let mut options = EtcdOptions::default();
        options.extra_args.insert(flag.into(), "256".into());
        let request = serde_json::to_string(&TryOptions { options, may_write: true }).unwrap();

        wait_until("the trial has finished", || {
            let (status, body) = guard.request("POST /trial", &[&guard.bearer()], &request).unwrap();
            assert!([expected, 503].contains(&status), "{flag}: {status} {body}");
            status == expected
        });
    }
    assert!(guard.etcd().is_none() && !guard.data().exists());
}
