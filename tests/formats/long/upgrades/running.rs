//! Members that `quorate up` of an earlier build left running.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{SECONDS, etcd::binary, load::Load, up::Up};

use crate::released;

/// `quorate up` of an earlier build. It is killed on drop, and its members keep running.
struct EarlierBuild(Child);

impl Drop for EarlierBuild {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn members_started_by_38b947e_keep_running_under_the_next_up() {
    assert_members_keep_running(&released().join("quorate"));
}

/// Starts a cluster with an earlier `quorate` binary, and continues it with the current one.
pub fn assert_members_keep_running(old: &Path) {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.write_spec(&format!(
        "{{size: 3, version: {}, etcd: {{snapshotCount: 5000, extraArgs: {{max-txn-ops: \"256\"}}}}}}",
        up.binary.version
    ));
    let earlier = Command::new(old)
        .args(["up", "--dir"])
        .arg(up.dir())
        .arg("--etcd")
        .arg(&up.binary.path)
        .args(["--port", &up.port().to_string()])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let earlier = EarlierBuild(earlier);
    up.wait_ready(3);
    let (before, stored) = (processes(&up), stored(&up));
    let load = Load::start(&up.dir(), 50);
    drop(earlier);

    up.run();
    up.wait("the cluster is ready", SECONDS(60), |status| {
        up.log().contains("the cluster is ready") && status.is("Ready")
    });
    std::thread::sleep(SECONDS(10));
    assert!(up.status().is("Ready"));
    assert_eq!(processes(&up), before, "no member was restarted or replaced");

    let records = self::stored(&up);
    assert!(records[0].starts_with(&stored[0]), "the cluster record only grows: {}", records[0]);
    let (_, known_good) = records[0].split_once("configurations:\n  knownGood:").unwrap();
    assert!(known_good.contains("max-txn-ops"), "{known_good}");
    assert_eq!(records[1..], stored[1..], "the members' records are unchanged");

    let outcome = load.finish();
    assert_eq!((outcome.lost, outcome.rejected), (0, 0));
}

/// Returns the ID and PID of each member by name.
fn processes(up: &Up) -> BTreeMap<String, (Option<String>, Option<i32>)> {
    let members = up.status().members.into_iter();
    members
        .map(|member| (member.name.clone(), (member.id, up.member_pid(&member.name))))
        .collect()
}

/// Returns the contents of the cluster record and of each member's file.
fn stored(up: &Up) -> Vec<String> {
    let members = up.names().into_iter().map(|name| up.member_dir(&name).join("member.yaml"));
    [up.dir().join("record.yaml")]
        .into_iter()
        .chain(members)
        .map(|path| fs::read_to_string(path).unwrap())
        .collect()
}
