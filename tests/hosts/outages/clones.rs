//! Clones of a host, real changes of address, and the quorum check of commands.

use quorate_test::{
    hosts::{Hosts, assert_refused, succeeded},
    tag,
};

const IS_CLEAN: &str = "! pgrep -x 'quorate|etcd' && [ ! -e /var/lib/quorate ]";

#[tag(gate, slow)]
#[test]
fn a_clone_never_votes_and_no_command_ends_the_quorum() {
    let hosts = Hosts::prepare(4);
    hosts.up("size: 3", 3);
    let members = hosts.wait_healthy();
    let uninstall = |host: &str| hosts.command(&["host", "uninstall", host, "--wipe", "--yes"]);
    let at = |name: &str, host| format!("{name}={}", hosts.address(host));

    hosts.switch("off", &[3]);
    hosts.clone_host(3, 5);
    hosts.wait_on(5, "grep -q 'so it starts no member' /var/log/quorate.log");
    hosts.wait_for_message("host3 is unreachable");
    assert_refused(&hosts.command(&["host", "drain", "host2"]), 3, "would lose quorum");
    assert_refused(&uninstall("host2"), 3, "would lose quorum");
    hosts.etcdctl(&["put", "key", "kept"]);

    hosts.switch("on", &[3]);
    assert_eq!(hosts.wait_healthy(), members);
    assert_refused(&hosts.command(&["host", "add", &at("host3", 5)]), 3, "is a clone of host3");
    hosts.sh(5, "! pgrep -x etcd");
    assert!(!succeeded(uninstall(&at("clone", 5))).contains("host3"));
    hosts.sh(5, IS_CLEAN);
    assert_eq!(hosts.succeed(&["host", "list"]).matches(" healthy").count(), 3);

    // The disk of host3 really moves to another machine.
    hosts.switch("off", &[3]);
    hosts.clone_host(3, 6);
    hosts.wait_on(6, "grep -q 'quorate host add host3=' /var/log/quorate.log");
    hosts.wait_for_message("host3 is unreachable");
    hosts.succeed(&["host", "add", &at("host3", 6)]);
    assert_eq!(hosts.wait_healthy(), members);
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");

    hosts.add(4);
    let manifest =
        hosts.edited_manifest("size: 3", 3, |text| text.replace(&hosts.address(3), &hosts.address(6)));
    let advice = format!("`quorate host uninstall {}`", at("host4", 4));
    assert_refused(&uninstall(&format!("--filename={manifest}")), 0, &advice);
    hosts.succeed(&["host", "uninstall", &at("host4", 4), "--yes"]);
    [1, 2, 4, 6].iter().for_each(|host| _ = hosts.sh(*host, IS_CLEAN));
}

#[tag(soak)]
#[test]
fn hosts_with_dns_names_boot_without_a_quorum_but_their_clones_do_not() {
    let mut hosts = Hosts::start(3);
    hosts.stop_polling();
    let names: String = (1..=3).map(|n| format!("{} etcd{n}.test\n", hosts.address(n))).collect();
    (1..=3).for_each(|n| _ = hosts.sh(n, &format!("printf '{names}' >>/etc/hosts")));
    (1..=3).for_each(|n| _ = hosts.sh(1, &format!("quorate host add host{n}=etcd{n}.test")));
    hosts.sh(1, "quorate restart host3 --wait --timeout 180");
    hosts.sh(3, "sed -i 's/.* etcd3.test/127.0.1.1 etcd3.test/' /etc/hosts");

    hosts.switch("off", &[1, 2, 3]);
    hosts.clone_host(3, 4);
    hosts.switch("on", &[1, 3]);
    [1, 3].iter().for_each(|host| hosts.wait_on(*host, "pgrep -x etcd"));
    hosts.wait_on(4, "grep -q 'so it starts no member' /var/log/quorate.log");
    hosts.sh(4, "! pgrep -x etcd");
    [1, 3, 4]
        .iter()
        .for_each(|host| _ = hosts.sh(*host, "! grep -e --wipe /var/log/quorate.log"));
}
