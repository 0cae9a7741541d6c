//! Authentication and EtcdUsers.

mod lockout;
mod passwords;

use std::{fs, time::Duration};

use quorate_test::{
    kubernetes::namespace::{TestNamespace, secret},
    load::connect_with,
    tag,
    users::{refused, user},
};

use crate::tls::{DISABLED, eventually};

const APPLY: [&str; 3] = ["apply", "--filename", "-"];
const LIMIT: Duration = Duration::from_secs(900);

fn reasons(namespace: &TestNamespace) -> String {
    namespace
        .kubectl
        .must(&["get", "etcdusers", "--output", "jsonpath={.items[*].status.conditions[*].reason}"], "")
}

/// Returns a function that reports whether the user `billing` of the namespace `of` may put a key into the
/// cluster in `home`.
fn client<'n>(home: &'n TestNamespace, of: &TestNamespace) -> impl Fn(&str) -> bool + use<'n> {
    let (data, dir) = (secret(of, "billing-etcd").unwrap(), tempfile::tempdir().unwrap());
    let (name, port) = data["endpoints"].trim_start_matches("https://").split_once(':').unwrap();
    for (file, text) in [
        ("name", name),
        ("client.crt", &data["tls.crt"]),
        ("client.key", &data["tls.key"]),
        ("ca.crt", &data["ca.crt"]),
    ] {
        fs::write(dir.path().join(file), text).unwrap();
    }
    let port = port.to_owned();
    move |key| {
        let url = format!("https://{}:{port}", home.address(&home.leader()));
        let put =
            home.wait_for(async { connect_with(&url, dir.path()).await.unwrap().put(key, "1", None).await });
        put.map_err(|error| assert!(error.to_string().contains("permission denied"), "{error}"))
            .is_ok()
    }
}

#[tag(oldest, slow)]
#[test]
fn user_access_is_granted_and_revoked_across_an_upgrade() {
    let [home, other] = ["quorate-users", "quorate-guest"].map(TestNamespace::new);
    for (text, words) in refused() {
        let output = home.kubectl.run(&APPLY, &text);
        assert!(!output.ok && output.err.contains(words), "{text}{}", output.err);
    }
    home.kubectl
        .must(&APPLY, &user("billing", "{prefix: /billing/, may: ReadWrite}"));
    let elsewhere = format!("cluster: demo, clusterNamespace: {}", home.kubectl.name());
    other.kubectl.must(
        &APPLY,
        &user("billing", "{prefix: /guest/, may: ReadWrite}").replace("cluster: demo", &elsewhere),
    );
    eventually("the missing cluster is reported", || reasons(&home) == "NoCluster");
    let apply = |version: &str, allowed: &str| {
        home.apply("demo", &format!("size: 3\nversion: {version}\ntls: {{}}\nauth: {{mode: Enabled, allowedNamespaces: [{allowed}]}}"));
        home.wait_up_to("demo", version, LIMIT, |status| {
            status.version.as_deref() == Some(version) && status.is("AuthReady")
        });
        home.wait_ready("demo", 3);
    };
    apply("3.5.37", "");
    eventually("the user is granted access", || reasons(&home) == "Granted");
    assert_eq!((&*reasons(&other), secret(&other, "billing-etcd").is_some()), ("NoCluster", false));
    apply("3.5.37", other.kubectl.name());
    eventually("the user in the other namespace is granted access", || reasons(&other) == "Granted");
    let (own, guest) = (client(&home, &home), client(&home, &other));
    assert_eq!(
        [own("/billing/a"), own("/guest/a"), guest("/billing/a"), guest("/guest/a")],
        [true, false, false, true]
    );

    other.kubectl.must(&["delete", "etcduser", "billing"], "");
    apply("3.6.18", other.kubectl.name());
    assert_eq!([own("/billing/a"), guest("/guest/a")], [true, false]);
    eventually("the deleted user's Secret is deleted", || secret(&other, "billing-etcd").is_none());
    let member = home
        .kubectl
        .run(&["exec", &home.leader(), "--container=etcd", "--", "etcdctl", "get", "a"], "");
    assert!(member.err.contains("permission denied"), "a member must not have a role: {}", member.err);
}

#[tag(gate, oldest)]
#[test]
fn credentials_need_a_mode_and_each_creation_has_a_new_password() {
    let home = TestNamespace::with_cluster("quorate-unenforced", 3);
    let billing = user("billing", "{prefix: /billing/, may: Read}");
    let password = || secret(&home, "billing-etcd").map(|data| data["password"].clone());
    home.kubectl.must(&APPLY, &billing);
    eventually("the user is refused", || reasons(&home) == "NotEnforced");
    assert!(password().is_none());

    home.apply("demo", &format!("{DISABLED}\nauth: {{mode: Enabled}}"));
    eventually("the user is granted access", || reasons(&home) == "Granted");
    let leaked = password().unwrap();

    home.kubectl
        .must(&["delete", "etcduser", "billing", "--cascade=foreground"], "");
    home.kubectl.must(&APPLY, &billing);
    eventually("the new user is granted access", || reasons(&home) == "Granted" && password().is_some());
    let current = password().unwrap();
    home.wait("demo", "the members have restarted", |status| status.is("Ready") && status.is("AuthReady"));

    let logs_in = |password: &str| {
        let login = format!("--user=billing:{password}");
        let exec = ["exec", &home.leader(), "--container=etcd", "--", "etcdctl", &login, "get", "/billing/a"];
        home.kubectl.run(&exec, "").ok
    };
    assert_eq!([logs_in(&leaked), logs_in(&current)], [false, true]);

    crate::migration::adoption::delete(&home);
    home.apply("demo", &format!("{DISABLED}\nauth: {{mode: Enabled}}\nbootstrap: {{adopt: true}}"));
    home.wait("demo", "the adopted cluster", |status| status.is("Ready") && status.is("AuthReady"));
    eventually("the user is granted access again", || reasons(&home) == "Granted");
    assert!(password() == Some(current.clone()) && logs_in(&current), "an adoption keeps the password");
}
