//! A change of security that would lock Quorate out.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    in_process::runtime,
    load::{connect_with, endpoints},
    tag,
    up::{Up, processes_below},
    users::user,
};

use super::{ACCESS, LIMIT, can_put, wait};

/// Changes the admin's password in etcd, with the client certificate.
fn set_admin_password(up: &Up, password: &str) {
    runtime().block_on(async {
        let mut root = connect_with(&endpoints(&up.dir())[0], &up.dir().join("tls")).await.unwrap();
        root.user_change_password("quorate-admin", password).await.unwrap();
    });
}

#[tag(gate)]
#[test]
fn the_tls_port_stays_open_until_the_admin_password_works() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let apply = |up: &Up, client: &str| {
        up.apply(
            &format!("auth: {{mode: Enabled}}, tls: {{client: {{{client}}}}}"),
            &user("billing", ACCESS),
        );
    };
    apply(&up, "plaintext: true");
    up.run();
    wait(&up, 1, "Enabled");
    assert!(!up.log().contains("restarting"), "a new cluster has no watches to close");
    let members = processes_below(&up.dir());

    set_admin_password(&up, "not stored");
    apply(&up, "mode: Disabled");
    up.wait("the change to wait", LIMIT, |status| {
        let applied = status.condition("SpecApplied").unwrap();
        applied.message.contains("once passwords work")
            && status.condition("AuthReady").unwrap().reason == "LoginFailed"
    });
    assert_eq!(processes_below(&up.dir()), members, "no member was restarted");

    set_admin_password(&up, &fs::read_to_string(up.dir().join("login/password")).unwrap());
    wait(&up, 2, "Enabled");
    assert!(endpoints(&up.dir()).iter().all(|url| url.starts_with("http://")));
    assert!(can_put(&up, "billing", "/billing/a"));
}
