//! Adoption and migration of manually started etcd members on hosts.

use std::{process::Command, sync::Arc, thread::sleep};

use quorate_test::{
    SECONDS,
    etcd::wait_until,
    hosts::{Hosts, assert_refused, succeeded},
    load::Load,
    old::{Etcdctl, Watcher, at},
    tag,
};

use crate::{RATE, finish_planned_load};

#[tag(soak)]
#[test]
fn members_are_adopted_one_at_a_time() {
    let hosts = Hosts::prepare(3);
    let adopt = "size: 3, bootstrap: {adopt: true}";
    assert_refused(&hosts.try_up(adopt, 3, 60), 3, "no host has an etcd member that responds");
    hosts.start_unmanaged(&[1, 2, 3]);
    hosts.begin_load(RATE);
    assert_refused(&hosts.try_up("size: 3", 3, 60), 1, "spec.bootstrap.adopt: true");
    assert_refused(
        &hosts.try_up(&format!("{adopt}, version: 3.7.5"), 3, 60),
        3,
        "change the minor version before or after the adoption",
    );
    hosts.up(adopt, 3);
    assert!(hosts.wait_healthy().iter().all(|name| name.starts_with("demo-")));
    for host in 1..=3 {
        assert_eq!(hosts.member_on(host).client_url, format!("http://{}:2379", hosts.address(host)));
        hosts.sh(host, "[ -f /var/lib/etcd/member/snap/db ]");
    }
    assert!(!hosts.succeed(&["explain"]).contains("auto-compaction"), "auto-compaction stays disabled");
    hosts.up(&format!("{adopt}, tls: {{peer: {{mode: Managed}}, client: {{mode: Managed}}}}"), 3);
    assert_eq!(hosts.member_on(1).client_url, format!("https://{}:2382", hosts.address(1)));
    finish_planned_load(&hosts, "adoption and switch to TLS");
}

#[tag(soak)]
#[test]
fn source_members_keep_serving_while_the_new_hosts_are_disconnected() {
    let hosts = Hosts::prepare(6);
    let urls = |numbers: [usize; 3]| numbers.map(|n| format!("http://{}:2379", hosts.address(n))).to_vec();
    let (old, new) = (urls([4, 5, 6]), urls([1, 2, 3]));
    let spec = format!("size: 3, bootstrap: {{join: {{endpoints: {old:?}}}}}");
    hosts.start_unmanaged(&[4, 5, 6]);
    let unmanaged = Etcdctl::new(&hosts.binary, &old, "");
    let (members, watcher) = (unmanaged.run("member list"), Watcher::start(unmanaged.clone()));
    let load = Load::at(Arc::new(move || old.clone()), RATE);

    let closed = format!("add rule ip closed out ip daddr {} tcp dport 2380 reject", hosts.address(1));
    hosts.sh(6, &format!("nft 'add table ip closed; add chain ip closed out {{ type filter hook output priority 0; }}; {closed}'"));
    assert_refused(&hosts.try_up(&spec, 3, 15), 5, &format!("http://{}:2380", hosts.address(1)));
    hosts.succeed(&["join", "abandon", "--wait", "--timeout=60"]);
    assert_eq!(unmanaged.run("member list"), members);
    hosts.sh(6, "nft delete table ip closed");
    hosts.succeed(&["down", "--wipe", "--yes"]);
    wait_until("the leading agent's lease expires", || unmanaged.run("get /quorate/leader").is_empty());

    hosts.up(&spec, 3);
    hosts.switch("cut", &[1, 2, 3]);
    sleep(SECONDS(60));
    hosts.switch("reconnect", &[1, 2, 3]);
    hosts.wait("source members and new members are serving again", at("BothServe"));
    let outcome = load.finish();
    assert_eq!((outcome.rejected, outcome.lost), (0, 0), "{outcome}");
    watcher.finish();

    hosts.begin_load(RATE);
    hosts.run_and_wait(&["join", "finish"]);
    finish_planned_load(&hosts, "removal of the source members");
    hosts.up(&format!("{spec}, auth: {{mode: Enabled}}"), 3);
    let out = hosts.temp_dir.path().join("out");
    hosts.succeed(&["export", "--to", out.to_str().unwrap()]);
    succeeded(
        Command::new("timeout")
            .current_dir(&out)
            .args(["90", "sh", "-e", "steps.sh"])
            .output()
            .unwrap(),
    );
    (1..=3).for_each(|host| _ = hosts.sh(host, "! pgrep -x quorate"));
    let admin = format!("--user=quorate-admin:{}", std::fs::read_to_string(out.join("password")).unwrap());
    Etcdctl::new(&hosts.binary, &new, &admin).run("endpoint health");
}
