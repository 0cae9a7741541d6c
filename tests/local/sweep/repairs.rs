//! What Quorate repairs, what it leaves alone, and what it refuses to do.

use quorate_test::{
    HANG_TIMEOUT, etcd::wait_until, old::Etcdctl, output::assert_contains_all, sweep::messages, tag, up::Up,
};
use rustix::process::Signal;

use super::machine::{Machine, with_private_mounts};

fn with_cluster(test: impl FnOnce(&mut Machine)) {
    with_private_mounts(|| {
        let mut machine = Machine::new();
        let up = &mut machine.up;
        up.write_manifest(&format!(
            "{{size: 3, version: {}, etcd: {{snapshotCount: 10}}}}",
            up.binary.version
        ));
        up.run();
        up.wait_ready(3);
        test(&mut machine);
    });
}

fn damage(machine: &Machine, member: &str, script: &str) {
    machine.signal_up(Signal::STOP);
    machine.while_stopped(member, script);
    machine.signal_up(Signal::CONT);
}

fn wait_for(up: &Up, phrase: &str) {
    up.wait(phrase, HANG_TIMEOUT, |status| messages(status).contains(phrase));
}

fn wait_for_replacement(up: &Up, member: &str) {
    up.wait("the replacement", HANG_TIMEOUT, |_| up.member(member).is_none());
    up.wait_ready(3);
}

#[tag(gate, root)]
#[test]
fn damaged_data_is_replaced_and_unreadable_data_is_kept() {
    with_cluster(|machine| {
        replaces_stale_and_truncated_databases(machine);
        keeps_unreadable_data(machine);
    });
}

/// The log must name each kind of damage.
fn replaces_stale_and_truncated_databases(machine: &Machine) {
    let up = &machine.up;
    let member = up.follower();
    damage(machine, &member, "cp $m/data/member/snap/db stale");

    let etcdctl = Etcdctl::new(&up.binary, &[up.member(&member).unwrap().client_url], "");
    let snapshots = || machine.read(&member, "etcd.log").matches("saved snapshot").count();
    let before = snapshots();
    wait_until("newer raft snapshots", || {
        etcdctl.command("put a b").output().is_ok() && snapshots() > before + 1
    });

    damage(machine, &member, "cp stale $m/data/member/snap/db");
    wait_for_replacement(up, &member);
    assert_contains_all(&up.log(), &["older than its raft snapshot", "found damaged data"]);

    let member = up.follower();
    damage(machine, &member, "truncate -s 8192 $m/data/member/snap/db");
    wait_for_replacement(up, &member);
    assert_contains_all(&up.log(), &["its database file is truncated", "SIGBUS"]);
}

/// Quorate must still restart the other members.
fn keeps_unreadable_data(machine: &Machine) {
    let up = &machine.up;
    let names = up.names();

    for path in ["data", "data/member/snap/db", ""] {
        let member = up.follower();
        let other = up.followers().pop().unwrap();
        damage(machine, &member, &format!("chmod 0 $m/{path}"));
        wait_for(up, "Permission denied");

        let pid = up.member_pid(&other);
        up.signal_member(&other, Signal::KILL);
        up.wait("a restart", HANG_TIMEOUT, |status| {
            up.member_pid(&other) != pid && status.ready_members == 2
        });

        machine.sh(&format!("chmod 700 cluster/members/{member}/{path}"));
        up.wait_ready(3);
        assert_eq!(up.names(), names);
    }
}

#[tag(gate, root)]
#[test]
fn a_refused_restore_or_recovery_destroys_nothing() {
    with_cluster(|machine| {
        refuses_restore_that_up_could_not_use(machine);
        refuses_to_skip_unreadable_survivor(machine);
    });
}

/// No member may be stopped for a restore by another user, or without an etcd binary.
fn refuses_restore_that_up_could_not_use(machine: &Machine) {
    const RESTORE: &str = "restore --from $PWD/store --yes --timeout 180 --etcd programs/etcd";
    let processes = machine.up.processes();
    machine.run("backup --to $PWD/store", true).unwrap();

    for command in [RESTORE, "recover --yes", "up"] {
        assert_contains_all(&machine.run(command, true).unwrap_err(), &["as that user"]);
    }
    machine.sh("! find cluster -user 0 ! -name cluster.yaml | grep .");

    machine.sh("mv bin/etcd bin/lost");
    assert_contains_all(&machine.run(RESTORE, false).unwrap_err(), &["keeps its data", "no etcd binary"]);
    assert!(!machine.up.dir().join("restore.request").exists());
    assert_eq!(machine.up.processes(), processes);

    machine.sh("mv bin/lost bin/etcd");
}

/// A majority has lost its data, and the only copy cannot be read.
fn refuses_to_skip_unreadable_survivor(machine: &mut Machine) {
    let names = machine.up.names();
    machine.up.interrupt();
    names[1..].iter().for_each(|name| machine.up.delete_data(name));
    machine.while_stopped(&names[0], "chmod 0 $m/data");

    let refusal = machine.run("recover --yes", false).unwrap_err();
    assert_contains_all(&refusal, &["may have the most recent data", "Permission denied"]);
    assert!(machine.up.member_dir(&names[0]).join("data/member/snap/db").exists(), "the last copy is gone");
}

#[tag(soak, root)]
#[test]
fn a_repair_that_does_not_help_backs_off_and_keeps_the_evidence() {
    with_cluster(|machine| {
        // From now on, every etcd is killed once it has data, and that data is damaged.
        machine.sh(r#"cat >bin/new <<'END'
#!/bin/sh
etcd=${0%/*}/../programs/etcd
if [ "$1" = --version ] || [ -d data/member/wal ]; then exec "$etcd" "$@"; fi
"$etcd" "$@" &
until [ -d data/member/wal ] || ! kill -0 $!; do sleep 0.01; done
kill -KILL $!; wait; truncate -s 8192 data/member/snap/db; exit 1
END
chmod 755 bin/new; mv bin/new bin/etcd"#);
        let (up, first) = (&machine.up, machine.up.names());
        damage(machine, &up.follower(), "rm -r $m/data");
        wait_for(up, "is kept for inspection");
        let status = up.status();
        assert!(status.is("Available") && messages(&status).contains("truncated"), "{status:#?}");
        let kept = status.members.iter().find(|member| !first.contains(&member.name)).unwrap();
        assert!(machine.read(&kept.name, "crash.log").contains("goroutine"));
        machine.sh("ln -sf ../programs/etcd bin/etcd");
        up.wait_ready(3);
    });
}
