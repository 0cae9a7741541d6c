//! Listen addresses, other ports, the user's own CA, a change of all addresses, and DNS names.

use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused, succeeded},
    old::{Etcdctl, certificates},
    tag,
};

#[tag(soak)]
#[test]
fn a_private_cluster_with_its_own_ca_moves_to_new_addresses_and_to_names() {
    let mut hosts = Hosts::prepare(3);
    let issued = certificates("DNS:unused.example");
    let manifest = |port: u16, ca: &std::path::Path, entry: &dyn Fn(usize) -> String| {
        hosts.edited_manifest("size: 3, auth: {mode: Enabled}", 3, |text| {
            let text = (1..=3).fold(text, |text, n| text.replace(&hosts.address(n), &entry(n)));
            format!("{text}port: {port}\ntls: {{folder: {}}}\n", ca.display())
        })
    };
    let private = |n| format!("{0}, listen: [{0}]", hosts.address(n));
    let sockets = |address: String| [4379, 4380, 4381, 4384].map(|port| format!("{address}:{port}"));
    let absent = |n| format!("{}, listen: [{}]", hosts.address(n), hosts.address(20 + n));
    assert_refused(&hosts.apply(&manifest(4379, issued.path(), &absent), &[]), 3, "host1 has no address");

    succeeded(hosts.apply(&manifest(4379, issued.path(), &|n| hosts.address(n)), &[]));
    let members = hosts.wait_healthy();
    succeeded(hosts.apply(&manifest(4379, issued.path(), &private), &[]));
    assert_eq!(hosts.wait_healthy(), members);
    assert_eq!(hosts.listening(1), sockets(hosts.address(1)));
    // Another program has the client port on an additional address.
    let member = || hosts.sh(1, "pgrep -xo etcd");
    let (before, listener) = (member(), "python3 -m http.server --bind 127.0.0.1 4379");
    let pid = hosts.sh(1, &format!("{listener} >/dev/null 2>&1 & echo $!"));
    hosts.wait_on(1, "ss -ltn | grep -q 127.0.0.1:4379");
    let more = |n| {
        if n == 1 {
            private(n).replace(']', ", 127.0.0.1]")
        } else {
            private(n)
        }
    };
    assert!(
        !hosts
            .command(&["up", "-f", &manifest(4379, issued.path(), &more), "--timeout=10"])
            .status
            .success()
    );
    hosts.wait_for_message("port 4379 on 127.0.0.1 is already in use");
    succeeded(hosts.apply(&manifest(4379, issued.path(), &private), &[]));
    assert_eq!(member(), before);
    hosts.sh(1, &format!("kill {pid}"));
    let flags =
        format!("--cacert={0}/ca.crt --cert={0}/client.crt --key={0}/client.key", issued.path().display());
    let client =
        |host| Etcdctl::new(&hosts.binary, &[format!("https://{}:4379", hosts.address(host))], &flags);
    client(1).run("put key kept");
    hosts.etcdctl(&["put", "admin", "too"]);
    hosts.sh(1, &format!("openssl x509 -in {MEMBERS}/*/tls/client/tls.crt -text | grep -q DNS:host1"));
    assert_refused(&hosts.apply(&manifest(5379, issued.path(), &private), &[]), 3, "cannot change to 5379");

    for n in 1..=3 {
        let (old, new) = (hosts.address(n), hosts.address(10 + n));
        hosts.sh(n, &format!("ip addr del {old}/24 dev eth0; ip addr add {new}/24 dev eth0"));
    }
    let moved = manifest(4379, issued.path(), &|n| hosts.address(10 + n));
    assert_refused(&hosts.apply(&moved, &[]), 1, "run `quorate recover`");
    hosts.succeed(&["recover", "--yes"]);
    succeeded(hosts.apply(&moved, &[]));
    hosts.wait_healthy();
    assert_eq!(client(12).run("get key --print-value-only"), "kept");
    assert_eq!(hosts.listening(2), sockets(hosts.address(12)));

    let first = client(11);
    hosts.stop_polling();
    let names: String = (1..=3).map(|n| format!("{} etcd{n}.test\n", hosts.address(10 + n))).collect();
    (1..=3).for_each(|n| _ = hosts.sh(n, &format!("printf '{names}' >>/etc/hosts")));
    (1..=3).for_each(|n| _ = hosts.sh(1, &format!("quorate host add host{n}=etcd{n}.test")));
    let progress = hosts.sh(1, "quorate replace host2 --wait --timeout 180");
    assert!(progress.contains("removing it first, because there is no spare host"), "{progress}");
    let listed = first.run("member list");
    assert!(
        (1..=3).all(|n| listed.contains(&format!("https://etcd{n}.test:4380, https://etcd{n}.test:4379")))
    );
    assert_eq!(hosts.listening(2), sockets(hosts.address(12)));
}
