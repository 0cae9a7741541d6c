//! Data divergence: the status names the members, and a diverged member is replaced if a quorum agrees.

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use quorate_plan::{MemberName, Step, options::LOG_LEVELS, version::Minor};
use quorate_test::{
    HANG_TIMEOUT,
    corruption::{WRITTEN, corrupt},
    etcd::{binary, wait_until},
    guard::cluster,
    in_process::{fast_policy, reconciler, runtime},
    load::{Load, connect, endpoints},
    tag,
    up::Up,
};
use rustix::process::Signal;

fn write_value(up: &Up) {
    runtime().block_on(async {
        let mut client = connect(&endpoints(&up.dir())[0]).await.unwrap();
        client.put("truth", WRITTEN, None).await.unwrap();
    });
}

/// Corrupts a value in the database file of a stopped follower, and returns the follower's name.
pub fn tamper(up: &mut Up) -> String {
    write_value(up);
    // Wait for the backend commit (every 100 ms). Otherwise etcd would replay the value from the WAL.
    std::thread::sleep(Duration::from_secs(1));
    let victim = up.follower();
    up.kill();
    up.signal_member(&victim, Signal::TERM);
    std::thread::sleep(Duration::from_secs(2));
    corrupt(&up.member_dir(&victim).join("data"), "wrong");
    up.run();
    victim
}

/// Starts a cluster that does not replace corrupt members automatically.
pub fn start(minor: Minor) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    up.write_manifest(&format!(
        "{{size: 3, version: {}, maintenance: {{replaceCorrupt: Never}}}}",
        up.binary.version
    ));
    up.run();
    up.wait_ready(3);
    up
}

/// etcd 3.5's startup check misses the corruption, but the operator's hash comparison finds it.
#[tag(gate)]
#[test]
fn divergence_is_reported_and_repaired_only_if_the_spec_allows_it() {
    let mut up = start(Minor::V3_5);
    let names = up.names();
    let victim = tamper(&mut up);
    let elapsed = up.wait("the divergence to be reported", Duration::from_secs(60), |status| {
        status
            .condition("Degraded")
            .is_some_and(|condition| condition.reason == "DataDiverged")
    });
    println!("reported after {elapsed:.1?}");
    let message = up.status().condition("Degraded").unwrap().message.clone();
    assert!(names.iter().all(|name| message.contains(name.as_str())), "{message}");
    // The membership does not change, even if the desired size does.
    up.succeed(&["scale", "5"]);
    std::thread::sleep(Duration::from_secs(8));
    assert_eq!(up.names(), names);
    let output = up.succeed(&["explain"]);
    assert!(output.contains("the members have different data") && !output.contains("Reserve"), "{output}");
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait("recovery", Duration::from_secs(60), |status| status.is("Ready") && !status.is("Degraded"));
    assert!(names.iter().all(|name| up.names().contains(name) == (*name != victim)));
}

quorate_test::test_versions!(
    corruption_that_etcd_finds_is_repaired:
    #[tag(gate, slow)] V3_6, #[tag(soak)] V3_7
);

fn corruption_that_etcd_finds_is_repaired(minor: Minor) {
    let mut up = start(minor);

    a_member_that_fails_its_corruption_check_is_replaced_only_if_the_spec_allows_it(&mut up);
    a_member_for_which_an_alarm_is_raised_can_be_replaced(&up);
    a_planned_restart_skips_the_initial_check_unless_the_spec_requires_it(&up);
}

/// With a CORRUPT alarm, all members reject writes, although they are otherwise ready.
fn a_member_for_which_an_alarm_is_raised_can_be_replaced(up: &Up) {
    let victim = up.follower();
    let id = u64::from_str_radix(&up.member(&victim).unwrap().id.unwrap(), 16).unwrap();
    runtime().block_on(async {
        let mut options = AlarmOptions::new();
        options.with_member(id);
        let mut client = connect(&endpoints(&up.dir())[0]).await.unwrap();
        client
            .alarm(AlarmAction::Activate, AlarmType::Corrupt, Some(options))
            .await
            .unwrap();
    });
    up.wait("the alarm to be reported", Duration::from_secs(30), |status| {
        let available = status.condition("Available").unwrap();
        (&*available.status, &*available.reason) == ("False", "AlarmActive") && status.ready_members == 3
    });
    // An alarm stays active after its member is removed, so the operator must disarm it.
    up.succeed(&["replace", &victim, "--wait"]);
    runtime().block_on(async {
        let mut client = connect(&endpoints(&up.dir())[0]).await.unwrap();
        client.put("let in", "again", None).await.unwrap();
    });
    up.wait_ready(3);
}

/// The initial corruption check stalls the other members, so it runs only where the data is in doubt.
fn a_planned_restart_skips_the_initial_check_unless_the_spec_requires_it(up: &Up) {
    let member = up.follower();
    let restart = || _ = up.succeed(&["restart", &member]);

    assert!(!is_checked_after(up, &member, restart));
    assert!(is_checked_after(up, &member, || up.signal_member(&member, Signal::KILL)));

    let processes = up.processes();
    let generation = up.status().observed_generation;
    up.write_manifest(&format!(
        "{{size: 3, version: {}, etcd: {{initialCorruptionCheck: true}}}}",
        up.binary.version
    ));
    up.wait("the edit", HANG_TIMEOUT, |status| status.observed_generation > generation && status.is("Ready"));
    assert_eq!(up.processes(), processes, "the edit restarts no member");

    assert!(is_checked_after(up, &member, restart));
}

/// Returns the name of the member, which keeps failing its check.
fn data_that_changed_after_a_clean_stop_is_checked(up: &mut Up) -> String {
    write_value(up);
    let victim = up.follower();
    up.kill();

    let stop = Step::Stop { name: MemberName(victim.clone()) };
    runtime().block_on(async {
        let mut operator = reconciler(up, fast_policy()).await;
        let (world, _) = operator.observe().await.unwrap();
        operator.execute(&world, &stop).await.unwrap();
    });
    assert!(up.member_dir(&victim).join("clean-stop.json").exists());
    corrupt(&up.member_dir(&victim).join("data"), "wrong");

    up.run();
    wait_until("the check to fail", || member_log(up, &victim).contains("checkInitialHashKV failed"));
    victim
}

/// Returns whether etcd runs its initial corruption check when it returns after `stop`.
fn is_checked_after(up: &Up, member: &str, stop: impl FnOnce()) -> bool {
    let checks = || member_log(up, member).matches("starting initial corruption check").count();
    let starts = || member_log(up, member).matches("ready to serve client requests").count();
    let checks_before = checks();
    let starts_before = starts();

    stop();
    wait_until("the member to serve again", || starts() > starts_before);
    up.wait_ready(3);

    checks() > checks_before
}

fn member_log(up: &Up, member: &str) -> String {
    std::fs::read_to_string(up.member_dir(member).join("etcd.log")).unwrap()
}

/// Since etcd 3.6, a member refuses to start if its data differs from that of its peers.
fn a_member_that_fails_its_corruption_check_is_replaced_only_if_the_spec_allows_it(up: &mut Up) {
    let names = up.names();
    let victim = data_that_changed_after_a_clean_stop_is_checked(up);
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

#[tag(soak)]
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
#[tag(soak)]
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
