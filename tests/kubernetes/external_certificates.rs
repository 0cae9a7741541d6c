//! Certificates in Secrets that the user provides.

use std::time::Duration;

use jiff::Timestamp;
use quorate_pki::{Ca, Certificate, Issued, Request, SecretKey};
use quorate_test::{
    keys::assert_no_key_is_exposed,
    kubernetes::namespace::{TestNamespace, secret},
};
use serde_json::json;

use crate::{
    load_report::planned,
    tls::{eventually, restarts},
};

pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
/// Allows for two rolling restarts.
pub const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(900);

const SECRETS: &str = "size: 3\ntls:\n  rotationWindow: 5s\n  peer: {mode: Secret, secretName: my-peer}\n  \
     client: {mode: Secret, secretName: my-server, clientSecretName: my-client, plaintext: true}";

pub fn authority(name: &str) -> Ca {
    Ca::generate(name, Timestamp::now(), YEAR).unwrap()
}

/// Issues a peer or client TLS certificate that is valid for all members of the cluster `demo`.
pub fn leaf(namespace: &TestNamespace, authority: &Ca, side: &str) -> Issued {
    leaf_since(namespace, authority, side, Timestamp::now())
}

/// Like `leaf`, but the certificate expired a year ago.
fn expired(namespace: &TestNamespace, authority: &Ca, side: &str) -> Issued {
    leaf_since(namespace, authority, side, Timestamp::now() - 2 * YEAR)
}

fn leaf_since(namespace: &TestNamespace, authority: &Ca, side: &str, since: Timestamp) -> Issued {
    let namespace = namespace.kubectl.name();
    let shared = if side == "peer" { "demo-peers" } else { "demo" };
    let names = vec![
        format!("*.demo-peers.{namespace}.svc.cluster.local"),
        format!("{shared}.{namespace}.svc.cluster.local"),
        "127.0.0.1".to_owned(),
    ];
    authority
        .issue(&Request { common_name: side.to_owned(), names }, since, YEAR)
        .unwrap()
}

/// Issues a server certificate that lacks the clientAuth extended key usage.
fn server_only(namespace: &TestNamespace, authority: &Ca) -> Issued {
    let names = Certificate::read(&leaf(namespace, authority, "client").certificate)
        .unwrap()
        .names;
    let key = rcgen::KeyPair::from_pem(authority.key().reveal()).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(authority.certificate(), key).unwrap();
    let mut params = rcgen::CertificateParams::new(names).unwrap();
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    Issued { certificate, key: SecretKey::new(key.serialize_pem()) }
}

/// Creates or updates a TLS Secret.
pub fn apply_secret(namespace: &TestNamespace, name: &str, authorities: &str, issued: &Issued) {
    let manifest = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": { "name": name },
        "stringData": { "ca.crt": authorities, "tls.crt": issued.certificate, "tls.key": issued.key.reveal() },
    });
    namespace
        .kubectl
        .must(&["apply", "--server-side", "--force-conflicts", "--filename=-"], &manifest.to_string());
}

pub fn reported(namespace: &TestNamespace, expected: &str) -> bool {
    namespace
        .status("demo")
        .conditions
        .iter()
        .any(|condition| condition.message.contains(expected))
}

pub fn usable(namespace: &TestNamespace) -> bool {
    namespace.status("demo").is("CertificatesReady")
}

/// Returns the content of `file` in each member's TLS Secret.
pub fn member_files(namespace: &TestNamespace, file: &str) -> Vec<String> {
    let names = namespace.names();
    names
        .iter()
        .map(|name| secret(namespace, &format!("{name}-tls")).unwrap()[file].clone())
        .collect()
}

#[test]
fn certificates_in_secrets_are_validated_used_and_rotated() {
    let namespace = TestNamespace::new("quorate-tls-given");
    namespace.apply_spec("demo", SECRETS);
    eventually("the missing Secret is reported", || reported(&namespace, "Secret my-peer is missing"));
    assert!(namespace.names().is_empty(), "no member may be created");
    let old = authority("old");
    let client = Request { common_name: "operator".into(), names: Vec::new() };
    let mine = |authority: &Ca| authority.issue(&client, Timestamp::now(), YEAR).unwrap();
    let peer = leaf(&namespace, &old, "peer");
    apply_secret(&namespace, "my-peer", old.certificate(), &mine(&old));
    apply_secret(&namespace, "my-server", old.certificate(), &leaf(&namespace, &old, "client"));
    apply_secret(&namespace, "my-client", old.certificate(), &mine(&old));
    eventually("the missing DNS names are reported", || {
        reported(&namespace, "Secret my-peer: tls.crt is not valid for *.demo-peers.")
    });
    apply_secret(&namespace, "my-peer", old.certificate(), &peer);
    namespace.wait_ready("demo", 3);
    let short = server_only(&namespace, &old);
    apply_secret(&namespace, "my-server", old.certificate(), &short);
    eventually("the missing clientAuth usage is reported", || {
        !usable(&namespace)
            && reported(&namespace, "Secret my-server: tls.crt lacks the extended key usage clientAuth")
    });
    eventually("the certificate is still used", || {
        member_files(&namespace, "server.crt")
            .iter()
            .all(|file| *file == short.certificate)
    });
    namespace.wait_ready("demo", 3);
    let status = namespace.status("demo");
    assert!(status.members.iter().all(|member| member.peer_url.starts_with("https://")), "{status:?}");

    let before = restarts(&namespace);
    let garbage = Issued { certificate: "garbage".into(), key: peer.key.clone() };
    apply_secret(&namespace, "my-peer", old.certificate(), &garbage);
    apply_secret(&namespace, "my-server", old.certificate(), &expired(&namespace, &old, "client"));
    eventually("the corrupt certificate is reported", || {
        !usable(&namespace) && reported(&namespace, "Secret my-peer")
    });
    eventually("the expired certificate is reported", || {
        reported(&namespace, "Secret my-server: tls.crt expired at")
    });
    namespace.kubectl.must(&["delete", "secret", "my-server"], "");
    eventually("the deleted Secret is reported", || reported(&namespace, "Secret my-server is missing"));
    assert!(namespace.status("demo").is("Available"));
    let member = namespace.follower();
    namespace.delete_pod(&member);
    eventually("a deleted Pod is still recreated", || {
        !restarts(&namespace).contains(&None)
            && restarts(&namespace) != before
            && namespace.pod_ready(&member)
    });
    namespace
        .wait_up_to("demo", "the member is ready again", ROLLOUT_TIMEOUT, |status| status.ready_members == 3);
    let before = restarts(&namespace);
    apply_secret(&namespace, "my-server", old.certificate(), &leaf(&namespace, &old, "client"));
    let renewed = leaf(&namespace, &old, "peer");
    apply_secret(&namespace, "my-peer", old.certificate(), &renewed);
    eventually("the condition clears after the Secrets are fixed", || usable(&namespace));
    eventually("the renewed certificate reaches all members", || {
        member_files(&namespace, "peer.crt")
            .iter()
            .all(|file| *file == renewed.certificate)
    });
    assert_eq!(restarts(&namespace), before, "no member may be restarted");

    // A new CA replaces the old one in a single edit. The peers' CA comes from a separate bundle.
    let (new, load) = (authority("new"), namespace.load(20));
    apply_secret(&namespace, "my-peer", "", &leaf(&namespace, &new, "peer"));
    apply_secret(&namespace, "my-server", new.certificate(), &leaf(&namespace, &new, "client"));
    apply_secret(&namespace, "my-client", "", &mine(&new));
    namespace.apply_spec("demo", &SECRETS.replace("my-peer", "my-peer, caBundle: {secretName: my-server}"));
    let uses = |file: &str, text: &str| member_files(&namespace, file).iter().all(|item| item == text);
    let elapsed = namespace.wait_up_to("demo", "the old CA is removed", ROLLOUT_TIMEOUT, |status| {
        status.updated_members == 3
            && status.is("Ready")
            && status.is("CertificatesReady")
            && uses("peer-ca.crt", new.certificate())
            && uses("client-ca.crt", new.certificate())
    });
    println!("no member trusts the old CA: {:.1} s", elapsed.as_secs_f64());
    planned("external CA rotation", &load.finish());
    assert_no_key_is_exposed(&namespace.kubectl, "quorate-system");
}
