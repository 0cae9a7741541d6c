//! Further cases of [`crate::repair`].

use std::time::Duration;

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, tag, up::Up};
use rustix::process::Signal;

use crate::repair::{Fault, lose_data, majority_lost};

#[tag(gate)]
#[test]
fn a_running_follower_is_replaced_when_its_directory_is_deleted() {
    lose_data(Minor::V3_6, Fault::FollowerRunning);
}

#[tag(gate)]
#[test]
fn a_stopped_follower_is_replaced_when_its_directory_is_deleted() {
    lose_data(Minor::V3_6, Fault::FollowerDown);
}

#[tag(gate)]
#[test]
fn two_of_three_running_members_lose_their_directories() {
    majority_lost(false);
}

#[tag(gate)]
#[test]
fn a_crash_looping_member_is_reported_and_not_replaced() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let victim = up.follower();
    let names = up.names();
    up.signal_member(&victim, Signal::STOP);
    // With a directory as its newest WAL file, etcd exits on every start although its data is intact.
    let obstacle = up
        .member_dir(&victim)
        .join("data/member/wal/ffffffffffffffff-ffffffffffffffff.wal");
    std::fs::create_dir(&obstacle).unwrap();
    up.signal_member(&victim, Signal::KILL);
    up.wait("the crash loop to be reported", Duration::from_secs(60), |status| {
        status.condition("Degraded").is_some_and(|condition| {
            condition.status == "True" && condition.message.contains("times in a row")
        })
    });
    assert_eq!(up.names(), names, "the member was not replaced");
    std::fs::remove_dir(&obstacle).unwrap();
    up.wait_ready(3);
    assert_eq!(up.names(), names, "the member restarted with its own data");
}
