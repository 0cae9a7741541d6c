//! The JSON gateway, which calls etcd with the certificate that the members share.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_pki::{Ca, Issued, Request};
use quorate_test::{gateway::Gateway, kubernetes::namespace::TestNamespace, tag};

use super::external_certificates::{ROLLOUT_TIMEOUT, YEAR, apply_secret, authority, leaf};
use crate::{helpers::wait_for, migration::adoption::etcdctl};

fn client_certificate(authority: &Ca, name: &str) -> Issued {
    let request = Request { common_name: name.into(), names: Vec::new() };
    authority.issue(&request, Timestamp::now(), YEAR).unwrap()
}

#[tag(gate, slow)]
#[test]
fn the_name_in_the_members_certificate_gets_no_role_and_loses_the_one_it_has() {
    let (home, authority) = (TestNamespace::new("quorate-gateway"), authority("ours"));
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "server"));
    apply_secret(&home, "my-client", authority.certificate(), &client_certificate(&authority, "operator"));
    let apply = |auth: &str, client: &str| {
        let tls =
            format!("tls: {{rotationWindow: 1s, client: {{mode: Secret, secretName: my-server, {client}}}}}");
        home.apply_spec("demo", &format!("size: 3\nauth: {{{auth}}}\n{tls}"));
    };

    apply("mode: Enabled", "");
    wait_for(&home, "SpecApplied", &["False", "set spec.tls.client.clientSecretName"]);
    assert!(home.names().is_empty(), "a new cluster is refused");

    apply("", "");
    home.wait_ready("demo", 3);
    assert!(!etcdctl(&home, &["user", "list"]).contains("server"));

    // The last release did this by itself.
    for command in ["user add server --no-password", "user grant-role server root", "auth enable"] {
        etcdctl(&home, &Vec::from_iter(command.split(' ')));
    }
    apply("mode: Enabled", "");
    wait_for(&home, "AuthReady", &["False UnsafeGateway", "clientSecretName"]);
    home.wait_ready("demo", 3);

    let nameless = client_certificate(&authority, "");
    let files = [
        ("ca", authority.certificate()),
        ("certificate", &nameless.certificate),
        ("key", nameless.key.reveal()),
    ];
    let data = BTreeMap::from(files.map(|(name, text)| (name.to_owned(), text.to_owned())));
    let service = format!("demo.{}.svc.cluster.local", home.kubectl.name());
    let gateway = Gateway::new(&data, &files.map(|(name, _)| name), Some(service));
    let without_login = || gateway.without_login(&format!("{}:2384", home.address(&home.leader())));
    assert_eq!(without_login(), [200; 3], "the fault is in effect");

    apply("mode: Enabled", "clientSecretName: my-client");
    home.wait_up_to("demo", "the edit", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && status.is("AuthReady")
    });
    assert!(without_login().iter().all(|code| (400..500).contains(code)), "{:?}", without_login());
}
