//! Lost Secrets, and certificates that would not work.

use jiff::Timestamp;
use quorate_pki::{Ca, Certificate, Issued, SecretKey};
use quorate_test::{kubectl::TIMEOUT_FLAG, kubernetes::namespace::TestNamespace, tag};

use super::{
    DISABLED, MANAGED,
    external_certificates::{apply_secret, authority, leaf, member_files},
};
use crate::{
    helpers::{assert_key_is_kept, cluster, linger, wait_for},
    migration::adoption::{delete, until},
};

/// Secrets are not watched, so an idle cluster would notice a change only after up to a minute.
fn wake(namespace: &TestNamespace) {
    linger();
    namespace
        .kubectl
        .must(&["annotate", "--overwrite", "etcd", "demo", &format!("woken={}", Timestamp::now())], "");
}

/// Expects a cluster from [`cluster`] with managed TLS. The test in [`super::lost_ca`] provides it.
pub fn without_any_secret_no_pod_is_deleted_and_the_advice_works(namespace: &TestNamespace) {
    let (member, pods) = (namespace.follower(), namespace.pod_uids());
    let secret = format!("{member}-tls");
    // The CAs go first, so that no member's Secret is recreated in between.
    namespace
        .kubectl
        .must(&["delete", "secret", "demo-peer-ca", "demo-client-ca"], "");
    namespace.kubectl.must(&["delete", "secret", "--all"], "");
    wake(namespace);
    let lost = ["False AuthorityLost", &secret, "spec.bootstrap.adopt"];
    wait_for(namespace, "CertificatesReady", &lost);
    namespace.apply("demo", DISABLED);
    wait_for(namespace, "Progressing", &["would fail: cannot create Secret demo-"]);
    linger();
    wait_for(namespace, "CertificatesReady", &lost);
    assert_eq!(namespace.pod_uids(), pods);
    namespace.delete_pod(&member);
    wait_for(namespace, "Degraded", &[&format!("cannot create Secret {secret}")]);

    delete(namespace);
    namespace.apply("demo", &format!("{MANAGED}\nbootstrap: {{adopt: true}}"));
    namespace.wait_applied();
    assert_key_is_kept(namespace);
}

#[tag(soak)]
#[test]
fn lost_cas_are_replaced_on_request_with_tls_on() {
    let namespace = cluster("quorate-no-cas", &MANAGED.replace("tls: {", "tls: {rotationWindow: 5s, "));
    namespace
        .kubectl
        .must(&["delete", "secret", "demo-peer-ca", "demo-client-ca"], "");
    wake(&namespace);
    wait_for(&namespace, "CertificatesReady", &["False AuthorityLost", "quorate rotate-certificates"]);

    namespace.quorate(&["rotate-certificates", "demo", "--wait", "--timeout=15m"]);
    wait_for(&namespace, "CertificatesReady", &["True AsExpected"]);
    assert_key_is_kept(&namespace);
}

/// Returns a CA that may not certify the names of members.
fn constrained_ca() -> Issued {
    let (mut params, key) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("corp.test".into())];
    params.name_constraints =
        Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    Issued { certificate: params.self_signed(&key).unwrap().pem(), key: SecretKey::new(key.serialize_pem()) }
}

/// Reissues a certificate with an extension that the operator ignores, and that etcd cannot parse.
fn with_malformed_policies(ca: &Ca, like: &Issued) -> Issued {
    let issuer = rcgen::Issuer::from_ca_cert_pem(
        ca.certificate(),
        rcgen::KeyPair::from_pem(ca.key().reveal()).unwrap(),
    );
    let mut params =
        rcgen::CertificateParams::new(Certificate::read(&like.certificate).unwrap().names).unwrap();
    params.custom_extensions = vec![rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 32], vec![5, 0])];
    params.use_authority_key_identifier_extension = true;
    let key = rcgen::KeyPair::generate().unwrap();
    Issued {
        certificate: params.signed_by(&key, &issuer.unwrap()).unwrap().pem(),
        key: SecretKey::new(key.serialize_pem()),
    }
}

#[tag(gate, slow)]
#[test]
fn a_certificate_is_verified_and_must_work_on_one_member_first() {
    let (namespace, ca) = (TestNamespace::new("quorate-trial"), authority("ours"));
    let provide = |trusted: &str, issued: &Issued| {
        apply_secret(&namespace, "my-peer", trusted, issued);
        wake(&namespace);
    };
    let holders = |issued: &Issued| {
        member_files(&namespace, "peer.crt")
            .iter()
            .filter(|file| **file == issued.certificate)
            .count()
    };
    let first = leaf(&namespace, &ca, "peer");
    apply_secret(&namespace, "my-peer", ca.certificate(), &first);
    let tls = "tls: {peer: {mode: Secret, secretName: my-peer}, client: {mode: Disabled}}";
    namespace.apply("demo", &format!("size: 3\n{tls}"));
    namespace.wait_ready("demo", 3);
    namespace
        .kubectl
        .must(&["wait", "pods", "--all", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let pods = namespace.pod_uids();

    let constrained = constrained_ca();
    provide(&constrained.certificate, &constrained);
    wait_for(&namespace, "CertificatesReady", &["False NotUsable", "Secret my-peer: the name constraints"]);
    assert_eq!(holders(&first), 3);

    let malformed = with_malformed_policies(&ca, &first);
    provide(ca.certificate(), &malformed);
    wait_for(
        &namespace,
        "CertificatesReady",
        &["False NotUsable", "the new certificate does not work on demo-"],
    );
    assert_eq!((holders(&first), holders(&malformed)), (2, 1));
    assert!(namespace.status("demo").is("Available"));

    let renewed = leaf(&namespace, &ca, "peer");
    provide(ca.certificate(), &renewed);
    until("all members have the good certificate", || holders(&renewed), |count| *count == 3);
    wait_for(&namespace, "CertificatesReady", &["True"]);
    assert_eq!(namespace.pod_uids(), pods);
}
