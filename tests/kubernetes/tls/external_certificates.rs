//! Certificates in Secrets that the user provides.

use std::time::Duration;

use jiff::Timestamp;
use quorate_pki::{Ca, Certificate, Issued, Request, SecretKey};
use quorate_test::{
    gateway::Gateway,
    keys::assert_no_key_is_exposed,
    kubernetes::namespace::{TestNamespace, addresses, secret},
    tag,
    users::app,
};
use serde_json::json;

use super::{eventually, restarts};
use crate::{
    backups::s3,
    load_report::planned,
    migration::adoption::{etcdctl, until},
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

/// Issues the client certificate with which the operator connects. It has no DNS names.
fn operator_certificate(authority: &Ca) -> Issued {
    let request = Request { common_name: "operator".into(), names: Vec::new() };
    authority.issue(&request, Timestamp::now(), YEAR).unwrap()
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

#[tag(slow)]
#[test]
fn certificates_in_secrets_are_validated_used_and_rotated() {
    let namespace = TestNamespace::new("quorate-tls-given");
    namespace.apply_spec("demo", SECRETS);
    eventually("the missing Secret is reported", || reported(&namespace, "Secret my-peer is missing"));
    assert!(namespace.names().is_empty(), "no member may be created");
    let old = authority("old");
    let peer = leaf(&namespace, &old, "peer");
    apply_secret(&namespace, "my-peer", old.certificate(), &operator_certificate(&old));
    apply_secret(&namespace, "my-server", old.certificate(), &leaf(&namespace, &old, "client"));
    apply_secret(&namespace, "my-client", old.certificate(), &operator_certificate(&old));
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

    replace_the_ca(&namespace);
    assert_no_key_is_exposed(&namespace.kubectl, "quorate-system");
}

#[tag(soak, write_load)]
#[test]
fn the_ca_in_secrets_is_replaced_under_load() {
    let namespace = TestNamespace::new("quorate-tls-new-ca");
    let old = authority("old");
    apply_secret(&namespace, "my-peer", old.certificate(), &leaf(&namespace, &old, "peer"));
    apply_secret(&namespace, "my-server", old.certificate(), &leaf(&namespace, &old, "client"));
    apply_secret(&namespace, "my-client", old.certificate(), &operator_certificate(&old));
    namespace.apply_spec("demo", SECRETS);
    namespace.wait_ready("demo", 3);

    let load = namespace.load(20);
    replace_the_ca(&namespace);
    planned("external CA rotation", &load.finish());
}

/// Replaces the CA of a cluster with the spec [`SECRETS`] in a single edit. The peers' CA comes from a separate bundle.
fn replace_the_ca(namespace: &TestNamespace) {
    let new = authority("new");
    apply_secret(namespace, "my-peer", "", &leaf(namespace, &new, "peer"));
    apply_secret(namespace, "my-server", new.certificate(), &leaf(namespace, &new, "client"));
    apply_secret(namespace, "my-client", "", &operator_certificate(&new));
    namespace.apply_spec("demo", &SECRETS.replace("my-peer", "my-peer, caBundle: {secretName: my-server}"));

    let uses = |file: &str, text: &str| member_files(namespace, file).iter().all(|item| item == text);
    let elapsed = namespace.wait_up_to("demo", "the old CA is removed", ROLLOUT_TIMEOUT, |status| {
        status.updated_members == 3
            && status.is("Ready")
            && status.is("CertificatesReady")
            && uses("peer-ca.crt", new.certificate())
            && uses("client-ca.crt", new.certificate())
    });
    println!("no member trusts the old CA: {:.1} s", elapsed.as_secs_f64());
}

/// With authentication enabled and no client certificate, etcd rejects most of the operator's requests and
/// returns the member list only to peers.
#[tag(soak)]
#[test]
fn authentication_with_external_peer_certificates_keeps_all_members_in_service() {
    let namespace = TestNamespace::new("quorate-tls-users");
    let authority = authority("ours");
    apply_secret(&namespace, "my-peer", authority.certificate(), &leaf(&namespace, &authority, "peer"));
    let spec = "size: 3\ntls:\n  peer: {mode: Secret, secretName: my-peer}\n  client: {mode: Disabled}";
    namespace.apply_spec("demo", spec);
    namespace.wait_ready("demo", 3);
    let etcdctl = |expected: &str| {
        let member = namespace.follower();
        let exec = ["exec", &member, "--container=etcd", "--", "etcdctl"];
        namespace
            .kubectl
            .must(&exec.into_iter().chain(expected.split(' ')).collect::<Vec<_>>(), "");
    };
    for expected in ["user add root:secret", "user grant-role root root", "auth enable"] {
        etcdctl(expected);
    }
    let lacks_role = || {
        let status = namespace.status("demo");
        let degraded = status
            .condition("Degraded")
            .is_some_and(|condition| condition.reason == "RoleMissing");
        degraded && status.ready == "3/3" && status.is("Available") && status.leader.is_some()
    };
    namespace.wait_up_to("demo", "the missing role is reported", ROLLOUT_TIMEOUT, |_| lacks_role());
    let member = namespace.follower();
    let before = namespace.pod_uid(&member);
    namespace.delete_pod(&member);
    eventually("a deleted Pod is still recreated", || {
        namespace.pod_uid(&member).is_some_and(|now| Some(now) != before)
            && namespace.pod_ready(&member)
            && lacks_role()
    });
    etcdctl("--user root:secret auth disable");
    namespace.wait_up_to("demo", "the cluster is healthy", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && !status.is("Degraded")
    });
}

#[tag(soak, object_store)]
#[test]
fn server_side_tls_with_certificates_in_secrets_is_never_open_during_a_restore() {
    let home = TestNamespace::new("quorate-tls-server-only");
    let authority = authority("ours");
    let operator = operator_certificate(&authority);
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "client"));
    apply_secret(&home, "my-client", authority.certificate(), &operator);
    let apply = |manifest: &str| home.kubectl.must(&["apply", "--filename", "-"], manifest);
    apply(&app("app", "secret: {name: for-app}"));
    let spec = "size: 3\nauth: {mode: Enabled}\ntls:\n  \
         client: {mode: Secret, secretName: my-server, clientSecretName: my-client, serverOnly: true}";
    home.apply_spec("demo", spec);
    home.wait_up_to("demo", "the cluster is ready", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && status.is("AuthReady")
    });
    eventually("the user has credentials", || secret(&home, "for-app").is_some());
    let data = secret(&home, "for-app").unwrap();
    let service = format!("demo.{}.svc.cluster.local", home.kubectl.name());
    let gateway = Gateway::new(&data, &["ca.crt"], Some(service));
    let can_put = || {
        let leader = format!("{}:2384", home.address(&home.leader()));
        gateway.can_put(&leader, ("app", &data["password"]), "/app/a")
    };
    assert!(can_put());

    let buckets = tempfile::tempdir().unwrap();
    let (_cloud, settings) = s3(&home, buckets.path());
    apply(&settings);
    let backup = "backup: {store: {url: s3://backups/etcd, secretName: s3}, schedule: 0 0 29 2 *}";
    home.apply_spec("demo", &format!("{spec}\n{backup}"));
    assert!(home.quorate(&["backup", "demo"]).contains("verified  yes"));
    let members = home
        .endpoints_by("demo", |slice| addresses(slice).map(|address| format!("{address}:2384")).collect());
    let anonymous = gateway.keep_trying(move || members());
    let before = home.status("demo").cluster_id;
    home.quorate(&["restore", "demo", "--yes"]);
    home.wait_up_to("demo", "the restore", ROLLOUT_TIMEOUT, |status| {
        status.cluster_id != before && status.is("Ready")
    });
    assert!(can_put());
    anonymous.assert_refused();
}

/// The operator's etcd user is the common name of its certificate, and a backup has the users of its time.
#[tag(soak, object_store)]
#[test]
fn a_backup_is_restored_after_a_change_of_the_source() {
    let (home, authority) = (TestNamespace::new("quorate-tls-renamed"), authority("ours"));
    let operator = Request { common_name: "renamed".into(), names: Vec::new() };
    let operator = authority.issue(&operator, Timestamp::now(), YEAR).unwrap();
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "client"));
    apply_secret(&home, "my-client", authority.certificate(), &operator);
    home.apply_spec("demo", "size: 3\nauth: {mode: Enabled}");
    home.wait_ready("demo", 3);
    let buckets = tempfile::tempdir().unwrap();
    let (_cloud, settings) = s3(&home, buckets.path());
    home.kubectl.must(&["apply", "--filename=-"], &settings);
    let apply = |client: &str| {
        let store = "store: {url: s3://backups/etcd, secretName: s3}";
        let backup = format!("backup: {{{store}, schedule: 0 0 29 2 *, continuous: true}}");
        let tls = format!("tls: {{rotationWindow: 5s, client: {{{client}}}}}");
        home.apply_spec("demo", &format!("size: 3\nauth: {{mode: Enabled}}\n{backup}\n{tls}"));
    };
    let wait_recording = || {
        home.wait_up_to("demo", "the cluster is recorded", ROLLOUT_TIMEOUT, |status| {
            ["Ready", "AuthReady", "BackedUp", "Recording"]
                .iter()
                .all(|condition| status.is(condition))
        })
    };
    apply("mode: Managed");
    wait_recording();

    // The change does not begin while the managed CA is lost.
    let (ca, before) = (secret(&home, "demo-client-ca").unwrap(), secret(&home, "demo-client"));
    let patch_ca = |patch: serde_json::Value| {
        let command = ["patch", "secret", "demo-client-ca", "--type=merge", "--patch-file=/dev/stdin"];
        home.kubectl.must(&command, &patch.to_string());
    };
    patch_ca(json!({"data": null}));
    eventually("the loss is reported", || !usable(&home));
    apply("mode: Secret, secretName: my-server, clientSecretName: my-client");
    eventually("the change is refused", || reported(&home, "the previous CA is missing"));
    assert!(secret(&home, "demo-client") == before);
    patch_ca(json!({"stringData": ca}));

    home.wait_up_to("demo", "the managed CA is dropped", ROLLOUT_TIMEOUT, |_| {
        secret(&home, "demo-client-ca").is_none()
    });
    home.wait_up_to("demo", "no member trusts the managed CA", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready")
            && member_files(&home, "client-ca.crt")
                .iter()
                .all(|ca| ca == authority.certificate())
    });
    wait_recording();
    home.quorate(&["restore", "demo", "--yes"]);
    wait_recording();
    assert!(home.quorate(&["backup", "demo"]).contains("verified  yes"));
}

/// Only the operator can replace the lost member, and only a new certificate gives the operator the role for that.
#[tag(soak)]
#[test]
fn a_corrected_certificate_is_used_while_a_member_is_down() {
    let (home, authority) = (TestNamespace::new("quorate-tls-locked-out"), authority("ours"));
    let connect_as = |user: &str| {
        let request = Request { common_name: user.into(), names: Vec::new() };
        let issued = authority.issue(&request, Timestamp::now(), YEAR).unwrap();
        apply_secret(&home, "my-client", authority.certificate(), &issued);
    };
    connect_as("nobody");
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "client"));
    home.apply_spec(
        "demo",
        "size: 3\ntls: {client: {mode: Secret, secretName: my-server, clientSecretName: my-client}}",
    );
    home.wait_ready("demo", 3);
    let lost = home.follower();
    // The operator has already given its own user a role.
    for command in [
        "user add keeper:secret",
        "user grant-role keeper root",
        "auth enable",
        "--user keeper:secret user delete nobody",
    ] {
        etcdctl(&home, &Vec::from_iter(command.split(' ')));
    }
    let wait_degraded = |reason: &str| {
        home.wait_up_to("demo", reason, ROLLOUT_TIMEOUT, |status| {
            status.condition("Degraded").is_some_and(|condition| condition.reason == reason)
        })
    };
    wait_degraded("RoleMissing");
    home.delete_with_data(&lost);
    wait_degraded("MembersUnhealthy");
    let field = "--output=jsonpath={.status.roleMissing}";
    until(
        "the status still reports the role",
        || home.kubectl.must(&["get", "etcd", "demo", field], ""),
        |missing| missing == "true",
    );

    connect_as("keeper");
    home.wait_up_to("demo", "the lost member is replaced", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready")
            && !status.is("Degraded")
            && status.members.iter().all(|member| member.name != lost)
    });
}
