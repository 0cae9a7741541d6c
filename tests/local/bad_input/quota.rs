//! A quota that is too small for the existing data.

use quorate_plan::version::Minor;
use quorate_test::{
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};

use super::{member_processes, wait_for};
use crate::maintenance::{LIMIT, start, with_client};

const TOO_SMALL: &str = "etcd: {quotaBackendBytes: 20000000}";
const REJECTION: [&str; 2] = ["the lower quota is rejected", "raise spec.etcd.quotaBackendBytes"];

fn put(up: &Up, key: &str, bytes: usize) {
    with_client(up, async |mut client| client.put(key, vec![7; bytes], None).await.unwrap());
}

#[track_caller]
fn assert_dry_run_fails(up: &Up) {
    assert_contains_all(&assert_exit_code(&up.command(&["up", "--dry-run"]), 1), &REJECTION);
}

#[tag(soak)]
#[test]
fn a_quota_below_the_size_of_the_database_reaches_no_member() {
    let mut up = start(Minor::V3_6, "");
    (0..30).for_each(|n| put(&up, &format!("key{n}"), 1_000_000));
    let before = member_processes(&up);

    up.apply(TOO_SMALL, "");
    wait_for(&up, "SpecApplied", "False", &REJECTION);
    assert_dry_run_fails(&up);
    put(&up, "running", 1);
    assert_eq!(member_processes(&up), before);

    // Stopped members report no size, and would all start with the edit at once.
    assert_eq!(up.interrupt(), Some(0));
    assert_dry_run_fails(&up);
    std::fs::remove_file(up.dir().join("status.yaml")).unwrap();
    up.run();
    up.wait("the members", LIMIT, |status| status.ready_members == 3);
    wait_for(&up, "SpecApplied", "False", &REJECTION);
    put(&up, "restarted", 1);

    up.apply("etcd: {quotaBackendBytes: 100000000}", "");
    up.succeed(&["up", "--dry-run"]);
    up.wait("a lower quota with room", LIMIT, |status| status.is("Ready") && status.is("SpecApplied"));
    put(&up, "lowered", 1);
}
