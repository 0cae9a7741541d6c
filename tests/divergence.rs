//! Members that hold different data: told with their names, and replaced where a quorum agrees.

use std::{fs, time::Duration};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use quorate::plan::version::Minor;
use rustix::process::Signal;

use crate::common::{
    etcd::binary,
    in_process::runtime,
    load::{connect, endpoints},
    up::Up,
};

const TRUE_VALUE: &[u8] = b"this-is-what-was-written";
const FALSE_VALUE: &[u8] = b"this-is-what-disks-break";

/// Changes a value in the database file of a follower while it is down. bbolt keeps no checksum of its pages, so the
/// member serves it as if it were true.
fn tamper(up: &mut Up) -> String {
    runtime().block_on(async {
        let mut client = connect(&endpoints(&up.dir())[0]).await.unwrap();
        client.put("truth", TRUE_VALUE, None).await.unwrap();
    });
    // The database is written every 100 ms; the log would replay what is missing in it.
    std::thread::sleep(Duration::from_secs(1));
    let victim = up.follower();
    up.kill();
    up.signal_member(&victim, Signal::TERM);
    std::thread::sleep(Duration::from_secs(2));
    let path = up.member_dir(&victim).join("data/member/snap/db");
    let mut bytes = fs::read(&path).unwrap();
    let places: Vec<_> = bytes
        .windows(TRUE_VALUE.len())
        .enumerate()
        .filter(|(_, part)| *part == TRUE_VALUE)
        .map(|(at, _)| at)
        .collect();
    assert!(!places.is_empty(), "the value is in the database file");
    for at in places {
        bytes[at..at + FALSE_VALUE.len()].copy_from_slice(FALSE_VALUE);
    }
    fs::write(&path, bytes).unwrap();
    up.run();
    victim
}

/// One that leaves the verdict to a person.
fn start(minor: Minor) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    up.write_manifest(&format!(
        "{{size: 3, version: {}, maintenance: {{replaceCorrupt: Never}}}}",
        up.binary.version
    ));
    up.run();
    up.wait_ready(3);
    up
}

/// 3.5's own check at the start lets it pass; the comparison from outside finds it.
#[test]
fn a_difference_is_told_with_names_and_held_until_the_spec_lets_the_quorum_decide() {
    let mut up = start(Minor::V3_5);
    let names = up.names();
    let victim = tamper(&mut up);
    let took = up.wait("the difference to be told", Duration::from_secs(60), |status| {
        status.condition("Degraded").is_some_and(|one| one.reason == "DataDiverged")
    });
    println!("told after {took:.1?}");
    let message = up.status().condition("Degraded").unwrap().message.clone();
    assert!(names.iter().all(|name| message.contains(name.as_str())), "{message}");
    // Nothing is removed, not even when fewer or more are wanted.
    up.succeed(&["scale", "5"]);
    std::thread::sleep(Duration::from_secs(8));
    assert_eq!(up.names(), names);
    let said = up.succeed(&["explain"]);
    assert!(said.contains("the members hold different data") && !said.contains("Reserve"), "{said}");
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait("agreement", Duration::from_secs(60), |status| status.is("Ready") && !status.is("Degraded"));
    assert!(names.iter().all(|name| up.names().contains(name) == (*name != victim)));
}

/// From 3.6 on the member itself refuses to start on data that differs.
#[test]
fn a_member_that_finds_itself_different_stays_down_until_the_spec_lets_the_quorum_decide() {
    [Minor::V3_6, Minor::V3_7].into_iter().for_each(finds_itself_different);
}

fn finds_itself_different(minor: Minor) {
    let mut up = start(minor);
    let names = up.names();
    let victim = tamper(&mut up);
    up.wait("its last words to be told", Duration::from_secs(60), |status| {
        status.condition("Degraded").is_some_and(|one| one.status == "True" && one.message.contains(&victim))
            && status.members.iter().any(|one| {
                one.name == victim && one.message.as_ref().is_some_and(|m| m.contains("times in a row"))
            })
    });
    println!("{}", up.member(&victim).unwrap().message.unwrap());
    assert_eq!(up.names(), names);
    assert!(up.member_dir(&victim).join("data/member/snap/db").exists(), "its data is kept");
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait_ready(3);
    assert!(names.iter().all(|name| up.names().contains(name) == (*name != victim)));
}

/// All members refuse writes then, and each but for this alarm would call itself ready.
#[test]
fn a_member_for_which_an_alarm_is_raised_can_be_replaced() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let victim = up.follower();
    let id = u64::from_str_radix(&up.member(&victim).unwrap().id.unwrap(), 16).unwrap();
    runtime().block_on(async {
        let mut options = AlarmOptions::new();
        options.with_member(id);
        let mut client = connect(&endpoints(&up.dir())[0]).await.unwrap();
        client.alarm(AlarmAction::Activate, AlarmType::Corrupt, Some(options)).await.unwrap();
    });
    up.wait("the alarm to be told", Duration::from_secs(30), |status| {
        let told = status.condition("Available").unwrap();
        (&*told.status, &*told.reason) == ("False", "AlarmActive") && status.ready_members == 3
    });
    // An alarm outlives its member, unless somebody disarms it.
    up.succeed(&["replace", &victim, "--wait"]);
    runtime().block_on(async {
        let mut client = connect(&endpoints(&up.dir())[0]).await.unwrap();
        client.put("let in", "again", None).await.unwrap();
    });
}
