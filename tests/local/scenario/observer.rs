//! The scenario's observer finds the faults that it looks for.

use std::{collections::BTreeSet, fs, net::SocketAddr, process::Command, time::Duration};

use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT,
    etcd::{binary, wait_until},
    scenario::{Platform, client::Login, observer::Observer},
    tag,
    up::Up,
};
use quorate_util::files;
use rustix::process::Signal;

#[tag(soak)]
#[test]
fn plain_text_and_an_unreported_outage_are_found() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);

    assert_finds_plain_text(&up);
    assert_finds_unreported_outage(&mut up);
}

/// The observer expects TLS, which the cluster does not have.
fn assert_finds_plain_text(up: &Up) {
    let members = up.status().members;
    let urls = members.iter().flat_map(|member| [&member.client_url, &member.peer_url]);
    let ports: BTreeSet<SocketAddr> = urls.map(|url| url["http://".len()..].parse().unwrap()).collect();

    let observer = Observer::start(up.network().unwrap(), true, Command::new("false"), HANG_TIMEOUT);

    wait_until("all client and peer ports are found", || observer.findings().plain_text == ports);
}

/// The observer reads the status from a file, which the test controls.
fn assert_finds_unreported_outage(up: &mut Up) {
    let file = up.dir().with_file_name("status.json");
    let calls = up.dir().with_file_name("calls");
    let mut status = Command::new("sh");
    status.args(["-c", r#"cat "$0"; echo >>"$1""#]).args([&file, &calls]);

    let healthy = serde_json::to_string(&up.status()).unwrap();
    files::write(&file, &healthy.replace(r#""True""#, r#""False""#)).unwrap();
    let observer = Observer::start(up.network().unwrap(), false, status, Duration::ZERO);
    observer.log_in(&Login::None);
    observer.assert_reaches_cluster();

    up.kill();
    for name in up.names() {
        up.signal_member(&name, Signal::KILL);
    }
    wait_until("the outage has lasted", || fs::read(&calls).is_ok_and(|calls| calls.len() > 5));
    observer.assert_no_fault();

    files::write(&file, &healthy).unwrap();
    wait_until("the wrong status is found", || observer.findings().unreported_outage.is_some());
}
