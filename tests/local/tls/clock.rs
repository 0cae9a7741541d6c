//! Runs `up` with a skewed clock while the members have the correct time, as can happen when the operator and
//! the members run on different machines.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use quorate_pki::Certificate;
use quorate_plan::{certificates::BACKDATED, version::Minor};
use quorate_test::{SECONDS, clock::Clock, tag, up::Up};
use rustix::process::Signal;

use super::{
    CHANGE_TIMEOUT, SECURED, all_authorities, authentication::assert_no_key_is_leaked, prepare, read, rotated,
};

const HOUR: i64 = 3600;

#[tag(soak)]
#[test]
fn one_hour_of_clock_skew_is_tolerated_four_are_reported_and_no_key_is_logged() {
    let clock = Clock::find();
    let up = run_with_skew(&clock, HOUR, Some("trace"));
    four_hours_ahead_is_reported_and_restarts_no_member(up, &clock);
}

#[tag(soak)]
#[test]
fn a_clock_that_is_behind_does_no_harm() {
    let clock = Clock::find();
    let up = run_with_skew(&clock, -HOUR, None);
    four_hours_behind_restarts_no_member(&up, &clock);
}

/// Bootstraps, adopts, rotates and scales a cluster while the clock of `up` is off by `offset` seconds, and
/// then corrects the clock.
fn run_with_skew(clock: &Clock, offset: i64, level: Option<&str>) -> Up {
    let mut up = prepare(Minor::V3_6, SECURED);
    up.environment = clock.environment();
    clock.set(offset);
    up.run();
    up.wait_ready(3);
    let skew = issued_at(&up).duration_since(Timestamp::now());
    let deviation = (skew - SignedDuration::from_secs(offset)).abs();
    assert!(deviation < SignedDuration::from_mins(10), "`up` uses the skewed clock: {skew}");
    let formed = pids(&up);
    restart_up(&mut up, clock, 0, None);
    restart_up(&mut up, clock, offset, level);
    assert_eq!(pids(&up), formed, "clock skew restarts no member");

    let before = all_authorities(&up);
    up.succeed(&["rotate-certificates"]);
    up.wait("the CA rotation", CHANGE_TIMEOUT, rotated(&up, &before));
    // One rolling restart adds the new CAs and another removes the old ones. The peer and client CAs may need
    // separate restarts.
    let rotated = starts(&up);
    assert!(rotated.values().all(|starts| (3..=5).contains(starts)), "{rotated:?}");
    up.succeed(&["scale", "5"]);
    up.wait_ready(5);
    let grown = starts(&up);
    let expected = |name: &String| rotated.get(name).copied().unwrap_or(1);
    assert!(grown.iter().all(|(name, starts)| *starts == expected(name)), "{rotated:?} → {grown:?}");
    if level == Some("trace") {
        assert_no_key_is_leaked(&up);
    }

    clock.set(0);
    // After the clock is corrected, a killed member is restarted and the others are not.
    let (killed, before) = (up.follower(), pids(&up));
    up.signal_member(&killed, Signal::KILL);
    up.wait("the killed member to restart", CHANGE_TIMEOUT, |status| {
        up.member_pid(&killed) != before.get(&killed).copied()
            && status.ready_members == 5
            && status.is("Ready")
    });
    let mut after = pids(&up);
    after.insert(killed.clone(), before[&killed]);
    assert_eq!(after, before, "clock skew restarts no member");
    // Timestamps recorded while the clock was ahead must not block later changes.
    up.succeed(&["scale", "3"]);
    up.wait_ready(3);
    up
}

/// An `up` that starts four hours ahead issues itself certificates that are not valid yet, so the members
/// reject it. The status reports that, and the members keep running.
fn four_hours_ahead_is_reported_and_restarts_no_member(mut up: Up, clock: &Clock) {
    let before = pids(&up);
    up.kill();
    clock.set(4 * HOUR);
    up.run();
    up.wait("Available to be False", SECONDS(30), |status| {
        status
            .condition("Available")
            .is_some_and(|available| available.status == "False")
    });
    assert_eq!(pids(&up), before, "clock skew restarts no member");
    clock.set(0);
    up.wait("recovery", CHANGE_TIMEOUT, |status| status.is("Ready") && status.ready_members == 3);
    assert_eq!(pids(&up), before, "clock skew restarts no member");
}

/// Certificates that appear not to be valid yet are reissued immediately, and the members accept them.
fn four_hours_behind_restarts_no_member(up: &Up, clock: &Clock) {
    let (before, old) = (pids(up), issued_at(up));
    clock.set(-4 * HOUR);
    up.wait("new certificates", SECONDS(30), |status| issued_at(up) < old && status.is("Ready"));
    assert_eq!(pids(up), before, "clock skew restarts no member");
    clock.set(0);
    up.succeed(&["scale", "5"]);
    up.wait_ready(5);
    let after = pids(up);
    assert!(before.iter().all(|(name, pid)| after.get(name) == Some(pid)), "{before:?} → {after:?}");
}

/// Returns when the client certificate was issued, according to the issuer's clock.
fn issued_at(up: &Up) -> Timestamp {
    Certificate::read(&read(up.dir().join("tls/client.crt"))).unwrap().since + BACKDATED
}

/// Returns the PID of each member.
fn pids(up: &Up) -> BTreeMap<String, i32> {
    up.names()
        .into_iter()
        .map(|name| (name.clone(), up.member_pid(&name).unwrap()))
        .collect()
}

/// Returns how many times each member was started.
fn starts(up: &Up) -> BTreeMap<String, usize> {
    let log = |name: &str| read(up.member_dir(name).join("etcd.log"));
    let started = |name: &str| log(name).matches("starting an etcd server").count();
    up.names().into_iter().map(|name| (name.clone(), started(&name))).collect()
}

/// Restarts `up` with a different clock offset, and waits until it has adopted the running cluster.
fn restart_up(up: &mut Up, clock: &Clock, offset: i64, level: Option<&str>) {
    let serving = |up: &Up| up.log().matches("the cluster is ready: export ").count();
    let before = serving(up);
    up.kill();
    clock.set(offset);
    up.run_logging(&[], level);
    up.wait("the adoption", CHANGE_TIMEOUT, |status| serving(up) > before && status.is("Ready"));
}
