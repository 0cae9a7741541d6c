//! Hosts whose etcd was started by hand.

use super::{RATE, end_planned};
use crate::common::hosts::{Hosts, assert_refused};

#[test]
fn they_are_taken_in_one_member_at_a_time() {
    let Some(hosts) = Hosts::prepare(3) else { return };
    let adopt = "size: 3, bootstrap: {adopt: true}";
    assert_refused(&hosts.try_up(adopt, 3, 60), 3, "no etcd answers");
    hosts.start_by_hand(&[1, 2, 3]);
    hosts.begin_load(RATE);
    assert_refused(&hosts.try_up("size: 3", 3, 60), 1, "spec.bootstrap.adopt: true");
    assert_refused(
        &hosts.try_up(&format!("{adopt}, version: 3.7.3"), 3, 60),
        3,
        "change the minor version before or afterwards",
    );
    hosts.up(adopt, 3);
    assert!(hosts.wait_well().iter().all(|name| name.starts_with("demo-")));
    for host in 1..=3 {
        assert_eq!(hosts.member_on(host).client_url, format!("http://{}:2379", hosts.address(host)));
        hosts.sh(host, "[ -f /var/lib/etcd/member/snap/db ]");
    }
    assert!(!hosts.succeed(&["explain"]).contains("auto-compaction"), "it keeps its history");
    hosts.up(&format!("{adopt}, tls: {{peer: {{mode: Managed}}, client: {{mode: Managed}}}}"), 3);
    assert_eq!(hosts.member_on(1).client_url, format!("https://{}:2382", hosts.address(1)));
    end_planned(&hosts, "taken in, and moved to TLS");
}
