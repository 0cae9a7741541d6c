//! Member failures in a real cluster. A member is restarted if its data is intact, and replaced if
//! its data is lost. If a majority has lost its data, recovery is left to the administrator.

use std::time::Duration;

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    etcd::binary,
    load::{Load, RATE},
    tag,
    up::Up,
    voters::VoterWatch,
};
use rustix::process::Signal;

/// The timeout for a replacement. The performance limit is in benches/one_machine/budget.rs.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn members_are_restarted_or_replaced_until_a_majority_is_lost() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);

    two_of_three_killed_members_are_restarted(&up);
    a_member_without_data_is_replaced(&up, Fault::LeaderRunning);
    the_loss_of_a_majority_is_left_to_the_administrator(&up, true);
}

#[tag(gate, slow)]
#[test]
fn a_member_is_replaced_only_with_proof_or_on_request() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);

    for fault in [Fault::LeaderDown, Fault::FollowerRunning, Fault::FollowerDown] {
        a_member_without_data_is_replaced(&up, fault);
    }
    a_request_replaces_or_restarts_a_member(&up);
    a_crash_looping_member_is_reported_and_not_replaced(&up);
    the_loss_of_a_majority_is_left_to_the_administrator(&up, false);
}

quorate_test::test_versions!(members_without_data_are_replaced: #[tag(soak)] V3_5, #[tag(soak)] V3_7);

fn members_without_data_are_replaced(minor: Minor) {
    let up = Up::start(&binary(minor), 3);
    up.wait_ready(3);

    a_member_without_data_is_replaced(&up, Fault::LeaderRunning);
    a_member_without_data_is_replaced(&up, Fault::FollowerDown);
}

fn has(status: &ClusterStatus, name: &str) -> bool {
    status.members.iter().any(|member| member.name == name)
}

fn replaced(up: &Up, name: &str) -> Duration {
    up.wait("the member to be replaced", REPLACE_TIMEOUT, |status| {
        status.is("Ready") && status.ready_members == 3 && !has(status, name)
    })
}

/// Which member loses its data directory, and whether its process keeps running.
#[derive(Clone, Copy, Debug)]
enum Fault {
    FollowerRunning,
    LeaderRunning,
    FollowerDown,
    LeaderDown,
}

fn a_member_without_data_is_replaced(up: &Up, fault: Fault) {
    let before = up.names();
    let victim = match fault {
        Fault::FollowerRunning | Fault::FollowerDown => up.follower(),
        Fault::LeaderRunning | Fault::LeaderDown => up.leader(),
    };
    let id = up.member(&victim).unwrap().id;
    let load = Load::start(&up.dir(), RATE);
    std::thread::sleep(Duration::from_millis(500));
    match fault {
        Fault::FollowerRunning | Fault::LeaderRunning => up.delete_data(&victim),
        Fault::FollowerDown | Fault::LeaderDown => {
            // Freeze the process first, so that it is not restarted before its data is deleted.
            up.signal_member(&victim, Signal::STOP);
            up.delete_data(&victim);
            up.signal_member(&victim, Signal::KILL);
        }
    }
    let elapsed = replaced(up, &victim);
    let outcome = load.finish();
    println!("{fault:?}: replaced after {elapsed:.1?}; {outcome}");
    assert_eq!(outcome.lost, 0, "acknowledged writes were lost");
    let after = up.status();
    let fresh: Vec<_> = after.members.iter().filter(|member| !before.contains(&member.name)).collect();
    assert_eq!(fresh.len(), 1, "exactly one member is new: {:?}", up.names());
    assert_ne!(fresh[0].id, id, "the new member has a new ID");
    assert!(!up.member_dir(&victim).exists(), "the old member's directory is deleted");
    assert_eq!(up.processes().len(), 3);
}

/// Deletes two of three data directories. No member may be removed or wiped, and the condition must explain
/// how to recover.
fn the_loss_of_a_majority_is_left_to_the_administrator(up: &Up, kill: bool) {
    let log_offset = up.log().len();
    let before = up.names();
    let lost: Vec<_> = before.iter().take(2).cloned().collect();
    for name in &lost {
        up.signal_member(name, Signal::STOP);
        up.delete_data(name);
        up.signal_member(name, if kill { Signal::KILL } else { Signal::CONT });
    }
    up.wait("QuorumLost", Duration::from_secs(30), |status| {
        status
            .condition("QuorumLost")
            .is_some_and(|condition| condition.status == "True" && condition.reason == "MajorityDataLost")
    });
    // Allow time for a wrong decision.
    std::thread::sleep(Duration::from_secs(10));
    let status = up.status();
    let message = &status.condition("QuorumLost").unwrap().message;
    let advice = if kill {
        ["to continue with the data of", "`quorate recover`"]
    } else {
        ["take a snapshot immediately with `etcdctl snapshot save`", "do not stop them"]
    };
    for expected in [&lost[0], &lost[1], "no member is removed or wiped", advice[0], advice[1]] {
        assert!(message.contains(expected), "{expected:?} is not in {message:?}");
    }
    assert_eq!(up.names(), before, "no member was removed or added");
    let survivor = before.iter().find(|name| !lost.contains(name)).unwrap();
    assert!(up.member_dir(survivor).join("data/member/snap/db").exists(), "the last copy is untouched");
    let log = up.log().split_off(log_offset);
    for step in ["step=\"Remove\"", "step=\"Discard\"", "step=\"AddLearner\"", "step=\"Reserve\" member=demo"]
    {
        assert!(!log.contains(step), "{step} in\n{log}");
    }
}

fn two_of_three_killed_members_are_restarted(up: &Up) {
    let before = up.status();
    let names = up.names();
    let load = Load::start(&up.dir(), RATE);
    let previous: Vec<_> = names.iter().take(2).map(|name| up.member_pid(name)).collect();
    for name in names.iter().take(2) {
        up.signal_member(name, Signal::KILL);
    }
    up.wait("both members to restart", Duration::from_secs(30), |status| {
        status.is("Ready")
            && names
                .iter()
                .take(2)
                .zip(&previous)
                .all(|(name, previous)| up.member_pid(name) != *previous)
    });
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0);
    assert_eq!(up.names(), names, "no member was replaced");
    assert_eq!(up.status().cluster_id, before.cluster_id);
    up.wait_ready(3);
}

fn a_crash_looping_member_is_reported_and_not_replaced(up: &Up) {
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

fn a_request_replaces_or_restarts_a_member(up: &Up) {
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
    up.wait_ready(3);
}
