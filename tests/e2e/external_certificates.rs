//! Certificates that others make: Secrets that a person keeps, and Certificates of cert-manager, which a stub signs here.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate::{
    kubernetes::render,
    pki::{Authority, Certificate, Issued, Request, SecretKey},
};
use serde_json::json;

use crate::{
    common::keys::assert_told_nowhere,
    load_report::planned,
    namespace::TestNamespace,
    tls::{restarts, secret, soon},
};

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
/// Two rolls.
const ROLLED: Duration = Duration::from_secs(240);

const SECRETS: &str = "size: 3\ntls:\n  peer: {mode: Secret, secretName: my-peer}\n  \
     client: {mode: Secret, secretName: my-server, clientSecretName: my-client, plaintext: true}";
const ISSUED: &str = "size: 3\ntls:\n  peer: {mode: CertManager, issuerRef: {name: stub}}\n  \
     client: {mode: CertManager, issuerRef: {name: stub, kind: ClusterIssuer}}";

fn authority(name: &str) -> Authority {
    Authority::generate(name, Timestamp::now(), YEAR).unwrap()
}

/// What all members of the cluster `demo` may show on a side.
fn leaf(namespace: &TestNamespace, authority: &Authority, side: &str) -> Issued {
    leaf_since(namespace, authority, side, Timestamp::now())
}

/// The same, expired long ago.
fn expired(namespace: &TestNamespace, authority: &Authority, side: &str) -> Issued {
    leaf_since(namespace, authority, side, Timestamp::now() - 2 * YEAR)
}

fn leaf_since(namespace: &TestNamespace, authority: &Authority, side: &str, since: Timestamp) -> Issued {
    let namespace = namespace.kubectl.name();
    let shared = if side == "peer" { "demo-peers" } else { "demo" };
    let names = vec![
        format!("*.demo-peers.{namespace}.svc.cluster.local"),
        format!("{shared}.{namespace}.svc.cluster.local"),
        "127.0.0.1".to_owned(),
    ];
    authority.issue(&Request { common_name: side.to_owned(), names }, since, YEAR).unwrap()
}

/// One for clients to talk to, that members can't show as clients themselves.
fn for_servers(namespace: &TestNamespace, authority: &Authority) -> Issued {
    let names = Certificate::read(&leaf(namespace, authority, "client").certificate).unwrap().names;
    let key = rcgen::KeyPair::from_pem(authority.key().reveal()).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(authority.certificate(), key).unwrap();
    let mut params = rcgen::CertificateParams::new(names).unwrap();
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    Issued { certificate, key: SecretKey::new(key.serialize_pem()) }
}

/// Makes a Secret, or replaces what it holds.
fn keep(namespace: &TestNamespace, name: &str, authorities: &str, issued: &Issued) {
    let manifest = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": { "name": name },
        "stringData": { "ca.crt": authorities, "tls.crt": issued.certificate, "tls.key": issued.key.reveal() },
    });
    namespace
        .kubectl
        .must(&["apply", "--server-side", "--force-conflicts", "--filename=-"], &manifest.to_string());
}

fn told(namespace: &TestNamespace, words: &str) -> bool {
    namespace.status("demo").conditions.iter().any(|one| one.message.contains(words))
}

fn usable(namespace: &TestNamespace) -> bool {
    namespace.status("demo").is("CertificatesReady")
}

/// What every member holds of a kind.
fn held(namespace: &TestNamespace, file: &str) -> Vec<String> {
    let names = namespace.names();
    names.iter().map(|name| secret(namespace, &format!("{name}-tls")).unwrap()[file].clone()).collect()
}

#[test]
fn certificates_in_secrets_are_used_looked_after_and_replaced() {
    let namespace = TestNamespace::new("quorate-tls-given");
    namespace.apply_spec("demo", SECRETS);
    soon("a Secret that is missing is named", || told(&namespace, "Secret my-peer is missing"));
    assert!(namespace.names().is_empty(), "no member is made");
    let old = authority("old");
    let client = Request { common_name: "operator".into(), names: Vec::new() };
    let mine = |authority: &Authority| authority.issue(&client, Timestamp::now(), YEAR).unwrap();
    let peer = leaf(&namespace, &old, "peer");
    keep(&namespace, "my-peer", old.certificate(), &mine(&old));
    keep(&namespace, "my-server", old.certificate(), &leaf(&namespace, &old, "client"));
    keep(&namespace, "my-client", old.certificate(), &mine(&old));
    soon("names that are missing are named", || {
        told(&namespace, "Secret my-peer: tls.crt does not name *.demo-peers.")
    });
    keep(&namespace, "my-peer", old.certificate(), &peer);
    namespace.wait_ready("demo", 3);
    let short = for_servers(&namespace, &old);
    keep(&namespace, "my-server", old.certificate(), &short);
    soon("a certificate that is none for clients is told", || {
        !usable(&namespace) && told(&namespace, "Secret my-server: tls.crt is not for clients")
    });
    soon("and used", || held(&namespace, "server.crt").iter().all(|one| *one == short.certificate));
    assert!(namespace.status("demo").is("Ready"));
    let status = namespace.status("demo");
    assert!(status.members.iter().all(|one| one.peer_url.starts_with("https://")), "{status:?}");

    let before = restarts(&namespace);
    let garbage = Issued { certificate: "garbage".into(), key: peer.key.clone() };
    keep(&namespace, "my-peer", old.certificate(), &garbage);
    keep(&namespace, "my-server", old.certificate(), &expired(&namespace, &old, "client"));
    soon("garbage is told", || !usable(&namespace) && told(&namespace, "Secret my-peer"));
    soon("what is expired is told", || told(&namespace, "Secret my-server: tls.crt ended at"));
    namespace.kubectl.must(&["delete", "secret", "my-server"], "");
    soon("a lost Secret is told", || told(&namespace, "Secret my-server is missing"));
    assert!(namespace.status("demo").is("Available"));
    let member = namespace.follower();
    namespace.delete_pod(&member);
    soon("a member comes back meanwhile", || {
        !restarts(&namespace).contains(&None)
            && restarts(&namespace) != before
            && namespace.pod_ready(&member)
    });
    namespace.wait("demo", "and serves", ROLLED, |status| status.ready_members == 3);
    let before = restarts(&namespace);
    keep(&namespace, "my-server", old.certificate(), &leaf(&namespace, &old, "client"));
    let renewed = leaf(&namespace, &old, "peer");
    keep(&namespace, "my-peer", old.certificate(), &renewed);
    soon("it heals when it is put right", || usable(&namespace));
    soon("a renewed certificate is handed on", || {
        held(&namespace, "peer.crt").iter().all(|one| *one == renewed.certificate)
    });
    assert_eq!(restarts(&namespace), before, "nobody was restarted for any of it");

    // Another authority, with nothing of the former one.
    let new = authority("new");
    keep(&namespace, "my-peer", new.certificate(), &leaf(&namespace, &new, "peer"));
    soon("an authority that nobody trusts yet is told", || told(&namespace, "add its certificate to those"));
    assert_eq!(held(&namespace, "peer.crt")[0], renewed.certificate, "nothing of it is used");
    assert_eq!(restarts(&namespace), before);

    // The way it goes: both; then the new one alone. It takes long, and other loads do not wait for it.
    let load = namespace.load(20);
    let both = format!("{}{}", old.certificate(), new.certificate());
    let (peer, server) = (leaf(&namespace, &new, "peer"), leaf(&namespace, &new, "client"));
    keep(&namespace, "my-peer", &both, &peer);
    keep(&namespace, "my-server", &both, &server);
    keep(&namespace, "my-client", "", &mine(&new));
    let uses = |file: &str, text: &str| held(&namespace, file).iter().all(|one| one == text);
    let begun = Instant::now();
    while !(uses("peer.crt", &peer.certificate) && uses("server.crt", &server.certificate)) {
        assert!(begun.elapsed() < ROLLED, "{:?}", namespace.status("demo").conditions);
        std::thread::sleep(Duration::from_secs(1));
    }
    println!("every member trusts both and shows the new one: {:.1} s", begun.elapsed().as_secs_f64());
    keep(&namespace, "my-peer", new.certificate(), &peer);
    keep(&namespace, "my-server", new.certificate(), &server);
    let took = namespace.wait("demo", "the former authority is gone", ROLLED, |status| {
        status.updated_members == 3
            && status.is("Ready")
            && status.is("CertificatesReady")
            && uses("peer-ca.crt", new.certificate())
            && uses("client-ca.crt", new.certificate())
    });
    println!("none trusts the former one any more: {:.1} s", took.as_secs_f64());
    planned("another authority", &load.finish());
    assert_told_nowhere(&namespace.kubectl, "quorate-system");
}

/// Signs as cert-manager would, for a Certificate that it was asked for.
fn sign(namespace: &TestNamespace, authority: &Authority, asked: &render::Certificate) {
    let spec = &asked.spec;
    assert_eq!((spec.private_key.algorithm.as_str(), spec.issuer_ref.name.as_str()), ("ECDSA", "stub"));
    let names = spec.dns_names.iter().chain(&spec.ip_addresses).cloned().collect();
    let request = Request { common_name: spec.common_name.clone(), names };
    let issued = authority.issue(&request, Timestamp::now(), YEAR).unwrap();
    keep(namespace, &spec.secret_name, authority.certificate(), &issued);
}

#[test]
fn an_issuer_of_cert_manager_signs() {
    let namespace = TestNamespace::new("quorate-tls-issuer");
    namespace.apply_spec("demo", ISSUED);
    soon("without cert-manager it is told", || told(&namespace, "cert-manager could not be asked"));
    namespace.kubectl.must(
        &["apply", "--server-side", "--filename=-"],
        include_str!("data/certificates.cert-manager.io.yaml"),
    );
    let asked = || {
        let found = namespace.wait_for(namespace.api::<render::Certificate>().list(&Default::default()));
        found.map(|list| list.items).unwrap_or_default()
    };
    soon("it is asked for certificates", || asked().len() == 3);
    soon("what is waited for is told", || {
        told(&namespace, "see kubectl describe certificate demo-peer-issued")
    });
    let authority = authority("stub");
    asked().iter().for_each(|one| sign(&namespace, &authority, one));
    namespace.wait_ready("demo", 3);
    let status = namespace.status("demo");
    assert!(status.members.iter().all(|one| one.client_url.starts_with("https://")), "{status:?}");

    let kinds: BTreeMap<_, _> =
        asked().iter().map(|one| (one.name_any(), one.spec.issuer_ref.kind.clone())).collect();
    assert_eq!(
        (kinds["demo-peer-issued"].as_str(), kinds["demo-issued"].as_str()),
        ("Issuer", "ClusterIssuer")
    );
    let before = restarts(&namespace);
    asked().iter().for_each(|one| sign(&namespace, &authority, one));
    let made = || secret(&namespace, "demo-client-issued").unwrap()["tls.crt"].clone();
    soon("a renewed certificate is handed on", || {
        held(&namespace, "server.crt").iter().all(|one| *one == made())
    });
    let clients = || secret(&namespace, "demo-client").unwrap()["tls.crt"].clone();
    soon("to clients too", || clients() == secret(&namespace, "demo-issued").unwrap()["tls.crt"]);
    assert_eq!(restarts(&namespace), before, "nobody was restarted for it");
    namespace.apply_spec("demo", &ISSUED.replace(", kind: ClusterIssuer", ""));
    soon("another issuer is asked", || asked().iter().all(|one| one.spec.issuer_ref.kind == "Issuer"));
    assert_told_nowhere(&namespace.kubectl, "quorate-system");
}

/// Where clients have no certificate, etcd tells the operator little, and its member list to members alone.
#[test]
fn authentication_beside_peer_certificates_of_others_takes_nobody_out_of_service() {
    let namespace = TestNamespace::new("quorate-tls-users");
    let authority = authority("ours");
    keep(&namespace, "my-peer", authority.certificate(), &leaf(&namespace, &authority, "peer"));
    let spec = "size: 3\ntls:\n  peer: {mode: Secret, secretName: my-peer}\n  client: {mode: Disabled}";
    namespace.apply_spec("demo", spec);
    namespace.wait_ready("demo", 3);
    let etcdctl = |words: &str| {
        let member = namespace.follower();
        let exec = ["exec", &member, "--container=etcd", "--", "etcdctl"];
        namespace.kubectl.must(&exec.into_iter().chain(words.split(' ')).collect::<Vec<_>>(), "");
    };
    for words in ["user add root:secret", "user grant-role root root", "auth enable"] {
        etcdctl(words);
    }
    let lacks_role = || {
        let status = namespace.status("demo");
        let degraded = status.condition("Degraded").is_some_and(|one| one.reason == "RoleMissing");
        degraded && status.ready == "3/3" && status.is("Available") && status.leader.is_some()
    };
    namespace.wait("demo", "the missing role is told", ROLLED, |_| lacks_role());
    let member = namespace.follower();
    let before = namespace.pod_uid(&member);
    namespace.delete_pod(&member);
    soon("a member comes back meanwhile", || {
        namespace.pod_uid(&member).is_some_and(|now| Some(now) != before)
            && namespace.pod_ready(&member)
            && lacks_role()
    });
    etcdctl("--user root:secret auth disable");
    namespace.wait("demo", "all is well", ROLLED, |status| status.is("Ready") && !status.is("Degraded"));
}
