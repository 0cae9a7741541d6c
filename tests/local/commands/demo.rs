//! What `make demo` prints after it has compiled.

use std::{
    fs::{self, File},
    process::{Child, Command},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    output::{assert_contains_all, succeeds},
    ports::PortRange,
    tree,
    up::quorate_path,
};
use rustix::process::{Pid, Signal, kill_process};

/// A running `scripts/demo/run-local`, which stops its members on drop.
struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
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

#[test]
fn the_printed_commands_work_in_a_second_terminal() {
    let dir = tempfile::Builder::new().prefix("a user's clone").tempdir().unwrap();
    let ports = PortRange::claim();
    let stdout = dir.path().join("stdout");
    let mut command = Command::new(tree::path("scripts/demo/run-local"));
    command
        .args([quorate_path(), binary(Minor::V3_6).path])
        .arg(format!("--port={}", ports.first));
    command
        .current_dir(&dir)
        .env_remove("RUST_LOG")
        .stdout(File::create(&stdout).unwrap());
    let _demo = Demo(command.spawn().unwrap());

    wait_until("the commands to try", || fs::read_to_string(&stdout).unwrap().contains("Ctrl-C"));
    let text = fs::read_to_string(&stdout).unwrap();
    let members = text
        .lines()
        .filter(|line| line.starts_with("  demo-") && line.contains(" https://"));
    assert_eq!(members.count(), 3, "{text}");

    let outputs: Vec<_> = text.lines().filter(|line| line.starts_with("  /")).map(paste).collect();
    assert_eq!(outputs.len(), 3, "{text}");
    assert_eq!(outputs[0], "OK\n");
    assert_contains_all(&outputs[2], &["ready 5/5"]);
}
