//! The rule for exit codes in `docs/reference/scripting.md`, as one table of commands for all platforms.

use std::process::{Command, Output};

use quorate_plan::status::ClusterStatus;

use super::{Platform, TIMEOUT, eventually, printed};
use crate::up::quorate_path;

/// The rows, which run in order on one cluster of three members. Each has its platforms (local mode, hosts, Kubernetes),
/// a command line, the exit code, and a part of standard error.
///
/// `up` is followed by fields of the spec. A line that starts with `@` prepares the following rows.
pub const ROWS: &[(&str, &str, i32, &str)] = &[
    ("LHK", "@ready", 0, ""),
    ("LHK", "scale 3 --wait", 0, ""),
    ("LHK", "scale 4 --wait", 3, "not a valid cluster size"),
    ("LHK", "replace nobody --wait", 4, "nobody"),
    ("LHK", "restart nobody --wait", 4, "nobody"),
    ("LHK", "join finish --wait", 3, "no migration"),
    ("LHK", "join abandon --wait", 3, "no migration"),
    ("HK", "recover --yes", 3, "recover"),
    ("LHK", "backup", 0, ""),
    ("LHK", "backup keep --backup=latest", 0, ""),
    ("LHK", "backup release --backup=2000-01-01T00:00:00Z", 4, "backup not found"),
    ("LHK", "backup choose", 0, ""),
    ("LHK", "restore", 3, "--yes"),
    ("LHK", "restore --at=999999 --dry-run", 3, "cannot be reached"),
    ("LHK", "restore --at=999999 --yes", 3, "cannot be reached"),
    ("LHK", "@ready", 0, ""),
    ("H", "host rotate-password --wait", 0, ""),
    ("H", "host add host4", 0, ""),
    ("H", "host uninstall host2 --yes", 3, "cannot uninstall"),
    ("H", "host uninstall host4 --yes", 0, ""),
    ("H", "@ready", 0, ""),
    ("H", "host remove host2 --wait", 3, ""),
    ("H", "host add host2", 0, ""),
    ("H", "up size: 3, etcd: {extraArgs: {no-such-flag: x}}", 1, "no-such-flag"),
    ("H", "scale 3 --wait", 0, "warning: "),
    ("H", "restart host2 --wait", 0, ""),
    ("H", "up size: 3, image: etcd", 0, "spec.image is not applied"),
    ("H", "replace host2 --wait", 0, "spec.image is not applied"),
    (
        "H",
        "up size: 3, backup: {schedule: '0 25 * * *', store: {url: /var/lib/quorate/store}}",
        1,
        "spec.backup.schedule",
    ),
    ("H", "up size: 3", 0, ""),
    ("H", "host drain host3 --wait", 0, ""),
    ("H", "up size: 3, etcd: {snapshotCount: 4321}", 1, "quorate host undrain host3"),
    ("H", "host undrain host3 --wait", 0, ""),
    ("H", "up size: 3", 0, ""),
    ("H", "host forget host3 --wait", 3, "still reachable"),
    ("H", "@host3-off", 0, ""),
    ("H", "up size: 3", 0, "is switched on and still has this address"),
    ("H", "host remove host3 --wait", 3, "if its address has changed"),
    ("H", "host rekey", 1, "is switched on"),
    ("H", "down --wipe --yes", 3, "no member was stopped"),
    ("H", "@host3-without-ssh-and-new-etcd", 0, ""),
    ("H", "up size: 3, version: NEW", 1, "is not installed on host3"),
    ("H", "up size: 3", 0, "ssh-copy-id"),
    ("H", "up size: 3, paused: true", 0, ""),
    ("LK", "@pause", 0, ""),
    ("LHK", "@paused", 0, ""),
    ("LHK", "rotate-certificates --wait", 3, "spec.paused"),
    ("LK", "restore --dry-run", 1, "spec.paused"),
    ("LK", "restore --yes", 1, "spec.paused"),
    ("LHK", "replace MEMBER --wait", 1, "spec.paused"),
    ("H", "down", 3, "--yes"),
    ("LH", "down --yes", 0, ""),
    ("L", "scale 5 --wait", 4, "is not running"),
    ("L", "recover --yes", 3, "does not need recovery"),
    ("LH", "down --wipe --yes", 0, ""),
    ("L", "down", 4, "no cluster found"),
];

/// Runs the rows of the platform with this `letter`, and reports all that fail. `special` sees each line first. It makes
/// the platform's preparations, and returns the output if it has run the command itself.
pub fn run(platform: &dyn Platform, letter: char, special: impl Fn(&str) -> Option<Output>) {
    let mut member = String::new();
    let mut failures = Vec::new();
    for &(_, line, code, expected) in ROWS.iter().filter(|(platforms, ..)| platforms.contains(letter)) {
        match line {
            "@ready" => member = wait_for(platform, "Ready"),
            "@paused" => member = wait_for(platform, "Paused"),
            _ if line.starts_with('@') => _ = special(line),
            _ => {
                let output =
                    special(line).unwrap_or_else(|| command(platform, &line.replace("MEMBER", &member)));
                println!("$ quorate {line}\n{}{}", printed(&output), output.status);

                let stderr = String::from_utf8_lossy(&output.stderr);
                if output.status.code() != Some(code) || !stderr.contains(expected) {
                    failures.push(format!("{line}: expected {code} and {expected:?}, but got {output:?}"));
                }
            }
        }
    }

    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Waits until a condition is true, and returns the name of a member.
fn wait_for(platform: &dyn Platform, condition: &str) -> String {
    eventually(condition, || {
        let output = command(platform, "status -o json");
        if let Ok(status) = serde_json::from_slice::<ClusterStatus>(&output.stdout)
            && status.is(condition)
            && let Some(member) = status.members.last()
        {
            return Ok(member.name.clone());
        }

        Err(printed(&output))
    })
}

fn command(platform: &dyn Platform, line: &str) -> Output {
    let line = line.replace("--wait", "--wait --timeout=120");
    let words = Vec::from_iter(line.split(' '));
    // The subcommands of `backup` lack the alias.
    let flags = platform
        .flags(words[0])
        .into_iter()
        .map(|flag| flag.replace("--to=", "--store="));

    let mut command = Command::new("timeout");
    command.arg(TIMEOUT.to_string()).arg(quorate_path()).args(&words).args(flags);
    command.env_remove("QUORATE_DIR").env_remove("QUORATE_ETCD").output().unwrap()
}
