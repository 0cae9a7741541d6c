//! Managed TLS: creation, migration to and from TLS, and corrupt, lost or conflicting Secrets.

mod ca_rotation;
mod cert_manager;
mod external_certificates;
mod gateway;
mod lost_ca;
mod secrets;

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use quorate_pki::{Ca, Certificate, Issued, Request, SecretKey};
use quorate_test::{
    keys::assert_no_key_is_exposed,
    kubectl::WAIT_TIMEOUT,
    kubernetes::{
        clients::{self, Direction},
        namespace::{TestNamespace, secret},
    },
    tag,
};
use rustls::{
    ClientConnection,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};

use crate::load_report::planned;

/// TLS only.
const MANAGED: &str = "size: 3\ntls: {peer: {mode: Managed}, client: {mode: Managed}}";
/// TLS, plus the plain-text client port.
pub const MANAGED_WITH_PLAINTEXT: &str =
    "size: 3\ntls: {peer: {mode: Managed}, client: {mode: Managed, plaintext: true}}";
/// Plain text only.
pub const DISABLED: &str = "size: 3\ntls: {peer: {mode: Disabled}, client: {mode: Disabled}}";
/// Allows for two rolling restarts and three URL changes between them.
pub const TLS_MIGRATION_TIMEOUT: Duration = Duration::from_secs(900);

/// One of a member's TLS ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Port {
    Client,
    Peer,
}

impl Port {
    fn number(self) -> u16 {
        if self == Self::Client { 2384 } else { 2383 }
    }

    /// Returns the DNS name that every member's certificate has on this port.
    fn name(self, namespace: &TestNamespace) -> String {
        let service = if self == Self::Client { "demo" } else { "demo-peers" };
        format!("{service}.{}.svc", namespace.kubectl.name())
    }

    /// Returns the CA bundle that verifies a member on this port.
    fn authorities(self, namespace: &TestNamespace, member: &str) -> Option<String> {
        match self {
            Self::Client => secret(namespace, "demo-client")?.remove("ca.crt"),
            Self::Peer => secret(namespace, &format!("{member}-tls"))?.remove("peer-ca.crt"),
        }
    }
}

/// Sends a request to a member's TLS port, presenting the certificate and key `key_pair`. Returns the member's
/// certificate if the request succeeds.
fn handshake(
    namespace: &TestNamespace,
    member: &str,
    port: Port,
    key_pair: Option<(&str, &str)>,
) -> Result<Vec<u8>, String> {
    let authorities = port.authorities(namespace, member).ok_or("the Secret does not exist")?;
    let key = key_pair.map(|(certificate, key)| (certificate, SecretKey::new(key)));
    let own = key.as_ref().map(|(certificate, key)| (*certificate, key));
    let config = quorate_etcd::tls_config(&authorities, own).map_err(|error| error.to_string())?;
    let name = ServerName::try_from(port.name(namespace)).unwrap();
    let mut session = ClientConnection::new(Arc::new(config), name).unwrap();
    let mut stream = connect(namespace, member, port)?;
    let mut tls = rustls::Stream::new(&mut session, &mut stream);
    let ask = b"GET /version HTTP/1.1\r\nHost: etcd\r\nConnection: close\r\n\r\n";
    tls.write_all(ask).map_err(|error| error.to_string())?;
    let mut response = [0; 12];
    tls.read_exact(&mut response).map_err(|error| error.to_string())?;
    assert_eq!(&response, b"HTTP/1.1 200");
    Ok(session.peer_certificates().unwrap()[0].to_vec())
}

fn connect(namespace: &TestNamespace, member: &str, port: Port) -> Result<TcpStream, String> {
    let pod = namespace
        .wait_for(namespace.api::<Pod>().get_opt(member))
        .expect("the request succeeds");
    let address = pod.and_then(|pod| pod.status?.pod_ip).ok_or("the Pod has no IP address")?;
    let address = SocketAddr::new(address.parse().unwrap(), port.number());
    let stream = TcpStream::connect_timeout(&address, Duration::from_secs(2));
    let stream = stream.map_err(|error| error.to_string())?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    Ok(stream)
}

/// Returns the certificate that a member presents to clients, or `None` if it is not serving them.
pub fn presented_certificate(namespace: &TestNamespace, member: &str) -> Option<Vec<u8>> {
    let clients = secret(namespace, "demo-client")?;
    let key_pair = (clients["tls.crt"].as_str(), clients["tls.key"].as_str());
    handshake(namespace, member, Port::Client, Some(key_pair)).ok()
}

/// Returns the first certificate of a PEM bundle in DER encoding.
pub fn der(pem: &str) -> Vec<u8> {
    CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate").to_vec()
}

/// Sends a ClientHello for TLS up to `version` (0x0302 is TLS 1.1). Returns the content type of the first
/// response record and its last byte, which is the description if the record is an alert.
fn hello_response(namespace: &TestNamespace, member: &str, port: Port, version: u16) -> (u8, u8) {
    let [high, low] = version.to_be_bytes();
    // ECDSA and RSA cipher suites with AES, for TLS 1.2 and earlier versions.
    let suites: &[u8] = &[0xc0, 0x2b, 0xc0, 0x2f, 0xc0, 0x09, 0xc0, 0x13, 0x00, 0x2f];
    // Three curves, uncompressed points, and the signature algorithms.
    let extensions: &[u8] = &[
        0, 10, 0, 8, 0, 6, 0, 23, 0, 24, 0, 25, //
        0, 11, 0, 2, 1, 0, //
        0, 13, 0, 8, 0, 6, 4, 3, 4, 1, 2, 3,
    ];
    let mut hello = vec![high, low];
    hello.extend([7; 32]);
    hello.extend([0, 0, suites.len() as u8]);
    hello.extend(suites);
    hello.extend([1, 0, 0, extensions.len() as u8]);
    hello.extend(extensions);
    let mut record = vec![22, 3, 1, 0, hello.len() as u8 + 4, 1, 0, 0, hello.len() as u8];
    record.extend(hello);
    let mut stream = connect(namespace, member, port).unwrap();
    stream.write_all(&record).unwrap();
    let mut head = [0; 5];
    stream.read_exact(&mut head).unwrap();
    let mut body = vec![0; usize::from(u16::from_be_bytes([head[3], head[4]]))];
    stream.read_exact(&mut body).unwrap();
    (head[0], *body.last().unwrap())
}

/// The TLS content types for handshakes and alerts, and the `protocol_version` alert description.
const HANDSHAKE: u8 = 22;
const ALERT: u8 = 21;
const VERSION_REFUSED: u8 = 70;

/// Polls until `done` returns true, and prints the time taken.
pub fn eventually(description: &str, done: impl Fn() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "{description}: timed out after {WAIT_TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(300));
    }
    println!("{description}: {:.1} s", start.elapsed().as_secs_f64());
}

pub fn restarts(namespace: &TestNamespace) -> Vec<Option<String>> {
    namespace.names().iter().map(|name| namespace.pod_uid(name)).collect()
}

/// Issues a certificate from the cluster's own peer or client CA, as if the current time were `since`.
fn issue_from_cluster_ca(
    namespace: &TestNamespace,
    side: &str,
    names: Vec<String>,
    since: Timestamp,
) -> Issued {
    let stored = secret(namespace, &format!("demo-{side}-ca")).unwrap();
    let id = stored["issuer"].trim();
    let key = SecretKey::new(stored[&format!("{id}.key")].as_str());
    let authority = Ca::load(&stored[&format!("{id}.crt")], key).unwrap();
    let request = Request { common_name: "other".into(), names };
    authority.issue(&request, since, Duration::from_secs(30 * 24 * 3600)).unwrap()
}

#[test]
fn a_cluster_uses_tls_by_default_and_member_secrets_are_repaired() {
    let namespace = TestNamespace::new("quorate-tls");
    // The spec has no `tls` field.
    namespace.apply_spec("demo", "size: 3");
    let elapsed = namespace.wait_ready("demo", 3);
    println!("three members with TLS: {:.1} s", elapsed.as_secs_f64());
    let status = namespace.status("demo");
    assert!(status.members.iter().all(|member| member.peer_url.starts_with("https://")), "{status:?}");
    assert!(status.members.iter().all(|member| member.client_url.starts_with("https://")), "{status:?}");

    let member = namespace.follower();
    let clients = secret(&namespace, "demo-client").unwrap();
    let peers = secret(&namespace, &format!("{member}-tls")).unwrap();
    let client = Some((clients["tls.crt"].as_str(), clients["tls.key"].as_str()));
    let peer = Some((peers["peer.crt"].as_str(), peers["peer.key"].as_str()));
    // Peers resolve the DNS names in a certificate, and accept a certificate without names from any address.
    let nameless = issue_from_cluster_ca(&namespace, "peer", Vec::new(), Timestamp::now());
    let nameless = Some((nameless.certificate.as_str(), nameless.key.reveal()));
    for (port, right, others) in [
        (Port::Client, client, [("no certificate", None), ("a peer certificate", peer)]),
        (Port::Peer, nameless, [("no certificate", None), ("a client certificate", client)]),
    ] {
        let welcome = handshake(&namespace, &member, port, right);
        assert!(welcome.is_ok(), "{port:?}: {welcome:?}");
        for (description, own) in others {
            let refused = handshake(&namespace, &member, port, own);
            assert!(refused.is_err(), "the {port:?} port accepted a connection with {description}");
        }
        assert_eq!(
            hello_response(&namespace, &member, port, 0x0303).0,
            HANDSHAKE,
            "TLS 1.2 on the {port:?} port"
        );
        assert_eq!(
            hello_response(&namespace, &member, port, 0x0302),
            (ALERT, VERSION_REFUSED),
            "TLS 1.1 on the {port:?} port"
        );
    }

    let before = restarts(&namespace);
    let there = |name: &str, entry: &str| {
        let data = secret(&namespace, name).unwrap_or_default();
        data.get(entry).is_some_and(|pem| Certificate::read(pem).is_ok())
    };
    let own: Vec<_> = namespace.names().iter().map(|member| format!("{member}-tls")).collect();
    namespace.kubectl.must(&["delete", "secret", &own[0]], "");
    // One certificate is from last year. The other was issued by a clock that is three hours ahead, so it is
    // not valid yet, although certificates are backdated by two hours.
    let hour = Duration::from_secs(3600);
    let damaged = [
        (&own[1], "expired", Timestamp::now() - 400 * 24 * hour),
        (&own[2], "not yet valid", Timestamp::now() + 3 * hour),
    ];
    let damaged = damaged.map(|(own, description, since)| {
        let names = Certificate::read(&secret(&namespace, own).unwrap()["peer.crt"]).unwrap().names;
        let peer = issue_from_cluster_ca(&namespace, "peer", names, since);
        let change = serde_json::json!({ "stringData": {
            "server.crt": "garbage", "peer.crt": peer.certificate, "peer.key": peer.key.reveal(),
        }});
        namespace
            .kubectl
            .must(&["patch", "secret", own, "--type=merge", "--patch", &change.to_string()], "");
        (own, description, peer.certificate)
    });
    eventually("the deleted member Secret is recreated", || there(&own[0], "peer.crt"));
    for (own, description, certificate) in damaged {
        eventually(&format!("corrupt and {description} certificates are reissued"), || {
            there(own, "server.crt") && secret(&namespace, own).unwrap()["peer.crt"] != certificate
        });
    }
    assert_eq!(restarts(&namespace), before, "no member may be restarted");
    assert_no_key_is_exposed(&namespace.kubectl, "quorate-system");
}

#[tag(gate, write_load)]
#[test]
fn a_cluster_moves_to_tls_and_back_under_load() {
    let namespace = TestNamespace::with_cluster("quorate-tls-moves", 3);
    let names = namespace.names();
    // An existing cluster keeps its TLS mode when the `tls` field is removed from its spec.
    namespace.apply_spec("demo", "size: 3");
    namespace.wait("demo", "a spec without tls", |status| {
        status.observed_generation == Some(2) && status.is("SpecApplied") && status.is("Ready")
    });
    assert!(
        namespace
            .status("demo")
            .members
            .iter()
            .all(|member| member.client_url.starts_with("http://"))
    );
    let dir = tempfile::tempdir().unwrap();
    for (description, to, spec, scheme, ports) in [
        ("to TLS", Direction::Tls, MANAGED, "https://", "client:2379:client-tls client-tls:2384:client-tls "),
        ("to plain text", Direction::PlainText, DISABLED, "http://", "client:2379:client "),
    ] {
        // The clients must switch ports, because no port is open on all members for the whole migration.
        let load = clients::load(&namespace, 50, to, &dir);
        namespace.apply("demo", spec);
        if to == Direction::Tls {
            clients::fetch(&namespace, dir.path());
        }
        let elapsed = namespace.wait_up_to("demo", description, TLS_MIGRATION_TIMEOUT, |status| {
            status.updated_members == 3
                && status.is("Ready")
                && status.is("SpecApplied")
                && status.members.len() == 3
                && status.members.iter().all(|member| member.peer_url.starts_with(scheme))
                && status.members.iter().all(|member| member.client_url.starts_with(scheme))
        });
        println!("{description}: {:.1} s", elapsed.as_secs_f64());
        planned(description, &load.finish());
        let path = "jsonpath={range .spec.ports[*]}{.name}:{.port}:{.targetPort} {end}";
        assert_eq!(namespace.kubectl.must(&["get", "service", "demo", "--output", path], ""), ports);
    }
    assert_eq!(namespace.names(), names, "no member may be replaced");
}

#[tag(soak)]
#[test]
fn a_secret_of_another_owner_is_not_modified() {
    let namespace = TestNamespace::new("quorate-tls-foreign");
    // The client Secret comes last, because only clients depend on it.
    let foreign = ["demo-peer-ca", "demo-client-ca", "demo-client"];
    for name in foreign {
        namespace
            .kubectl
            .must(&["create", "secret", "generic", name, "--from-literal=a=b"], "");
    }
    namespace.apply_spec("demo", "size: 3");
    for name in foreign {
        eventually(&format!("the conflicting Secret {name} is reported"), || {
            let status = namespace.status("demo");
            status.conditions.iter().any(|condition| {
                condition
                    .message
                    .contains(&format!("{name} already exists and does not belong to this cluster"))
            })
        });
        assert_eq!(secret(&namespace, name).unwrap()["a"], "b");
        assert!(name == "demo-client" || namespace.names().is_empty(), "no member may be created");
        namespace.kubectl.must(&["delete", "secret", name], "");
    }
    namespace.wait_ready("demo", 3);
}
