//! Further cases of [`crate::setup`].

use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused},
    tag,
};

#[tag(soak)]
#[test]
fn host_problems_are_reported_before_the_cluster_forms() {
    let hosts = Hosts::prepare(3);
    let refused = |code, causes: &[&str]| {
        let output = hosts.try_up("size: 3", 3, 60);
        causes.iter().for_each(|cause| assert_refused(&output, code, cause));
        (1..=3).for_each(|host| _ = hosts.sh(host, "[ ! -e /var/lib/quorate/register.json ]"));
    };
    assert_refused(
        &hosts.try_up("size: 5", 3, 60),
        3,
        "5 members need 5 hosts, but the cluster would have 3",
    );

    // The hosts share the kernel's clock, so fake the skew with a `date` that is an hour ahead.
    hosts.sh(1, "printf '#!/bin/sh\\nexec /bin/date -d +1hour \"$@\"' >/usr/local/bin/date; chmod +x /usr/local/bin/date");
    hosts.sh(2, "sed -i '1i AuthorizedKeysFile /none' /etc/ssh/sshd_config");
    let reboot = || ["off", "on"].map(|verb| hosts.switch(verb, &[2]));
    reboot();
    refused(
        1,
        &["the clock of host1 is 60 min ahead", "host2: cannot connect over SSH", "Permission denied"],
    );
    hosts.sh(3, "[ ! -e /var/lib/quorate ]");
    hosts.sh(1, "rm /usr/local/bin/date");
    hosts.sh(2, "sed -i 1d /etc/ssh/sshd_config");
    reboot();

    hosts.sh(2, "nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }; add rule inet t c tcp dport 2380 drop'");
    hosts.sh(3, "/usr/sbin/sshd -p 2379 -o PidFile=/run/other.pid");
    refused(1, &["host1 cannot connect to port 2380 on host2", "port 2379 on host3 is already in use"]);
    // A port that is closed only briefly, as during a member's restart, is accepted.
    hosts.sh(
        2,
        "nft 'flush chain inet t c; add rule inet t c tcp dport 2380 limit rate 1/day burst 4 packets drop'",
    );
    hosts.sh(3, "kill $(cat /run/other.pid)");

    hosts.sh(3, &format!("mkdir -p {MEMBERS}/demo-gpkfc/data"));
    refused(1, &["host3 has data from a previous cluster"]);
    hosts.sh(3, &format!("rm -r {MEMBERS}"));

    // Once the first host has the cluster state, the command may exit and all hosts may reboot.
    assert_refused(&hosts.try_up("size: 3", 3, 0), 5, "the operation continues");
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[1, 2, 3]));
    hosts.up("size: 3", 3);
    assert_refused(&hosts.command(&["scale", "5"]), 3, "add a host first");
    assert_refused(&hosts.command(&["scale", "4"]), 3, "spec.size");
    assert_refused(&hosts.command(&["host", "remove", "host2"]), 3, "add a host first");
    assert_refused(&hosts.command(&["host", "forget", "host2"]), 3, "it is still reachable");
    assert_refused(&hosts.command(&["host", "remove", "host9"]), 4, "available: host1, host2, host3");
    assert_refused(&hosts.command(&["replace", "nobody"]), 4, "member nobody not found");
    assert_refused(&hosts.command(&["down"]), 3, "on ALL hosts");

    let members = hosts.wait_healthy();
    hosts.succeed(&["down", "--yes"]);
    // No agent leads as soon as the command has returned, so none reports the status from before.
    for arguments in [&["explain"][..], &["host", "list"]] {
        assert_refused(&hosts.command(arguments), 0, "there is no leading agent");
    }
    hosts.sh(1, "sleep 2; ! pgrep -x etcd");
    hosts.succeed(&["up", "--timeout", "1m"]);
    assert_eq!(hosts.wait_healthy(), members);
}
