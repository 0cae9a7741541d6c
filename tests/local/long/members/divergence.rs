//! Further cases of [`crate::divergence`].

use std::time::Duration;

use quorate_plan::{options::LOG_LEVELS, version::Minor};
use quorate_test::{
    HANG_TIMEOUT,
    corruption::{WRITTEN, corrupt},
    etcd::binary,
    guard::cluster,
    in_process::runtime,
    load::{Load, connect},
    tag,
    up::Up,
};
use rustix::process::Signal;

use crate::divergence::{start, tamper, write_value};

/// Since etcd 3.6, a member refuses to start if its data differs from that of its peers.
#[tag(gate)]
#[test]
fn a_member_that_fails_its_corruption_check_is_replaced_only_if_the_spec_allows_it() {
    [Minor::V3_6, Minor::V3_7].into_iter().for_each(fails_its_corruption_check);
}

fn fails_its_corruption_check(minor: Minor) {
    let mut up = start(minor);
    let names = up.names();
    let victim = tamper(&mut up);
    up.wait("the crash loop to be reported", Duration::from_secs(60), |status| {
        status
            .condition("Degraded")
            .is_some_and(|condition| condition.status == "True" && condition.message.contains(&victim))
            && status.members.iter().any(|member| {
                member.name == victim && member.message.as_ref().is_some_and(|m| m.contains("times in a row"))
            })
    });
    println!("{}", up.member(&victim).unwrap().message.unwrap());
    assert_eq!(up.names(), names);
    assert!(up.member_dir(&victim).join("data/member/snap/db").exists(), "the member's data is kept");
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait_ready(3);
    assert!(names.iter().all(|name| up.names().contains(name) == (*name != victim)));
}

#[tag(gate)]
#[test]
fn a_guard_starts_a_member_that_only_one_peer_contradicts() {
    LOG_LEVELS.into_iter().for_each(starts_despite_one_peer);
}

fn starts_despite_one_peer(log_level: &str) {
    let dir = tempfile::tempdir().unwrap();
    let (mut guards, _) = cluster(&binary(Minor::V3_6), dir.path());
    runtime().block_on(async {
        let mut client = connect(&guards[1].assignment.client_url).await.unwrap();
        client.put("truth", WRITTEN, None).await.unwrap();
    });
    corrupt(&guards[0].data(), "wrong");

    // The guard has not stopped etcd, so the next start is checked.
    let healthy = &mut guards[1];
    healthy.assignment.options.log_level = Some(log_level.to_owned());
    healthy.signal_etcd(Signal::TERM);
    healthy.wait_exit();
    healthy.start();
    healthy.wait_exit();
    assert!(healthy.log().contains("checkInitialHashKV failed"));

    healthy.start();
    healthy.wait_ready();
}

/// Under load, the new member receives a snapshot and is restarted once.
#[tag(gate)]
#[test]
fn a_member_is_replaced_while_another_one_has_different_data() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let etcd = "{snapshotCount: 100, extraArgs: {snapshot-catchup-entries: '10'}}";
    let version = up.binary.version;
    up.write_manifest(&format!(
        "{{size: 3, version: {version}, etcd: {etcd}, maintenance: {{replaceCorrupt: Never}}}}"
    ));
    up.run();
    up.wait_ready(3);
    write_value(&up);
    up.names()
        .iter()
        .for_each(|name| corrupt(&up.member_dir(name).join("data"), name));
    let (load, replaced) = (Load::start(&up.dir(), 200), up.follower());
    up.succeed(&["replace", &replaced]);
    up.wait("the new member to vote", HANG_TIMEOUT, |status| {
        status.ready_members == 3
            && status
                .members
                .iter()
                .all(|member| member.name != replaced && member.role != "learner")
    });
    assert_eq!(load.finish().lost, 0);
}
