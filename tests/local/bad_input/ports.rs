//! Ports that another process bound while the members were stopped.

use std::net::TcpListener;

use quorate_test::up::Up;

use super::{ids, wait_for};

pub fn a_port_conflict_is_reported_and_the_member_starts_once_it_is_resolved(up: &mut Up) {
    let before = up.status();
    let names = up.names();
    assert_eq!(up.interrupt(), Some(0));
    let port = |url: &str| url.rsplit(':').next().unwrap().parse::<u16>().unwrap();
    let taken = [port(&before.members[0].peer_url), port(&before.members[1].client_url)];
    let mut others: Vec<_> = taken
        .iter()
        .map(|port| TcpListener::bind(("127.0.0.1", *port)).unwrap())
        .collect();
    up.run();
    // Two of the three members cannot start, so there is no quorum.
    for (name, port) in names.iter().zip(taken) {
        let port = port.to_string();
        let advice = "stop the process that uses it";
        wait_for(up, "Degraded", "True", &[name, &port, "is already in use", advice]);
    }
    others.pop();
    // With quorum restored, the reconciler waits for the third member instead of replacing it.
    let port = taken[0].to_string();
    wait_for(up, "Available", "True", &[]);
    wait_for(up, "Degraded", "True", &[&names[0], &port, "is already in use"]);
    others.clear();
    up.wait_ready(3);
    assert_eq!(ids(&up.status()), ids(&before), "no member was replaced");
}
