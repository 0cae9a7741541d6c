//! The faults between members that a DNS cache with their previous addresses causes.

use quorate_test::{
    hosts::Hosts,
    scenario::{hosts::HOSTS, inactive_peers},
    tag,
};

use crate::helpers::processes;

#[tag(gate)]
#[test]
fn the_leader_is_not_restarted_until_the_followers_reach_each_other() {
    let hosts = Hosts::start(3);
    let leader = hosts.leader();
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for (host, peer) in [(followers[0], followers[1]), (followers[1], followers[0])] {
        let chain = "add table ip peers; add chain ip peers out { type filter hook output priority 0; }";
        let rule = format!(
            "add rule ip peers out ip daddr {} tcp dport 2380 reject with tcp reset",
            hosts.address(peer)
        );
        hosts.sh(host, &format!("nft '{chain}; {rule}'"));
    }

    // etcd notices the loss only at its next heartbeat on that connection.
    for host in followers {
        let metrics = format!("curl --silent --noproxy '*' http://{}:2381/metrics", hosts.address(host));
        hosts.wait_on(host, &format!("{metrics} | grep --quiet '^etcd_network_active_peers.* 0$'"));
    }

    let before = processes(&hosts);
    hosts.succeed(&["restart", &hosts.member_on(leader).name]);
    hosts.wait_for_message("has no connection to");
    hosts.etcdctl(&["put", "key", "written"]);
    assert_eq!(processes(&hosts), before);

    followers
        .iter()
        .for_each(|host| _ = hosts.sh(*host, "nft delete table ip peers"));
    hosts.wait("the restart is done", |status| status.is("Ready") && status.operation.is_none());
    assert_ne!(processes(&hosts)[leader - 1], before[leader - 1]);
}

#[tag(soak)]
#[test]
fn members_change_although_etcd_has_marked_peers_as_inactive() {
    inactive_peers::run(&mut Hosts::prepare(HOSTS), &[]);
}
