//! Further cases of [`crate::repair`].

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    load::{Load, RATE},
    tag,
    up::Up,
    voters::VoterWatch,
};

#[tag(gate)]
#[test]
fn a_request_replaces_or_restarts_a_member() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let load = Load::start(&up.dir(), RATE);
    let leader = up.leader();
    let pid = up.member_pid(&leader);
    let text = up.succeed(&["restart", &leader, "--wait"]);
    assert!(text.contains("done"), "{text}");
    assert_ne!(up.member_pid(&leader), pid, "the member has a new process");
    let leader = up.leader();
    let voters = VoterWatch::begin(&load);
    up.succeed(&["replace", &leader, "--wait"]);
    assert_eq!(voters.finish().fewest, 3, "the successor joins first");
    assert!(!up.names().contains(&leader));
    let outcome = load.finish();
    println!("restart and replace on request: {outcome}");
    assert_eq!(outcome.lost, 0);
    let missing = up.command(&["replace", "demo-nobody"]);
    assert_eq!(missing.status.code(), Some(4));
    assert!(String::from_utf8_lossy(&missing.stderr).contains("member demo-nobody not found"));
}
