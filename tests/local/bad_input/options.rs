//! Flags that etcd does not support, which make it exit at startup.

use std::time::Duration;

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, up::Up};

use super::{ids, wait_for};

const ETCD_ERROR: &str = "flag provided but not defined: -no-such-flag";

#[test]
fn an_unknown_flag_is_reported_with_etcds_error_and_fixed_by_an_edit() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let version = up.binary.version;
    let good = format!("{{size: 3, version: {version}}}");
    let bad = format!("{{size: 3, version: {version}, etcd: {{extraArgs: {{no-such-flag: 'yes'}}}}}}");

    // A cluster that cannot form keeps its members instead of being recreated repeatedly.
    up.write_manifest(&bad);
    up.run();
    let forming = wait_for(&up, "Degraded", "True", &[ETCD_ERROR]);
    let names: Vec<_> = forming.members.iter().map(|member| member.name.clone()).collect();
    std::thread::sleep(Duration::from_secs(5));
    wait_for(&up, "Ready", "False", &[]);
    up.write_manifest(&good);
    up.wait_ready(3);
    assert_eq!(up.names(), names, "the members that could not start formed the cluster");

    // In a running cluster, the flag is tried before any member is stopped.
    let (before, processes) = (up.status(), up.processes());
    up.write_manifest(&bad);
    wait_for(&up, "SpecApplied", "False", &["could not start again", ETCD_ERROR]);
    assert_eq!(up.processes(), processes);

    // A value that etcd rejects only when it starts stops the rolling update at the first member.
    up.write_manifest(&bad.replace("no-such-flag", "tls-max-version"));
    let stopped = wait_for(&up, "Progressing", "False", &["the rolling update stopped at", "TLS version"]);
    let victim = stopped.members.iter().find(|member| !member.ready).unwrap().name.clone();
    let degraded = wait_for(&up, "Degraded", "True", &[&victim, "times in a row", "TLS version"]);
    assert!(degraded.is("Available"));
    // A requested restart is deferred, so that no other member gets the bad spec.
    let bystander = up.leader();
    let pid = up.member_pid(&bystander);
    up.succeed(&["restart", &bystander]);
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(up.member_pid(&bystander), pid);
    up.write_manifest(&good);
    up.wait("the member to come back", Duration::from_secs(120), |status| status.is("Ready"));
    assert_eq!(ids(&up.status()), ids(&before), "no member was replaced");

    // A flag of another etcd version is reported before any member is restarted.
    up.write_manifest(&format!(
        "{{size: 3, version: {version}, etcd: {{extraArgs: {{enable-v2: 'true'}}}}}}"
    ));
    wait_for(&up, "SpecApplied", "False", &["etcd 3.6 does not support --enable-v2", "remove it"]);
    up.write_manifest(&good);
    up.wait_ready(3);
}
