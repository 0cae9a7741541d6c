//! Installation on bare hosts, and the preflight checks before a cluster is created.

use std::fs;

use quorate_test::{
    MILLIS, SECONDS,
    etcd::wait_until,
    hosts::{Hosts, MEMBERS, assert_refused},
    tag,
};

use crate::{RATE, finish_planned_load};

#[test]
fn up_creates_a_cluster_that_does_not_need_the_admin_machine() {
    let hosts = Hosts::bare(3);
    assert!(hosts.up("size: 3", 3).contains(&format!("https://{}:2379", hosts.address(1))));
    let members = hosts.wait_healthy();
    let flags = hosts.succeed(&["explain"]);
    assert!(flags.contains("http://127.0.0.1:2381") && !flags.contains("0.0.0.0"), "{flags}");
    assert_eq!(hosts.succeed(&["host", "list"]).matches(" healthy").count(), 3);
    let listed: serde_json::Value =
        serde_json::from_str(&hosts.succeed(&["host", "list", "-o", "json"])).unwrap();
    let first = &listed["hosts"][0];
    assert!(first["name"] == "host1" && first["port"] == 2379 && first["state"] == "healthy", "{listed}");
    assert_eq!(hosts.sh(2, "ps -o user= -C quorate,etcd | sort -u"), "quorate");

    let all = || hosts.etcdctl(&["get", "", "--prefix", "-w", "fields"]);
    let revision =
        |output: String| output.lines().find(|line| line.starts_with("\"Revision")).unwrap().to_owned();
    let before = all();
    let retained = [
        before.clone(),
        fs::read_to_string(hosts.dir().join("register.json")).unwrap(),
        hosts.sh(1, "cat /var/log/quorate.log"),
    ];
    assert!(before.contains("/quorate/register") && !retained.concat().contains("PRIVATE KEY"));
    std::thread::sleep(SECONDS(5));
    assert_eq!(revision(all()), revision(before), "an idle cluster gets no writes");

    // The test's status poller may still be writing to the directory.
    wait_until("the directory stays deleted", || {
        let _ = fs::remove_dir_all(hosts.dir());
        std::thread::sleep(MILLIS(400));
        !hosts.dir().exists()
    });
    assert!(hosts.sh(2, "quorate status").contains("3 of 3 members are ready"));
    hosts.sh(3, &format!("quorate restart {} --wait --timeout 60", members[0]));

    // Act as another admin machine, whose build differs from that on one host.
    let pids = |name: &str| [1, 2, 3].map(|host| hosts.sh(host, &format!("pgrep -x {name}")));
    let (etcd, agents) = (pids("etcd"), pids("quorate"));
    hosts.sh(2, "rm /usr/local/bin/quorate");
    hosts.up("size: 3", 3);
    hosts.begin_load(RATE);
    let old = fs::read(hosts.dir().join("agents.pem")).unwrap();
    hosts.succeed(&["host", "rekey"]);
    assert_eq!(hosts.wait_healthy(), members);
    finish_planned_load(&hosts, "new agents");
    assert_eq!(pids("etcd"), etcd, "no member is restarted for an agent");
    assert!(pids("quorate")[0] == agents[0] && pids("quorate")[1] != agents[1]);
    fs::write(hosts.dir().join("agents.pem"), old).unwrap();
    assert_refused(&hosts.command(&["status"]), 1, "certificate");
}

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
