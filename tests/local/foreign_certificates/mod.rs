//! Certificates that OpenSSL made and etcd accepts: a CA whose name repeats attribute types, and version 1
//! certificates. The script `write` creates them.

use std::{fs, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Credentials, Endpoint, MemberClient, http::Http, tls_config};
use quorate_pki::{Ca, Certificate, Request, SecretKey};
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Etcd, binary},
    in_process::runtime,
    tag, tree,
};

fn read(name: &str) -> String {
    fs::read_to_string(tree::path(&format!("tests/local/foreign_certificates/{name}"))).unwrap()
}

#[tag(soak)]
#[test]
fn etcd_accepts_what_a_foreign_ca_issues_and_version_1_clients() {
    for name in ["repeating-ca", "v1-ca"] {
        let ca = Ca::load(&read(&format!("{name}.crt")), SecretKey::new(read("ca.key"))).unwrap();
        let request = Request { common_name: "member".into(), names: vec!["127.0.0.1".into()] };
        let issued = ca.issue(&request, Timestamp::now(), Duration::from_secs(3600)).unwrap();
        assert!(Certificate::read(&issued.certificate).unwrap().is_signed_by(ca.facts()), "{name}");

        let dir = tempfile::tempdir().unwrap();
        let files = [
            ("trusted-ca-file", ca.certificate()),
            ("cert-file", &issued.certificate),
            ("key-file", issued.key.reveal()),
        ];
        let [trusted, certificate, key] = files.map(|(flag, pem)| {
            fs::write(dir.path().join(flag), pem).unwrap();
            format!("--{flag}={}", dir.path().join(flag).display())
        });
        let mut etcd = Etcd::prepare(&binary(Minor::V3_6), "a", dir.path());
        etcd.client_url = etcd.client_url.replace("http:", "https:");
        etcd.start("new", &[etcd.peer()], &[&trusted, &certificate, &key, "--client-cert-auth"]);
        etcd.wait_ready();

        let old = (read(&format!("v1-client-of-{name}.crt")), SecretKey::new(read("client.key")));
        assert!(!Certificate::read(&old.0).unwrap().is_authority);
        assert!(
            tls_config(ca.certificate(), Some((&old.0, &issued.key))).is_err(),
            "the key is still checked"
        );
        for (certificate, key) in [old, (issued.certificate, issued.key)] {
            let config = tls_config(ca.certificate(), Some((&certificate, &key))).unwrap();
            let http = Http::with(Credentials { client: Some(Arc::new(config)), ..Credentials::default() });
            let endpoint = Endpoint {
                client_url: etcd.client_url.clone(),
                peer_url: etcd.peer_url.clone(),
                metrics_url: None,
            };
            runtime()
                .block_on(async { MemberClient::new(endpoint, http, None).members().await })
                .unwrap();
        }
    }
}
