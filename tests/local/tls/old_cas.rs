//! The replacement of a CA that is lost or old, with TLS and authentication on.

use std::fs;

use jiff::Timestamp;
use quorate_pki::CaSet;
use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    etcd::binary,
    load::{Load, RATE},
    tag,
    up::Up,
    users::user,
};

use super::{CHANGE_TIMEOUT, DAY, all_authorities, authority, authority_files, read, rotated, urls};
use crate::users::can_put;

fn prepare() -> Up {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply("tls: {}, auth: {mode: Enabled}", &user("billing", "{prefix: /billing/, may: ReadWrite}"));
    up
}

fn certificates_say(status: &ClusterStatus, reason: &str, words: &str) -> bool {
    let condition = status.condition("CertificatesReady");
    condition.is_some_and(|condition| condition.reason == reason && condition.message.contains(words))
}

/// Rotates the CAs, and checks that no member opens a plaintext port meanwhile.
fn rotate(up: &Up) {
    let before = all_authorities(up);
    up.succeed(&["rotate-certificates"]);

    let is_rotated = rotated(up, &before);
    up.wait("the new CAs", CHANGE_TIMEOUT, |status| {
        assert!(urls(up).iter().all(|url| !url.starts_with("http://")), "{status:?}");
        is_rotated(status) && certificates_say(status, "AsExpected", "") && status.is("AuthReady")
    });

    assert_eq!(read(up.dir().join("users/billing/ca.crt")), authority(up, "client").certificate());
    assert!(can_put(up, "billing", "/billing/a"));
}

#[tag(gate, slow)]
#[test]
fn lost_cas_are_replaced_on_request_while_clients_keep_writing() {
    let mut up = prepare();
    up.run();
    up.wait("the user", CHANGE_TIMEOUT, |status| status.is("Ready") && status.is("AuthReady"));

    let client_cas = up.dir().join("tls/authorities/client");
    fs::remove_dir_all(&client_cas).unwrap();
    fs::create_dir(&client_cas).unwrap();
    fs::remove_file(authority_files(&up, "peer")[0].with_extension("key")).unwrap();

    // The members start without their CAs.
    up.interrupt();
    up.run();
    up.wait("the loss", CHANGE_TIMEOUT, |status| {
        status.ready_members == 3 && certificates_say(status, "AuthorityLost", "the client CA is missing")
    });

    let load = Load::start(&up.dir(), RATE);
    rotate(&up);
    load.finish().assert_uninterrupted("the replacement of the CAs");
}

#[tag(soak)]
#[test]
fn lost_cas_are_replaced_even_without_the_client_certificate() {
    let mut up = prepare();
    up.run();
    up.wait("the user", CHANGE_TIMEOUT, |status| status.is("Ready") && status.is("AuthReady"));

    up.interrupt();
    fs::remove_dir_all(up.dir().join("tls")).unwrap();
    for side in ["peer", "client"] {
        fs::create_dir_all(up.dir().join("tls/authorities").join(side)).unwrap();
    }
    up.run();
    up.wait("the loss", CHANGE_TIMEOUT, |status| {
        status.ready_members == 3 && certificates_say(status, "AuthorityLost", "rotate-certificates")
    });

    rotate(&up);
}

#[tag(soak)]
#[test]
fn an_old_client_ca_stays_in_use_for_a_month_unless_a_rotation_is_requested() {
    let mut up = prepare();
    let client_cas = up.dir().join("tls/authorities/client");
    fs::create_dir_all(&client_cas).unwrap();
    for (name, text) in CaSet::default()
        .with_another("old", Timestamp::now() - DAY * 2600, DAY * 3650)
        .unwrap()
    {
        fs::write(client_cas.join(name), text.unwrap()).unwrap();
    }
    let old = authority(&up, "client").id().0.clone();

    up.run();
    let due = (Timestamp::now() + DAY * 30).strftime("%Y-%m").to_string();
    up.wait("the postponed rotation", CHANGE_TIMEOUT, |status| {
        status.is("Ready") && certificates_say(status, "Rotating", &format!("their new ca.crt before {due}"))
    });
    up.succeed(&["restart", &up.follower(), "--wait", "--timeout=200"]);
    assert_eq!(read(client_cas.join("issuer")), old);

    rotate(&up);
}
