//! Company CAs that restrict what they may certify.

use std::{fs, path::Path, process::Command};

use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused, succeeded},
    tag,
};
use tempfile::TempDir;

use crate::{RATE, finish_planned_load, helpers::processes};

pub const CONSTRAINED: &str =
    "nameConstraints=critical,permitted;DNS:.corp.test,permitted;IP:10.0.0.0/255.0.0.0";

/// Returns a `tls.folder` with an intermediate CA that has this extension.
pub fn intermediate_ca(extension: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 900";
    let script = format!(
        "{create} -keyout root.key -subj /CN=root -out root.crt
         {create} -keyout ca.key -subj /CN=company -CA root.crt -CAkey root.key -addext '{extension}' -out ca.crt"
    );
    succeeded(Command::new("sh").current_dir(&dir).args(["-ec", &script]).output().unwrap());
    dir
}

fn manifest(hosts: &Hosts, ca: &Path, names: &str) -> String {
    let spec = format!("size: 3, tls: {{rotationWindow: 2s, client: {{extraNames: [{names}]}}}}");
    hosts.edited_manifest(&spec, 3, |text| format!("{text}tls: {{folder: {}}}\n", ca.display()))
}

#[tag(gate, slow)]
#[test]
fn a_ca_either_works_or_reaches_no_member() {
    let hosts = Hosts::start(3);
    let apply = |ca: &TempDir, names| hosts.apply(&manifest(&hosts, ca.path(), names), &[]);
    let (company, before) = (intermediate_ca(CONSTRAINED), processes(&hosts));
    hosts.begin_load(RATE);
    for (extension, expected) in [
        ("nameConstraints=permitted;IP:192.168.0.0/255.255.0.0", "do not permit 10.9."),
        ("extendedKeyUsage=serverAuth", "lacks the key usage clientAuth"),
    ] {
        assert_refused(&apply(&intermediate_ca(extension), ""), 3, expected);
    }
    assert_refused(&apply(&company, "etcd.other.test"), 3, "do not permit etcd.other.test");
    assert_eq!(processes(&hosts), before);

    // Only etcd rejects a trusted CA for a critical extension that it does not know.
    let certificates = || [1, 2, 3].map(|host| hosts.sh(host, &format!("cat {MEMBERS}/*/tls/*/tls.crt")));
    let (unknown, issued) = (intermediate_ca("1.2.3.4=critical,ASN1:NULL"), certificates());
    let output = hosts.command(&["up", "-f", &manifest(&hosts, unknown.path(), ""), "--timeout", "300"]);
    assert_refused(&output, 1, "does not accept a trial certificate");
    assert_eq!(certificates(), issued);

    succeeded(apply(&company, "etcd.corp.test"));
    let names =
        hosts.sh(1, &format!("openssl x509 -in {MEMBERS}/*/tls/client/tls.crt -noout -ext subjectAltName"));
    assert!(names.contains("etcd.corp.test") && !names.contains("localhost"), "{names}");
    assert_refused(&apply(&company, "etcd.other.test"), 3, "do not permit etcd.other.test");
    finish_planned_load(&hosts, "a CA with name constraints");
}

#[tag(soak)]
#[test]
fn the_client_ca_replaces_a_deleted_peer_ca() {
    let hosts = Hosts::prepare(3);
    let [clients, peers] = [CONSTRAINED; 2].map(intermediate_ca);
    let files = ["ca.crt", "ca.key"]
        .map(|name| (peers.path().join(name), clients.path().join(format!("peer-{name}"))));
    files.iter().for_each(|(from, to)| fs::rename(from, to).unwrap());
    let manifest = manifest(&hosts, clients.path(), "");
    succeeded(hosts.apply(&manifest, &[]));
    files.iter().for_each(|(_, path)| fs::remove_file(path).unwrap());
    succeeded(hosts.apply(&manifest, &[]));
    let expected = fs::read_to_string(clients.path().join("ca.crt")).unwrap();
    (1..=3).for_each(|host| {
        assert_eq!(hosts.sh(host, &format!("cat {MEMBERS}/*/tls/peer-ca.crt")), expected.trim())
    });
}
