//! Members that stay stopped on request, and agents that take over after the data has gone back.

use quorate_test::{
    etcd::wait_until,
    hosts::{Hosts, MEMBERS, assert_refused, succeeded},
    tag,
};

use crate::{RATE, finish_planned_load};

#[tag(gate, slow)]
#[test]
fn a_drained_or_paused_member_stays_stopped() {
    let hosts = Hosts::start(3);
    let (members, host) = (hosts.wait_healthy(), hosts.leading_agent());
    let (name, other) = (format!("host{host}"), host % 3 + 1);
    let stays_stopped = |host| hosts.wait_on(host, "pgrep -x quorate && sleep 3 && ! pgrep -x etcd");
    hosts.begin_load(RATE);
    hosts.succeed(&["host", "drain", &name]);
    hosts.sh(host, "! pgrep -x etcd");
    assert_ne!(hosts.leading_agent(), host);
    assert!(hosts.succeed(&["host", "list"]).contains(" drained"));
    let undrain = format!("quorate host undrain {name}");
    assert_refused(&hosts.command(&["host", "drain", &format!("host{other}")]), 3, &undrain);
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[host]));
    stays_stopped(host);
    hosts.wait_for_message(&undrain);
    finish_planned_load(&hosts, "drain");

    // Without a quorum no agent leads, and the drain must still end.
    hosts.switch("off", &[other]);
    wait_until("the status names the silent host", || {
        let status = hosts.succeed(&["status"]);
        ["MajorityDown", &format!("unreachable hosts: host{other}"), &undrain]
            .iter()
            .all(|text| status.contains(text))
    });
    hosts.succeed(&["host", "undrain", &name, "--wait", "--timeout", "120"]);
    hosts.switch("on", &[other]);
    assert_eq!(hosts.wait_healthy(), members);

    succeeded(hosts.try_up("size: 3, paused: true", 3, 60));
    let stop = |host| {
        hosts.wait_on(host, "grep -q '\"paused\": true' /var/lib/quorate/register.json");
        hosts.sh(host, "pkill -x etcd");
        stays_stopped(host);
    };
    stop(1);
    hosts.wait_for_message("remove spec.paused");
    assert!(hosts.succeed(&["host", "list"]).contains("not ready: "));
    stop(2);
    hosts.up("size: 3", 3);
    assert_eq!(hosts.wait_healthy(), members);
}

#[tag(soak)]
#[test]
fn an_agent_leads_after_all_data_disks_are_rolled_back() {
    let hosts = Hosts::prepare(3);
    let on_all = |script: &str| [1, 2, 3].map(|host| hosts.sh(host, script));
    let stopped = |script: &str| {
        hosts.succeed(&["down", "--yes"]);
        let status = hosts.succeed(&["status"]);
        assert!(status.contains("stopped on request") && !status.contains("NotObserved"), "{status}");
        on_all(script);
        hosts.succeed(&["up", "--timeout", "120"]);
    };
    on_all("echo QUORATE_HTTP=127.0.0.1:9180 >/etc/default/quorate");
    hosts.up("size: 3", 3);
    let members = hosts.wait_healthy();
    stopped(&format!("cp -a {MEMBERS} /srv/copy"));
    (0..30).for_each(|n| _ = hosts.etcdctl(&["put", "key", &n.to_string()]));
    stopped("true");
    stopped(&format!("rm -r {MEMBERS}/*; cp -a /srv/copy/* {MEMBERS}"));
    assert_eq!(hosts.wait_healthy(), members);
    assert_eq!(hosts.etcdctl(&["get", "key"]), "");

    let mut leading =
        on_all("curl -s --noproxy '*' 127.0.0.1:9180/metrics | sed -n 's/^quorate_agent_leading //p'");
    leading.sort();
    assert_eq!(leading, ["0", "0", "1"]);
}
