//! Flags, values and environment variables that make etcd exit at startup.

use std::time::Duration;

use quorate_plan::{
    status::{ConditionType, Reason},
    version::Minor,
};
use quorate_test::{
    etcd::{Cluster, WRONG_OPTIONS, binary, wait_until},
    load::{Load, RATE},
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};
use rustix::process::Signal;
use serde_json::Value;

use super::{STATUS_TIMEOUT, member_processes, wait_for};
use crate::migration::{refused, urls};

const ETCD_ERROR: &str = "flag provided but not defined: -no-such-flag";

/// Begins before the cluster exists, and leaves it ready.
pub fn an_unknown_flag_is_reported_with_etcds_error_and_fixed_by_an_edit(up: &mut Up) {
    let version = up.binary.version;
    let good = format!("{{size: 3, version: {version}}}");
    let bad = format!("{{size: 3, version: {version}, etcd: {{extraArgs: {{no-such-flag: 'yes'}}}}}}");

    up.write_manifest(&bad);
    refused(up, ETCD_ERROR);
    assert!(member_processes(up).is_empty());

    let for_other_version =
        format!("{{size: 3, version: {version}, etcd: {{extraArgs: {{enable-v2: 'true'}}}}}}");
    let assert_dry_run_fails = |up: &Up, code| {
        let output = assert_exit_code(&up.command(&["up", "--dry-run"]), code);
        assert_contains_all(&output, &["etcd 3.6 does not support --enable-v2"]);
    };
    up.write_manifest(&for_other_version);
    assert_dry_run_fails(up, 3);

    up.write_manifest(&good);
    up.run();
    up.wait_ready(3);

    // A flag of another etcd version is reported before any member is restarted.
    up.write_manifest(&for_other_version);
    wait_for(up, "SpecApplied", "False", &["etcd 3.6 does not support --enable-v2", "remove it"]);
    assert_dry_run_fails(up, 1);
    up.write_manifest(&good);
    up.wait_ready(3);
}

#[tag(soak)]
#[test]
fn an_unknown_flag_starts_no_migration() {
    let old = Cluster::start(&binary(Minor::V3_6), 1, &[]);
    let up = Up::prepare(&old.binary, 3);
    let join = format!("bootstrap: {{join: {{endpoints: {:?}}}}}", urls(&old));
    up.write_spec(&format!("{{size: 3, {join}, etcd: {{extraArgs: {{no-such-flag: x}}}}}}"));

    refused(&up, ETCD_ERROR);
    assert!(member_processes(&up).is_empty());
}

quorate_test::test_versions!(
    wrong_options_stop_no_member:
    #[tag(soak)] V3_5, #[tag(gate)] V3_6, #[tag(soak)] V3_7
);

fn wrong_options_stop_no_member(minor: Minor) {
    let mut up = Up::prepare(&binary(minor), 3);
    let version = up.binary.version;
    let spec = |etcd: &str| format!("{{size: 3, version: {version}, etcd: {{{etcd}}}}}");
    up.write_spec(&spec(""));
    up.run();
    up.wait_ready(3);
    let (before, load) = (member_processes(&up), Load::start(&up.dir(), RATE));
    for (options, error) in WRONG_OPTIONS {
        up.write_spec(&spec(options));
        wait_for(&up, "SpecApplied", "False", &["without taking a member down", error]);
        assert_eq!(member_processes(&up), before, "{options}");
    }
    load.finish().assert_uninterrupted("failed trials");
    the_failed_trial_is_explained(&up);

    // A member that is lost in the meantime is replaced with the options of the others.
    let lost = up.follower();
    up.delete_data(&lost);
    up.wait("the member is replaced", Duration::from_secs(180), |status| {
        status.ready_members == 3
            && status
                .members
                .iter()
                .all(|member| member.name != lost && member.role != "learner")
    });
    wait_for(&up, "SpecApplied", "False", &["without taking a member down"]);

    // A member that exits in the meantime returns with its own options.
    let follower = up.follower();
    let killed = up.member_pid(&follower);
    up.signal_member(&follower, Signal::KILL);
    wait_until("the member runs again", || up.member_pid(&follower).is_some_and(|pid| Some(pid) != killed));
    let restarted = member_processes(&up);
    up.write_spec(&spec(""));
    up.wait_ready(3);
    assert_eq!(member_processes(&up), restarted);
    assert!(up.names().iter().all(|name| !up.member_dir(name).join("trial").exists()));
}

/// The reconciler waits for a reason that no observation of the members shows.
fn the_failed_trial_is_explained(up: &Up) {
    up.wait("the update to stop", STATUS_TIMEOUT, |status| {
        status.reason(ConditionType::SpecApplied) == Some(Reason::RolloutStopped) && status.ready_members == 3
    });

    let explained: Value = serde_json::from_str(&up.succeed(&["explain", "-o", "json"])).unwrap();
    assert_eq!(explained["decision"], "Wait", "{explained:#}");
    assert!(explained["reason"].to_string().contains("etcd exits in a trial"), "{explained:#}");
}
