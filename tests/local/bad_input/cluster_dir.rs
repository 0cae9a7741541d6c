//! A cluster directory that is in use, is read-only, or has missing or damaged files.

use std::{fs, time::Duration};

use quorate_test::{
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::{Up, command},
};
use rustix::process::Signal;

use super::{Mounted, STATUS_TIMEOUT, manifest_of, member_processes, wait_for};

pub fn lost_or_damaged_files_are_survived(up: &mut Up) {
    a_second_up_is_rejected(up);
    a_missing_or_damaged_record(up);
    a_missing_or_damaged_member_file(up);
    damage_before_a_restart(up);
}

fn a_second_up_is_rejected(up: &Up) {
    let output = assert_exit_code(&up.command(&["up"]), 1);
    assert_contains_all(
        &output,
        &[
            "another `quorate up` is already running in",
            &format!("PID {}", up.pid()),
            "quorate down --dir",
            "--dir",
        ],
    );
}

/// Without the cluster record, the reconciler makes no changes until the record is restored.
fn a_missing_or_damaged_record(up: &Up) {
    let previous = member_processes(up);
    let record = up.dir().join("record.yaml");
    let text = fs::read_to_string(&record).unwrap();
    fs::remove_file(&record).unwrap();
    let words = [
        "record.yaml is missing, but the directory has members",
        "restore the file from a copy",
        "cannot reconcile the cluster",
    ];
    wait_for(up, "Ready", "False", &words);
    wait_for(up, "Degraded", "True", &words);
    fs::write(&record, "serial: {").unwrap();
    wait_for(up, "Ready", "False", &["record.yaml is damaged", "line 1", "restore it from a copy"]);
    fs::write(&record, &text).unwrap();
    up.wait_ready(3);
    assert_eq!(member_processes(up), previous, "no member was restarted or replaced");
    assert!(up.log().contains("record.yaml is missing"), "the error is also logged");
}

/// A member whose file is unreadable is neither managed nor replaced. The other members are still managed.
fn a_missing_or_damaged_member_file(up: &Up) {
    let victim = up.follower();
    let other = up
        .names()
        .into_iter()
        .find(|name| *name != victim && *name != up.leader())
        .unwrap();
    let previous = member_processes(up);
    let file = up.member_dir(&victim).join("member.yaml");
    let text = fs::read_to_string(&file).unwrap();
    let advice = format!("quorate replace {victim}");
    fs::write(&file, "ports: nonsense").unwrap();
    wait_for(up, "Degraded", "True", &[&victim, "member.yaml is damaged", "restore it from a copy", &advice]);
    up.succeed(&["explain"]);
    let pid = up.member_pid(&other);
    up.signal_member(&other, Signal::KILL);
    up.wait("the other member to restart", STATUS_TIMEOUT, |status| {
        up.member_pid(&other) != pid && status.members.iter().any(|one| one.name == other && one.ready)
    });
    fs::remove_file(&file).unwrap();
    wait_for(
        up,
        "Degraded",
        "True",
        &[&victim, "member.yaml is missing, although the member's data exists", &advice],
    );
    // Leave time for a wrong decision.
    std::thread::sleep(Duration::from_secs(3));
    fs::write(&file, text).unwrap();
    up.wait_ready(3);
    let changed: Vec<_> = member_processes(up)
        .into_iter()
        .zip(previous)
        .filter(|(now, previous)| now != previous)
        .collect();
    assert_eq!(changed.len(), 1, "only the killed member was restarted: {changed:?}");
    // The member can be replaced on request even if its file is unreadable.
    fs::write(&file, "ports: nonsense").unwrap();
    wait_for(up, "Degraded", "True", &[&victim]);
    up.succeed(&["replace", &victim, "--wait", "--timeout", "60"]);
    assert!(!up.member_dir(&victim).exists());
}

fn damage_before_a_restart(up: &mut Up) {
    up.kill();
    let record = up.dir().join("record.yaml");
    let text = fs::read_to_string(&record).unwrap();
    fs::remove_file(&record).unwrap();
    let output = assert_exit_code(&up.command(&["up"]), 1);
    assert_contains_all(
        &output,
        &["record.yaml is missing, but the directory has members", "keep this directory"],
    );
    fs::write(&record, "serial: {").unwrap();
    assert_contains_all(
        &assert_exit_code(&up.command(&["up"]), 1),
        &["record.yaml is damaged", "restore it from a copy"],
    );
    fs::write(&record, text).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, manifest_of("demo", "{size: 3, version: 3.5.1}")).unwrap();
    assert_contains_all(
        &assert_exit_code(&up.command(&["up", "-f", &file.path().display().to_string()]), 3),
        &["spec.version", "to 3.5.1: moving between", "choose 3.5.32 or later"],
    );
    // The same mistake in the stored manifest must not keep the cluster down.
    up.write_manifest("{size: 3, version: 3.5.1}");
    up.run();
    wait_for(up, "SpecApplied", "False", &["choose 3.5.32 or later"]);
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait_ready(3);
}

#[tag(root)]
#[test]
fn a_read_only_directory_is_reported_with_a_fix() {
    let temp_dir = tempfile::tempdir().unwrap();
    let file = temp_dir.path().join("demo.yaml");
    let dir = temp_dir.path().join("cluster");
    fs::write(&file, manifest_of("demo", "{size: 3}")).unwrap();
    fs::create_dir(&dir).unwrap();
    let mounted = Mounted::new(&dir, "ro,size=1m");
    let below = dir.join("deeper");
    let output = [&dir, &below].map(|dir| command(&["up", "-f", &file.display().to_string()], Some(dir)));
    drop(mounted);
    for output in output {
        assert_contains_all(
            &assert_exit_code(&output, 1),
            &[&dir.display().to_string(), "remount the file system read-write"],
        );
    }
}
