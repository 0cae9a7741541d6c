//! Certificates from the real cert-manager, and changes between the sources of certificates, under load over TLS.

mod mounted_client;

use std::{
    process::{Child, Command, Stdio},
    thread::sleep,
};

use jiff::Timestamp;
use quorate_pki::{Ca, Certificate, Issued};
use quorate_plan::{status::ClusterStatus, transport::Listen};
use quorate_test::{
    SECONDS,
    gateway::Gateway,
    keys::assert_no_key_is_exposed,
    kubectl::TIMEOUT_FLAG,
    kubernetes::namespace::{TestNamespace, addresses, secret},
    load::Load,
    scenario::inactive_peers,
    tag,
    tree::tool,
    users::app,
};
use serde_json::{Value, json};

use self::mounted_client::Mount;
use super::{
    eventually,
    external_certificates::{apply_secret, authority, member_files, reported},
    restarts,
};

const ISSUED: &str = "mode: CertManager, issuerRef: {name: ours}";

/// cert-manager's controllers for one namespace, with the issuer `ours`, whose CA is in the Secret `ours`.
struct CertManager<'n> {
    namespace: &'n TestNamespace,
    process: Child,
}

impl<'n> CertManager<'n> {
    fn start(namespace: &'n TestNamespace) -> Self {
        let (program, kubectl) = (tool("cert-manager"), &namespace.kubectl);
        let crds = format!("--filename={}", program.parent().unwrap().with_file_name("crds").display());
        kubectl.must(&["apply", "--server-side", "--force-conflicts", &crds], "");
        kubectl.eventually(&["wait", "--for=condition=Established", &crds]);
        let process = Command::new(program).arg(kubectl.name()).stderr(Stdio::null()).spawn().unwrap();
        let manager = Self { namespace, process };
        manager.apply("Issuer", "self-signed", &json!({"selfSigned": {}}));
        manager.apply("Issuer", "ours", &json!({"ca": {"secretName": "ours"}}));
        manager
    }

    fn apply(&self, kind: &str, name: &str, spec: &Value) {
        let object = json!({"apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        self.namespace.kubectl.must(&["apply", "--filename=-"], &object.to_string());
    }

    /// Lets cert-manager manage a CA and its Issuer. `rotation` says when a renewal generates a new key.
    fn manage_ca(&self, name: &str, issuer: &str, rotation: &str) {
        let spec = json!({
            "isCA": true, "commonName": name, "secretName": name, "issuerRef": {"name": issuer},
            "privateKey": {"algorithm": "ECDSA", "rotationPolicy": rotation},
        });
        self.apply("Certificate", name, &spec);
        self.apply("Issuer", name, &json!({"ca": {"secretName": name}}));
        self.namespace
            .kubectl
            .must(&["wait", "certificate", name, "--for=condition=Ready", TIMEOUT_FLAG], "");
    }

    /// Renews the CA `ours` now instead of in 60 days, as `cmctl renew` does.
    fn renew_ca(&self) {
        let before = self.root();
        let issuing = json!({"type": "Issuing", "status": "True", "lastTransitionTime": format!("{:.0}", Timestamp::now())});
        let patch = json!([{"op": "add", "path": "/status/conditions/-", "value": issuing}]).to_string();
        self.namespace
            .kubectl
            .must(&["patch", "certificate/ours", "--subresource=status", "--type=json", "-p", &patch], "");
        eventually("the CA is renewed", || self.root() != before);
    }

    fn root(&self) -> String {
        secret(self.namespace, "ours").unwrap()["ca.crt"].clone()
    }
}

impl Drop for CertManager<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Applies a cluster with authentication. The window is the time that the kubelet may take to update a volume.
fn apply(namespace: &TestNamespace, peer: &str, client: &str) {
    let tls = format!("tls: {{rotationWindow: 90s, peer: {{{peer}}}, client: {{{client}}}}}");
    namespace.apply("demo", &format!("size: 3\nauth: {{mode: Enabled}}\n{tls}"));
}

fn apply_ca(namespace: &TestNamespace, name: &str, ca: &Ca) {
    let pair = Issued { certificate: ca.certificate().into(), key: ca.key().clone() };
    apply_secret(namespace, name, ca.certificate(), &pair);
}

/// Waits until the members trust only these CAs. Meanwhile, no member may accept plain text or refuse the operator.
fn wait_for_cas(namespace: &TestNamespace, mount: &Mount<'_>, [peer, client]: [&str; 2]) {
    let trusts = |file, ca| member_files(namespace, file).iter().all(|bundle| bundle == ca);
    let elapsed =
        namespace.wait_up_to("demo", "the members trust only the new CAs", SECONDS(720), |status| {
            sleep(SECONDS(2));
            mount.refresh();
            for transport in namespace.members().into_iter().map(|member| member.spec.transport) {
                assert_eq!([transport.peer.listen, transport.client.listen], [Listen::Tls; 2]);
            }
            assert_ne!(status.condition("Degraded").unwrap().reason, "RoleMissing");
            status.is("Ready")
                && step(status).is_none()
                && trusts("peer-ca.crt", peer)
                && trusts("client-ca.crt", client)
        });
    println!("the CAs were replaced after {:.0} s", elapsed.as_secs_f64());
}

fn step(status: &ClusterStatus) -> Option<&str> {
    status.certificates.as_ref()?.client.as_ref()?.step.as_deref()
}

/// A put that times out on a busy machine is printed, but only an error fails the test.
fn assert_no_failed_write(load: Load) {
    let outcome = load.finish();
    println!("{outcome}");
    outcome.assert_uninterrupted("the change of CA");
    assert_eq!((outcome.rejected, outcome.lost), (0, 0));
}

#[tag(soak, cert_manager, write_load)]
#[test]
fn certificates_are_renewed_and_follow_two_renewals_of_the_ca() {
    let namespace = TestNamespace::new("quorate-cert-manager");
    let manager = CertManager::start(&namespace);
    let every_minute = "duration: 1h, renewBefore: 59m";
    let names = "commonNameSuffix: .example.com, omitShortNames: true";
    let client = format!("{ISSUED}, certificate: {{keyType: RSA-2048, {every_minute}, {names}}}");
    let peer = format!("{ISSUED}, certificate: {{keyType: Ed25519, {every_minute}}}");
    apply(&namespace, &peer, &client);
    eventually("the pending Certificate is reported", || {
        reported(&namespace, "kubectl describe certificate demo-peer-issued")
    });
    manager.manage_ca("ours", "self-signed", "Always");
    namespace.wait_ready("demo", 3);

    let first = member_files(&namespace, "server.crt").remove(0);
    let facts = Certificate::read(&first).unwrap();
    assert_eq!(
        (&*facts.common_name, facts.until),
        ("demo-client-issued.example.com", facts.since + SECONDS(3600))
    );
    assert!(!facts.names.contains(&"localhost".into()), "{:?}", facts.names);
    let algorithm = |file| {
        rcgen::KeyPair::from_pem(&member_files(&namespace, file)[0])
            .unwrap()
            .algorithm()
    };
    assert_eq!(["peer.key", "server.key"].map(algorithm), [&rcgen::PKCS_ED25519, &rcgen::PKCS_RSA_SHA256]);

    let (mount, members, pods) = (Mount::new(&namespace), namespace.names(), restarts(&namespace));
    let load = mount.load();
    namespace.wait_up_to("demo", "a renewal reaches the members", SECONDS(480), |_| {
        sleep(SECONDS(2));
        !member_files(&namespace, "server.crt").contains(&first)
    });
    assert_eq!(restarts(&namespace), pods, "a renewal restarts no member");
    for new_key in ["Always", "Never"] {
        manager.manage_ca("ours", "self-signed", new_key);
        manager.renew_ca();
        wait_for_cas(&namespace, &mount, [manager.root().as_str(); 2]);
    }
    assert_no_failed_write(load);

    // A change of the spec updates the existing Certificate.
    apply(&namespace, &peer, &format!("{client}, extraNames: [etcd.example.com]"));
    namespace.wait_up_to("demo", "the added name reaches the members", SECONDS(480), |_| {
        sleep(SECONDS(2));
        member_files(&namespace, "server.crt")
            .iter()
            .all(|pem| Certificate::read(pem).unwrap().names.contains(&"etcd.example.com".into()))
    });
    assert_eq!(namespace.names(), members);
    assert_no_key_is_exposed(&namespace.kubectl, "quorate-system");
    drop(manager);
    namespace.kubectl.must(&["delete", "etcd", "demo"], "");
    eventually("the operator's own key is deleted", || secret(&namespace, "demo-issued").is_none());
    assert!(secret(&namespace, "demo-tls-source").is_some(), "the trusted CAs stay with the data");
    namespace
        .kubectl
        .must(&["delete", "secret", "--selector=quorate.dev/cluster=demo"], "");
    assert!(secret(&namespace, "demo-tls-source").is_none());
}

#[tag(soak, cert_manager, write_load)]
#[test]
fn certificates_that_would_outlive_their_ca_are_renewed_early() {
    let namespace = TestNamespace::new("quorate-ca-expiry");
    let _manager = CertManager::start(&namespace);
    apply_ca(&namespace, "ours", &Ca::generate("ours", Timestamp::now(), SECONDS(720)).unwrap());
    apply(&namespace, ISSUED, ISSUED);
    namespace.wait_ready("demo", 3);
    let (mount, renewed) = (Mount::new(&namespace), authority("ours"));
    let load = mount.load();
    apply_ca(&namespace, "ours", &renewed);
    wait_for_cas(&namespace, &mount, [renewed.certificate(); 2]);
    assert_no_failed_write(load);

    // With server-side TLS only, a user needs no certificate from the issuer.
    namespace
        .kubectl
        .must(&["apply", "--filename=-"], &app("app", "secret: {name: for-app}"));
    apply(&namespace, ISSUED, &format!("{ISSUED}, serverOnly: true"));
    eventually("the user has credentials", || secret(&namespace, "for-app").is_some());
    let data = secret(&namespace, "for-app").unwrap();
    let gateway = Gateway::new(&data, &["ca.crt"], Some(format!("demo.{}.svc", namespace.kubectl.name())));
    let members = namespace
        .endpoints_by("demo", |slice| addresses(slice).map(|address| format!("{address}:2384")).collect());
    let anonymous = gateway.keep_trying(move || members());
    namespace.wait_applied();
    let leader = format!("{}:2384", namespace.address(&namespace.leader()));
    assert!(gateway.can_put(&leader, ("app", &data["password"]), "/app/a"));
    anonymous.assert_refused();
}

#[tag(soak, cert_manager, write_load)]
#[test]
fn the_source_of_certificates_changes_without_plain_text() {
    let namespace = TestNamespace::new("quorate-tls-source");
    let (manager, kubectl, own) = (CertManager::start(&namespace), &namespace.kubectl, authority("own"));
    // The issuer is an intermediate CA.
    manager.manage_ca("root", "self-signed", "Always");
    manager.manage_ca("ours", "root", "Always");
    apply_ca(&namespace, "own", &own);
    kubectl.must(&["apply", "--filename=-"], &app("app", "secret: {name: for-app}"));
    apply(&namespace, "mode: Managed", "mode: Managed");
    namespace.wait_ready("demo", 3);
    let mount = Mount::new(&namespace);

    apply(&namespace, "mode: Managed", ISSUED);
    eventually("the user prevents the change", || {
        reported(&namespace, "cannot issue certificates for EtcdUsers")
    });
    kubectl.must(&["delete", "etcduser", "app"], "");
    apply(&namespace, "mode: Secret, secretName: own", ISSUED);
    // A member that joins in the middle of the change needs certificates that the others accept.
    let lost = namespace.follower();
    namespace.delete_with_data(&lost);
    namespace.wait("demo", "the member is replaced", |status| {
        status.ready_members == 3 && status.members.iter().all(|member| member.name != lost)
    });
    let load = mount.load();
    wait_for_cas(&namespace, &mount, [own.certificate(), &manager.root()]);
    assert!(
        secret(&namespace, "demo-peer-ca")
            .or(secret(&namespace, "demo-client-ca"))
            .is_none(),
        "the old keys are deleted"
    );

    apply(&namespace, ISSUED, "mode: Managed");
    eventually("a managed CA is created", || secret(&namespace, "demo-client-ca").is_some());
    let managed = quorate_pki::CaSet::from_entries(&secret(&namespace, "demo-client-ca").unwrap()).bundle();
    wait_for_cas(&namespace, &mount, [&manager.root(), &managed]);
    assert_no_failed_write(load);
    assert_no_key_is_exposed(kubectl, "quorate-system");
}

/// The operator has no peer certificate of its own, and the members' certificate is not valid on loopback.
#[tag(soak, root, cert_manager)]
#[test]
fn members_change_although_etcd_has_marked_peers_as_inactive() {
    const TLS: &str =
        "tls: {peer: {mode: CertManager, issuerRef: {name: ours}, certificate: {omitShortNames: true}}}";
    let mut namespace = TestNamespace::new("quorate-inactive-peers");
    let manager = CertManager::start(&namespace);
    manager.manage_ca("ours", "self-signed", "Always");
    namespace.apply("demo", &format!("size: 3\nauth: {{mode: Enabled}}\n{TLS}"));
    namespace.wait_ready("demo", 3);
    drop(manager);
    inactive_peers::run(&mut namespace, &[TLS]);
}
