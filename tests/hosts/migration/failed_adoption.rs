//! An adoption that cannot succeed removes no member.

use quorate_test::{
    hosts::{Hosts, assert_refused},
    tag,
};

use crate::helpers::{grow_database, processes};

const ADOPT: &str = "size: 3, bootstrap: {adopt: true}";

#[tag(soak)]
#[test]
fn an_adoption_needs_reachable_peer_urls_and_room() {
    let hosts = Hosts::prepare(3);
    let assert_refused_first = |expected| {
        for flags in [&["--dry-run"][..], &[]] {
            assert_refused(&hosts.apply(&hosts.manifest(ADOPT, 3), flags), 3, expected);
        }
        hosts.sh(1, "[ ! -e /var/lib/quorate ]");
    };
    hosts.sh(1, &format!(
        "setsid -f /usr/local/lib/quorate/etcd/{}/etcd --data-dir /srv/single --listen-client-urls http://0.0.0.0:2379 \
         --advertise-client-urls http://{}:2379 >/srv/log 2>&1",
        hosts.binary.version,
        hosts.address(1)
    ));
    hosts.wait_on(1, "grep -q 'ready to serve client requests' /srv/log");
    assert_refused_first("http://localhost:2380) has a peer URL that other hosts cannot reach");
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[1]));

    hosts.start_unmanaged(&[1, 2, 3]);
    grow_database(&hosts);
    let before = processes(&hosts);
    hosts.sh(2, "mkdir /var/lib/quorate; mount -t tmpfs -o size=140m disk /var/lib/quorate");
    assert_refused_first("on host2 has 140Mi of free space");
    assert_eq!(processes(&hosts), before);
    hosts.sh(2, "mount -o remount,size=260m /var/lib/quorate");
    hosts.up(ADOPT, 3);

    // The old data is kept, so a replacement on the same host needs as much room again.
    let (members, before) = (hosts.wait_healthy(), processes(&hosts));
    hosts.succeed(&["replace", "host2"]);
    hosts.wait_for_message("not enough space");
    assert_eq!(processes(&hosts), before);
    hosts.sh(2, "mount -o remount,size=600m /var/lib/quorate");
    hosts.wait("the member is replaced", |status| {
        status.is("Ready") && status.members.iter().any(|member| !members.contains(&member.name))
    });
}

#[tag(soak)]
#[test]
fn an_adoption_moves_no_member_to_a_spare() {
    let hosts = Hosts::prepare(4);
    hosts.start_unmanaged(&[1, 2, 4]);
    assert_refused(&hosts.apply(&hosts.manifest(ADOPT, 4), &[]), 3, "on host4 would move to host3");
}
