//! Other writers, compactions and kills in the middle of a command. A full pipe holds the command at a known point.

use std::{
    io::{BufRead, BufReader, Read, Write, pipe},
    process::{Child, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::wait_until,
    output::{assert_contains_all, assert_exit_code, undo},
    tag,
    up::Up,
};
use rustix::process::Signal;

use crate::keys::{compact, delete, put, restore, start, state};

/// The capacity of a pipe on Linux with pages of 4 KiB.
const PIPE_BYTES: usize = 64 << 10;

#[tag(soak)]
#[test]
fn a_restore_survives_writers_compactions_and_kills() {
    // Small transactions make the restores last long enough to be interrupted.
    let up = start(Minor::V3_6, "etcd: {extraArgs: {max-txn-ops: '16'}}");
    a_key_that_changes_after_the_preview_is_kept(&up);
    let good = put(&up, (0..8000).map(|number| (format!("/many/{number}"), "value")));
    a_killed_restore_can_be_undone_or_finished(&up, good);
    a_compaction_during_the_read_starts_it_over(&up);
    the_loss_of_the_leader_does_not_stop_the_writes(&up);
}

fn spawn(up: &Up, prefix: &str, revision: i64, flags: &[&str]) -> Child {
    let arguments = ["restore", "--prefix", prefix, "--at", &revision.to_string(), "--yes"];
    up.prepared(&arguments)
        .args(flags)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn wait_until_it_writes(child: &mut Child) {
    let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("restoring (")));
}

fn a_key_that_changes_after_the_preview_is_kept(up: &Up) {
    // The preview of these keys does not fit into the pipe.
    let key = |number: usize| format!("/race/{number:02}{}", "k".repeat(PIPE_BYTES / 8));
    let good = put(up, (0..20).map(|number| (key(number), "good")));
    let mut expected = state(up);
    delete(up, "/race/");
    put(up, [(key(1), "bad"), (key(2), "bad"), (key(20), "newer")]);
    let mut child = spawn(up, "/race/", good, &["--delete-newer"]);
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();

    let raced = [(key(0), "created"), (key(1), "updated"), (key(3), "good"), (key(20), "still needed")];
    put(up, raced.clone());
    delete(up, key(2));
    // The restore no longer needs the history.
    compact(up);
    let before = state(up);
    expected.extend(raced.map(|(key, value)| (key.into(), value.into())));
    expected.remove(key(2).as_bytes());
    let output = child.wait_with_output().unwrap();
    assert_contains_all(
        &assert_exit_code(&output, 1),
        &["it changed after the preview: /race/00", "4 of 21 keys not restored"],
    );
    assert!(state(up) == expected);
    assert_exit_code(&undo(&String::from_utf8_lossy(&output.stdout)), 0);
    assert!(state(up) == before, "the undo keeps what was written after the preview");
}

fn a_killed_restore_can_be_undone_or_finished(up: &Up, good: i64) {
    let complete = state(up);
    delete(up, "/many/");
    let before = state(up);
    let killed = || {
        let mut child = spawn(up, "/many/", good, &[]);
        wait_until_it_writes(&mut child);
        child.kill().unwrap();
        let output = child.wait_with_output().unwrap();
        // A transaction that was in flight must not land in the middle of the next step.
        wait_until("the last transaction is applied", || state(up) == state(up));
        assert!(state(up) != before);
        String::from_utf8(output.stdout).unwrap()
    };
    assert_exit_code(&undo(&killed()), 0);
    assert!(state(up) == before);
    killed();
    restore(up, "/many/", good, &[]);
    assert!(state(up) == complete);
}

fn a_compaction_during_the_read_starts_it_over(up: &Up) {
    let store = tempfile::tempdir().unwrap();
    let (store, good) = (store.path().to_str().unwrap(), put(up, [("/many/0", "backed up")]));
    up.succeed(&["backup", "--to", store, "--skip-verification"]);
    put(up, [("/many/999", "changed")]);
    for (flags, code) in [(&["--store", store][..], 0), (&[], 4)] {
        let from = if code == 0 { good } else { crate::keys::revision(up) };
        // The first progress line fills the pipe after the first pages were read, and the second one blocks.
        let (mut errors, mut full) = pipe().unwrap();
        full.write_all(&vec![b'\n'; PIPE_BYTES - "quorate: comparing (0 %)\n".len()])
            .unwrap();
        let mut command = up.prepared(&["diff", "--from", &from.to_string()]);
        let child = command.args(flags).stdout(Stdio::piped()).stderr(full).spawn().unwrap();
        drop(command);
        wait_until("the command is held", || {
            rustix::io::ioctl_fionread(&errors).unwrap() == PIPE_BYTES as u64
        });
        put(up, [("/many/1", "meanwhile")]);
        compact(up);
        let mut message = String::new();
        errors.read_to_string(&mut message).unwrap();
        let output = child.wait_with_output().unwrap();
        assert_exit_code(&output, code);
        assert_contains_all(message.trim(), &["comparing (0 %)", "starting over"]);
        match code {
            0 => assert_contains_all(
                &String::from_utf8_lossy(&output.stdout),
                &[store, "0 created, 2 changed, 0 deleted"],
            ),
            _ => assert!(
                output.stdout.is_empty() && message.contains("has been compacted"),
                "{}",
                message.trim()
            ),
        }
    }
}

fn the_loss_of_the_leader_does_not_stop_the_writes(up: &Up) {
    let (good, complete) = (crate::keys::revision(up), state(up));
    delete(up, "/many/");
    let mut child = spawn(up, "/many/", good, &[]);
    wait_until_it_writes(&mut child);
    up.signal_member(&up.leader(), Signal::KILL);
    let output = child.wait_with_output().unwrap();
    assert_exit_code(&output, 0);
    assert_contains_all(&String::from_utf8_lossy(&output.stdout), &["restored  8000 keys"]);
    assert_contains_all(
        &up.succeed(&["diff", "--from", &good.to_string()]),
        &["0 created, 0 changed, 0 deleted"],
    );
    assert_contains_all(
        &up.succeed(&["usage", "--sample", "0", "-o", "json"]),
        &[&format!("\"keys\": {}", complete.len())],
    );
}
