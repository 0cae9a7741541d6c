//! Enables TLS, rotates the CAs and disables TLS again while the cluster serves clients.

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    in_process::runtime,
    load::{connect, connect_with},
    tag,
    up::{Up, processes_below},
};

use super::{
    CHANGE_TIMEOUT, PLAIN, SECURED, UNSET, applied, read, renewal::rotate_cas, serves, spec, start,
    under_load, urls,
};

quorate_test::test_versions!(
    enable_tls_rotate_cas_and_disable_tls_under_load:
    #[tag(soak)] V3_5, #[tag(gate, slow)] V3_6, #[tag(soak)] V3_7
);

fn enable_tls_rotate_cas_and_disable_tls_under_load(minor: Minor) {
    let up = start(minor, PLAIN);
    assert!(urls(&up).iter().all(|url| url.starts_with("http://")), "{:?}", urls(&up));
    omitting_tls_changes_nothing(&up, minor);
    for (description, tls, scheme) in
        [("plain text → TLS", SECURED, "https://"), ("TLS → plain text", PLAIN, "http://")]
    {
        let next = up.status().observed_generation.unwrap() + 1;
        under_load(&up, &format!("{minor}: {description}"), applied(next), |up| {
            up.write_spec(&spec(minor, tls))
        });
        assert!(urls(&up).iter().all(|url| url.starts_with(scheme)), "{:?}", urls(&up));
        let listening = listening(&up);
        assert_eq!(listening.len(), 3 * 3, "a client, peer and metrics port per member: {listening:?}");
        omitting_tls_changes_nothing(&up, minor);
        if tls == SECURED {
            rotate_cas(&up, &format!("{minor}: CA rotation"));
        }
    }
}

/// Checks that removing `tls` from the spec does not change an existing cluster.
fn omitting_tls_changes_nothing(up: &Up, minor: Minor) {
    let previous = (urls(up), processes_below(&up.dir()));
    let next = up.status().observed_generation.unwrap() + 1;
    up.write_spec(&spec(minor, UNSET));
    up.wait("a spec without tls", SECONDS(30), applied(next));
    assert_eq!((urls(up), processes_below(&up.dir())), previous, "no process was restarted");
}

/// Returns the listen URLs on the command lines of the cluster's etcd processes.
fn listening(up: &Up) -> Vec<String> {
    let flags = processes_below(&up.dir()).into_iter().flat_map(|pid| {
        let line = read(format!("/proc/{pid}/cmdline"));
        line.split('\0')
            .filter(|flag| flag.starts_with("--listen-"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    });
    flags
        .flat_map(|flag| flag.split(',').map(str::to_owned).collect::<Vec<_>>())
        .collect()
}

#[tag(soak)]
#[test]
fn plaintext_clients_can_be_served_alongside_tls() {
    let minor = Minor::V3_6;
    let up = start(minor, PLAIN);
    let old = up.status().members[0].client_url.clone();
    let both = "tls: {peer: {mode: Managed}, client: {mode: Managed, plaintext: true}}";
    up.write_manifest(&spec(minor, both));
    up.wait("both TLS and plaintext listeners", CHANGE_TIMEOUT, applied(2));
    let new = up.status().members[0].client_url.clone();
    assert!(new.starts_with("https://"), "{new}");
    runtime().block_on(async {
        assert!(serves(connect(&old).await).await, "the old plaintext URL still works");
        assert!(serves(connect_with(&new, &up.dir().join("tls")).await).await);
    });
}
