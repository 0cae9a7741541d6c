//! The tables of the commands fit a terminal, and a pipe gets all columns.

use quorate_plan::status::ConditionType;
use quorate_test::{HANG_TIMEOUT, etcd::wait_until, output::assert_contains_all, up::Up};

use super::tmux::Terminal;

/// Returns what a successful command shows on a terminal.
fn on_terminal(up: &Up, columns: usize, arguments: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("tmux");
    let terminal = Terminal { socket: &socket };
    terminal.start(columns, &format!("QUORATE_DIR={:?} {:?} {arguments}", up.dir(), up.quorate));

    terminal.wait(arguments, |screen| screen.lines().last().is_some_and(|line| line.starts_with("code ")));
    let output = terminal.output();
    assert!(output.ends_with("code 0"), "{output}");
    output
}

/// Like [`on_terminal`], for output that must fit one screen.
fn on_one_screen(up: &Up, columns: usize, arguments: &str) -> String {
    let output = on_terminal(up, columns, arguments);
    assert!(output.lines().all(|line| line.trim_end().chars().count() <= columns), "{output}");
    assert!(output.lines().count() < 24, "{output}");
    output
}

/// Needs a cluster of three members with the default spec, and leaves it ready.
pub fn every_table_fits_a_small_terminal(up: &Up) {
    assert_contains_all(&on_one_screen(up, 80, "status"), &["leader", "https://", "AllMembersReady"]);
    assert_contains_all(&on_one_screen(up, 120, "status"), &["  ID  "]);
    for all_columns in [up.succeed(&["status"]), on_terminal(up, 80, "status -o wide")] {
        assert_contains_all(&all_columns, &["PEER URL", "RAFT INDEX", "ALARMS", "QuorumLost"]);
    }

    assert_contains_all(&on_one_screen(up, 80, "member list"), &["CLIENT ADDRS"]);
    assert_contains_all(&on_one_screen(up, 120, "member list"), &[", started, "]);

    let store = up.dir().with_file_name("store").display().to_string();
    up.succeed(&["backup", "--store", &store]);
    let list = format!("backup list --store {store}");
    assert_contains_all(&on_one_screen(up, 80, &list), &["timeline ", "newest", "restorable"]);
    let piped = up.succeed(&["backup", "list", "--store", &store]);
    for all_columns in [piped, on_terminal(up, 80, &format!("{list} -o wide"))] {
        assert_contains_all(&all_columns, &["CONFIRMED", "LOCATION", "ORIGIN"]);
    }

    let verify = format!("backup verify --store {store} --etcd {:?}", up.binary.path);
    assert_contains_all(&on_one_screen(up, 80, &verify), &["RESULT", " ok"]);
    assert_contains_all(&on_one_screen(up, 80, "usage --sample 0"), &["(total)"]);

    up.apply("tls: {}, etcd: {extraArgs: {max-txn-opps: \"5\"}}", "");
    wait_until("the rejection", || {
        let status = up.status();
        let applied = status.get(ConditionType::SpecApplied);
        applied.is_some_and(|applied| applied.message.contains("not defined"))
    });
    for command in ["status", "explain"] {
        let screen = on_terminal(up, 80, command);
        assert!(screen.lines().all(|line| line.trim_end().chars().count() <= 80), "{screen}");
        assert_eq!(screen.matches("defined").count(), 1, "{screen}");
    }

    let rejected = up.status().observed_generation;
    up.apply("tls: {}", "");
    up.wait("the revert", HANG_TIMEOUT, |status| status.observed_generation > rejected && status.is("Ready"));
}
