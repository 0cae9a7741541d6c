//! Installation on bare hosts, and the preflight checks before a cluster is created.

use std::fs;

use quorate_test::{
    MILLIS, SECONDS,
    etcd::wait_until,
    hosts::{Hosts, assert_refused},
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
