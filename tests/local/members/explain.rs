//! `quorate explain` while the reconciler waits for a reason that no observation shows.

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, tag, up::Up};
use serde_json::Value;

use crate::updates::rolling::CHANGE_TIMEOUT;

#[tag(gate)]
#[test]
fn a_failed_trial_is_explained() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let version = up.binary.version;
    up.write_manifest(&format!("{{size: 3, version: {version}, etcd: {{extraArgs: {{max-wals: many}}}}}}"));
    up.wait("the update to stop", CHANGE_TIMEOUT, |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.reason == "RolloutStopped")
    });
    let explained: Value = serde_json::from_str(&up.succeed(&["explain", "-o", "json"])).unwrap();
    assert_eq!(explained["decision"], "Wait", "{explained:#}");
    assert!(explained["reason"].to_string().contains("etcd exits in a trial"), "{explained:#}");
    assert_eq!(up.status().ready_members, 3);
}
