//! A running cluster changes to the user's own CA, and from one such CA to the next.

use std::{fs, path::Path, process::Command};

use quorate_test::{
    hosts::{Hosts, MEMBERS, succeeded},
    old::{Etcdctl, certificates},
    tag,
};

#[tag(soak)]
#[test]
fn the_ca_is_replaced_and_renewed_under_load() {
    let hosts = Hosts::prepare(3);
    let spec = "size: 3, auth: {mode: Enabled}, tls: {rotationWindow: 10s}";
    hosts.up(spec, 3);
    let members = hosts.wait_healthy();
    let apply = |ca: &Path| {
        let manifest =
            hosts.edited_manifest(spec, 3, |text| format!("{text}tls: {{folder: {}}}\n", ca.display()));
        let output = hosts.apply(&manifest, &[]);
        let notes = String::from_utf8_lossy(&output.stderr).into_owned();
        succeeded(output);
        notes
    };
    let assert_trusts_only = |ca: &Path| {
        let expected = fs::read_to_string(ca.join("ca.crt")).unwrap().repeat(2);
        (1..=3).for_each(|host| {
            assert_eq!(hosts.sh(host, &format!("cat {MEMBERS}/*/tls/*-ca.crt")).trim(), expected.trim())
        });
    };
    let can_write = |ca: &Path| {
        let flags = format!(
            "--cacert={}/tls/ca.crt --cert={1}/client.crt --key={1}/client.key",
            hosts.dir().display(),
            ca.display()
        );
        let client = Etcdctl::new(&hosts.binary, &[format!("https://{}:2379", hosts.address(1))], &flags);
        client.command("put key value").output().unwrap().status.success()
    };
    let [first, second] = [(); 2].map(|()| certificates("DNS:unused.example"));
    let (first, second) = (first.path(), second.path());
    hosts.begin_load(10);

    apply(first);
    assert_trusts_only(first);
    assert!(can_write(first));
    assert!(
        hosts.etcdctl(&["user", "list"]).lines().all(|user| user != "client"),
        "the CA may issue that name to anyone"
    );

    apply(second);
    // An outdated manifest does not bring the first CA back.
    assert!(apply(first).contains("it was replaced earlier"));
    assert!(apply(&first.join("mistyped")).contains("the cluster keeps its CAs"));
    assert_trusts_only(second);
    assert!(can_write(second) && !can_write(first));

    let renew = "req -x509 -key ca.key -subj /C=DE/O=Old/CN=old -days 90 -out ca.crt";
    succeeded(
        Command::new("openssl")
            .current_dir(second)
            .args(renew.split(' '))
            .output()
            .unwrap(),
    );
    apply(second);
    assert_trusts_only(second);
    assert!(can_write(second), "certificates from the same key stay valid");
    assert_eq!((hosts.finish_load("three changes of the CA").rejected, hosts.wait_healthy()), (0, members));
}
