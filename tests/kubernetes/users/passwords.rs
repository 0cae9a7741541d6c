//! Password logins under TLS, and Secrets in the form that a client expects.

use std::time::Duration;

use quorate_test::{
    gateway::Gateway,
    kubernetes::namespace::{TestNamespace, addresses, secret},
    tag,
    users::app,
};

use crate::tls::eventually;

const APPLY: [&str; 3] = ["apply", "--filename", "-"];
const LIMIT: Duration = Duration::from_secs(900);
const KEYS: [&str; 3] = ["etcd-ca.crt", "etcd.crt", "etcd.key"];

#[tag(gate, slow)]
#[test]
fn a_client_that_has_not_logged_in_gets_no_access_not_even_during_an_upgrade() {
    let home = TestNamespace::new("quorate-passwords");
    let apply = |version: &str, tls: &str| {
        home.apply("demo", &format!("size: 3\nversion: {version}\ntls: {{{tls}}}\nauth: {{mode: Enabled}}"));
        let generation = home
            .kubectl
            .must(&["get", "etcd/demo", "--output=jsonpath={.metadata.generation}"], "");
        home.wait_up_to("demo", version, LIMIT, |status| {
            status.observed_generation == generation.parse().ok() && status.is("Ready")
        });
    };
    let set_password = |password: &str| {
        home.kubectl.must(
            &APPLY,
            &format!(
                "apiVersion: v1\nkind: Secret\nmetadata: {{name: mine}}\nstringData: {{pw: {password}}}"
            ),
        );
    };
    let form = "secret: {name: for-app, keys: {ca.crt: etcd-ca.crt, tls.crt: etcd.crt, tls.key: etcd.key}}";
    home.kubectl
        .must(&APPLY, &app("app", &format!("password: {{secretName: mine, key: pw}}, {form}")));
    apply("3.5.37", "");
    let reason = || {
        home.kubectl
            .must(&["get", "etcduser/app", "--output=jsonpath={.status.conditions[*].reason}"], "")
    };
    eventually("the missing Secret is reported", || reason() == "NoPassword");
    assert_eq!(home.status("demo").condition("AuthReady").unwrap().reason, "NoPassword");
    set_password("first");
    eventually("the user is granted access", || reason() == "Granted");

    let data = secret(&home, "for-app").unwrap();
    let service = format!("demo.{}.svc", home.kubectl.name());
    assert_eq!(data["hosts"], format!("{service}:2384"));
    assert!(data.keys().eq([
        "endpoints",
        "etcd-ca.crt",
        "etcd.crt",
        "etcd.key",
        "hosts",
        "password",
        "username"
    ]));
    let can_put = |gateway: &Gateway, password| {
        gateway.can_put(&format!("{}:2384", home.address(&home.leader())), ("app", password), "/app/a")
    };
    let gateway = Gateway::new(&data, &KEYS, Some(service.clone()));
    assert!(can_put(&gateway, "first"));

    // The guard takes a snapshot before each change of the minor version, which requires the root role.
    let members = home
        .endpoints_by("demo", |slice| addresses(slice).map(|address| format!("{address}:2384")).collect());
    let anonymous = gateway.keep_trying(move || members());
    set_password("second");
    apply("3.6.18", "");
    eventually("the Secret has the new password", || {
        secret(&home, "for-app").unwrap()["password"] == "second"
    });
    assert_eq!([can_put(&gateway, "second"), can_put(&gateway, "first")], [true, false]);
    apply("3.6.18", "client: {serverOnly: true}");
    apply("3.5.37", "client: {serverOnly: true}");
    anonymous.assert_refused();
    assert!(can_put(&Gateway::new(&data, &KEYS[..1], Some(service)), "second"));
    let events = home.events().join("\n");
    assert!(home.names().iter().all(|member| !events.contains(&format!("user {member}"))), "{events}");
}
