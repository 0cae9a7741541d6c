//! Adoption of members that use TLS and passwords, and that listen only on some addresses.

use std::fs;

use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused, succeeded},
    old::{Etcdctl, certificates, tls_flags},
    tag, users,
};
use tempfile::TempDir;

const ADOPT: &str = "size: 3, bootstrap: {adopt: true}";

/// A cluster with TLS and authentication on three hosts that also have a second address.
struct SourceCluster {
    hosts: Hosts,
    certificates: TempDir,
    /// The CA and the password, without a client certificate.
    files: TempDir,
    port: u16,
}

impl SourceCluster {
    fn start(port: u16, keep_flag: impl Fn(&str) -> bool) -> Self {
        Self::with_loopback("https", port, keep_flag)
    }

    /// Starts members that serve `scheme` on 127.0.0.1.
    fn with_loopback(scheme: &str, port: u16, keep_flag: impl Fn(&str) -> bool) -> Self {
        let hosts = Hosts::prepare(3);
        let names: String = (1..=3).map(|n| format!("IP:{},", hosts.address(n))).collect();
        let certificates = certificates(&format!("{names}DNS:etcd.example"));
        let peers: Vec<_> = (1..=3).map(|n| format!("m{n}=https://{}:2380", hosts.address(n))).collect();
        let mut flags = tls_flags("/srv".as_ref(), "/srv".as_ref());
        flags.retain(|flag| keep_flag(flag));
        for n in 1..=3 {
            hosts.upload(n, certificates.path());
            let (address, second) = (hosts.address(n), hosts.address(10 + n));
            hosts.sh(n, &format!(
                "ip addr add {second}/24 dev eth0
                 setsid -f /usr/local/lib/quorate/etcd/{}/etcd --name m{n} --data-dir /var/lib/etcd --initial-cluster {} \
                 --listen-peer-urls https://{address}:2380 --initial-advertise-peer-urls https://{address}:2380 \
                 --listen-client-urls https://{address}:{port},{scheme}://127.0.0.1:{port} \
                 --advertise-client-urls https://{address}:{port} --bcrypt-cost 4 {} >>/var/log/etcd.log 2>&1",
                hosts.binary.version,
                peers.join(","),
                flags.join(" ")
            ));
        }
        (1..=3).for_each(|n| hosts.wait_on(n, "grep -q 'ready to serve client requests' /var/log/etcd.log"));
        let specified = tempfile::tempdir().unwrap();
        for name in ["ca.crt", "ca.key"] {
            fs::copy(certificates.path().join(name), specified.path().join(name)).unwrap();
        }
        fs::write(specified.path().join("password"), "secret\n").unwrap();
        let old = Self { hosts, certificates, files: specified, port };
        for expected in ["put before yes", "user add root:secret", "user grant-role root root", "auth enable"]
        {
            old.etcdctl(&old.certificate()).run(expected);
        }
        old
    }

    fn etcdctl(&self, flags: &str) -> Etcdctl {
        let urls = [1, 2, 3].map(|n| format!("https://{}:{}", self.hosts.address(n), self.port));
        let trust = self.certificates.path().join("ca.crt");
        Etcdctl::new(&self.hosts.binary, &urls, &format!("--cacert={} {flags}", trust.display()))
    }

    fn certificate(&self) -> String {
        format!("--cert={0}/client.crt --key={0}/client.key", self.certificates.path().display())
    }

    /// Writes a manifest whose EtcdHosts document has the given directory `fields`, followed by `rest`.
    fn manifest(&self, fields: &[&str], rest: &str) -> String {
        let dir = self.files.path().display();
        let fields: String = fields.iter().map(|field| format!("{field}: {{folder: {dir}}}\n")).collect();
        self.hosts
            .edited_manifest(ADOPT, 3, |text| format!("{text}port: {}\n{fields}{rest}", self.port))
    }

    fn assert_adopted_privately(&self) {
        assert!(self.hosts.wait_healthy().iter().all(|name| name.starts_with("demo-")));
        let (address, port) = (self.hosts.address(2), self.port);
        let mut expected = Vec::from([0, 1, 2, 5].map(|offset| format!("{address}:{}", port + offset)));
        expected.push(format!("127.0.0.1:{port}"));
        assert_eq!(self.hosts.listening(2), expected);
    }
}

#[tag(soak)]
#[test]
fn old_client_certificates_keep_working_and_no_address_is_opened() {
    let old = SourceCluster::start(2379, |_| true);
    let hosts = &old.hosts;
    assert_refused(&hosts.apply(&old.manifest(&[], ""), &[]), 3, "set tls.folder");
    assert_refused(&hosts.apply(&old.manifest(&["tls"], ""), &[]), 3, "provide the password");
    let manifest = old.manifest(&["tls", "login"], "");
    let listen = format!("listening on {}, 127.0.0.1", hosts.address(1));
    assert!(succeeded(hosts.apply(&manifest, &["--dry-run"])).contains(&listen));
    assert_eq!(old.etcdctl(&old.certificate()).run("user list"), "root");

    assert!(succeeded(hosts.apply(&manifest, &[])).contains("ETCDCTL_USER=quorate-admin:"));
    old.assert_adopted_privately();
    assert_eq!(old.etcdctl(&old.certificate()).run("get before --print-value-only"), "yes");
    let password = fs::read_to_string(hosts.dir().join("login/password")).unwrap();
    let users = hosts.etcdctl(&["user", "list", &format!("--user=quorate-admin:{password}")]);
    assert_eq!(users, "quorate-admin\nroot\n");
    hosts.sh(1, &format!("openssl x509 -in {MEMBERS}/*/tls/client/tls.crt -text | grep -q DNS:etcd.example"));
    assert!(succeeded(hosts.apply(&manifest, &[])).contains("makes no changes"));
    old.assert_adopted_privately();
}

#[tag(soak)]
#[test]
fn clients_with_only_a_password_keep_working_until_certificates_are_required() {
    let old =
        SourceCluster::start(4001, |flag| flag != "--client-cert-auth" && !flag.starts_with("--trusted-ca"));
    let (hosts, by_password) = (&old.hosts, old.etcdctl("--user=root:secret"));
    let with_user = old.manifest(&["tls", "login"], &users::many(1));
    assert_refused(&hosts.apply(&with_user, &[]), 3, "requireClientCertificates: true");
    assert!(succeeded(hosts.apply(&old.manifest(&["tls", "login"], ""), &[])).contains("ETCDCTL_USER="));
    old.assert_adopted_privately();
    assert_eq!(by_password.run("get before --print-value-only"), "yes");

    succeeded(hosts.apply(&old.manifest(&[], "requireClientCertificates: true\n"), &[]));
    hosts.wait_healthy();
    assert!(
        !by_password
            .command("get before --dial-timeout=1s")
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!(old.etcdctl(&old.certificate()).run("get before --print-value-only"), "yes");
}

#[tag(soak)]
#[test]
fn a_client_url_that_new_members_cannot_serve_blocks_the_adoption() {
    let old = SourceCluster::with_loopback("http", 2379, |_| true);
    let (hosts, manifest) = (&old.hosts, old.manifest(&["tls", "login"], ""));
    for flags in [&["--dry-run"][..], &[]] {
        assert_refused(&hosts.apply(&manifest, flags), 3, "serves clients at http://127.0.0.1:2379");
    }
    assert_eq!(old.etcdctl(&old.certificate()).run("user list"), "root");
    let confirm = |text: String, n| {
        let address = hosts.address(n);
        text.replace(&format!("{address}}}"), &format!("{address}, listen: [{address}]}}"))
    };
    fs::write(&manifest, (1..=3).fold(fs::read_to_string(&manifest).unwrap(), confirm)).unwrap();
    let output = hosts.apply(&manifest, &["--dry-run"]);
    assert_refused(&output, 0, "host3 will no longer listen on http://127.0.0.1:2379");
}

#[tag(soak)]
#[test]
fn listen_urls_are_found_in_the_environment_and_in_a_configuration_file() {
    let hosts = Hosts::prepare(3);
    let peers = [1, 2, 3].map(|n| format!("m{n}=http://{}:2380", hosts.address(n))).join(",");
    for n in 1..=3 {
        let address = hosts.address(n);
        let settings = [
            ("name", format!("m{n}")),
            ("data-dir", "/var/lib/etcd".into()),
            ("initial-cluster", peers.clone()),
            ("listen-peer-urls", format!("http://{address}:2380")),
            ("initial-advertise-peer-urls", format!("http://{address}:2380")),
            ("listen-client-urls", format!("http://{address}:2379")),
            ("advertise-client-urls", format!("http://{address}:2379,http://etcd.example:2379")),
            ("listen-metrics-urls", format!("http://127.0.0.1:900{n}")),
        ];
        let joined = |format: fn(&str, &str) -> String| {
            settings.each_ref().map(|(name, value)| format(name, value)).join(" ")
        };
        let etcd = format!("setsid -f /usr/local/lib/quorate/etcd/{}/etcd", hosts.binary.version);
        let start = match n {
            1 => format!("{etcd} {}", joined(|name, value| format!("--{name}={value}"))),
            2 => format!(
                "{} {etcd}",
                joined(|name, value| format!("ETCD_{}={value}", name.to_uppercase().replace('-', "_")))
            ),
            _ => format!(
                "printf '%s\\n' {} >/etc/etcd.yaml; {etcd} --config-file /etc/etcd.yaml",
                joined(|name, value| format!("\"{name}: '{value}'\""))
            ),
        };
        hosts.sh(n, &format!("{start} >>/var/log/etcd.log 2>&1"));
    }
    (1..=3).for_each(|n| hosts.wait_on(n, "grep -q 'ready to serve client requests' /var/log/etcd.log"));
    let output = hosts.apply(&hosts.manifest(ADOPT, 3), &["--dry-run"]);
    for n in 1..=3 {
        assert_refused(&output, 0, &format!("host{n} will no longer listen on http://127.0.0.1:900{n}"));
    }
    assert_refused(&output, 0, "and no longer http://etcd.example:2379");
}
