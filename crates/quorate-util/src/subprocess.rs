//! Builds commands for etcd and its tools, in a Pod or on a host.

use std::{path::Path, process::Stdio};

use rustix::process::{Pid, setpgid};
use tokio::process::{Child, Command};

/// The only variables that [`command`] passes on. A wrapper script needs the first two, and the others cannot make
/// etcd fail.
const INHERITED: [&str; 4] = ["PATH", "HOME", "TZ", "GOMAXPROCS"];
/// The variables that make etcd dial its peers through a proxy. Go also reads them in lowercase.
const PROXIES: [&str; 2] = ["HTTP_PROXY", "HTTPS_PROXY"];

/// Returns a command that runs `binary` in its own process group, without stdin and with a clean environment.
///
/// This process's environment has the credentials and the proxy of the backup store, which etcd must not use.
pub fn command(binary: &Path, flags: &[String]) -> Command {
    command_with_env(binary, flags, |name| INHERITED.contains(&name))
}

/// Like [`command`], for the etcd of a container, whose environment is meant for etcd. Proxy variables are left out,
/// because admission webhooks add them to every Pod.
pub fn command_in_container(binary: &Path, flags: &[String]) -> Command {
    // etcd exits with an error if a variable and a flag set the same option, and Kubernetes injects ETCD_*
    // variables for a Service named etcd.
    command_with_env(binary, flags, |name| !name.starts_with("ETCD_") && !is_proxy(name))
}

/// Returns whether an environment variable selects a proxy for etcd.
pub fn is_proxy(variable: &str) -> bool {
    PROXIES.iter().any(|proxy| proxy.eq_ignore_ascii_case(variable))
}

fn command_with_env(binary: &Path, flags: &[String], is_inherited: impl Fn(&str) -> bool) -> Command {
    let mut command = Command::new(binary);
    // With a separate process group, Ctrl-C reaches only the parent, which then stops etcd gracefully.
    command.args(flags).stdin(Stdio::null()).process_group(0);
    command
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| is_inherited(&name.to_string_lossy())));
    command
}

/// Kills a program when this value is dropped, or when this process dies, even by SIGKILL.
///
/// A parent-death signal would need `unsafe`. Instead, a shell leads the program's process group, waits for the
/// end of a pipe that only this process holds, and then kills that group.
#[derive(Debug)]
pub struct Watchdog {
    _shell: Child,
}

impl Watchdog {
    /// Starts the watchdog of a [`command`] that has not been spawned yet. Returns `None` if there is no shell,
    /// as in etcd's image, where the end of the container kills the program.
    pub fn over(command: &mut Command) -> Option<Self> {
        let shell = Command::new("/bin/sh")
            .args(["-c", "read -r line; kill -s KILL 0"])
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;

        let group = i32::try_from(shell.id()?).ok()?;
        // Under QEMU, `spawn` can return before the shell has created its group, so the parent creates it too. The
        // call fails if the shell is already running, and then the group exists.
        let _ = setpgid(Pid::from_raw(group), None);

        command.process_group(group);
        Some(Self { _shell: shell })
    }
}

/// Quotes `text` as a single POSIX shell word, if quoting is needed.
pub fn quoted(text: impl ToString) -> String {
    let text = text.to_string();
    let is_plain =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@".contains(c));
    if is_plain {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/repository/arm64.rs` runs this test under QEMU.
    #[tokio::test]
    async fn a_program_always_starts_under_a_watchdog() {
        for _ in 0..200 {
            let mut program = command(Path::new("/bin/sh"), &[]);
            let _watchdog = Watchdog::over(&mut program).unwrap();
            assert_eq!(program.status().await.unwrap().code(), Some(0));
        }
    }
}
