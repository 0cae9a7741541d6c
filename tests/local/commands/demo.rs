//! What `make demo` shows after it has compiled.

use std::process::Command;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    output::{assert_contains_all, succeeds},
    ports::PortRange,
    tag, tree,
    up::{processes_below, quorate_path},
};

use super::tmux::Terminal;

/// A terminal that runs `scripts/demo/run-local`, which stops its members on drop.
struct Demo<'a>(Terminal<'a>);

impl Drop for Demo<'_> {
    fn drop(&mut self) {
        self.0.run(&["send-keys", "C-c"]);
        wait_until("the demo to exit", || {
            !self.0.run(&["has-session"]).status.success() || self.0.screen().contains("code ")
        });
    }
}

/// Runs a line as in a new terminal.
fn paste(line: &str) -> String {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", line])
        .current_dir("/")
        .env_clear()
        .env("PATH", "/usr/bin:/bin");
    succeeds(&shell.output().unwrap())
}

#[tag(programs)]
#[test]
fn the_printed_commands_work_and_stay_above_the_panel() {
    let dir = tempfile::Builder::new().prefix("a user's clone").tempdir().unwrap();
    let ports = PortRange::claim();
    let socket = dir.path().join("tmux");
    let demo = Demo(Terminal { socket: &socket });
    let command = format!(
        "trap : INT; unset RUST_LOG; cd {:?}; {:?} {:?} {:?} --port={}",
        dir.path(),
        tree::path("scripts/demo/run-local"),
        quorate_path(),
        binary(Minor::V3_6).path,
        ports.first
    );
    demo.0.start(80, &command);

    demo.0
        .wait("three members in the panel", |screen| screen.matches('●').count() == 3);
    let text = demo.0.output();
    let outputs: Vec<_> = text.lines().filter(|line| line.starts_with("  /")).map(paste).collect();
    assert_eq!(outputs.len(), 3, "{text}");
    assert_eq!(outputs[0], "OK\n");
    assert_contains_all(&outputs[2], &["ready 5/5"]);

    let screen = demo
        .0
        .wait("five members in the panel", |screen| screen.matches('●').count() == 5);
    assert!(!screen.contains(" INFO "), "{screen}");
    // The terminal wraps a command if the directory has a long path.
    assert_contains_all(&screen, &["try these commands", "Ctrl-C"]);

    drop(demo);
    assert!(processes_below(dir.path()).is_empty());
}
