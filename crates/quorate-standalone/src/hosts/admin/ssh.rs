//! Runs `packaging/hosts/install.sh` on a host as root, using the user's own `ssh`, keys and `~/.ssh/config`.

use std::process::Stdio;

use quorate_api::manifest::hosts::HostSpec;
use quorate_util::subprocess::quoted;
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
};

use crate::error::{HostsError, Result};

const SCRIPT: &str = include_str!("../../../../../packaging/hosts/install.sh");
/// The remote command, which runs the script in the first line of its input and leaves the rest of the input
/// to that script.
///
/// The user's login shell parses this command. All shells, including fish and tcsh, agree on single quotes
/// only if the text in them has no newline, backslash or `!`.
const COMMAND: &str = r#"sh -c 'read -r mark script && exec $([ "$(id -u)" = 0 ] || echo sudo -n) sh -c "$(printf %b "$script")" install'"#;
/// The exit code of `ssh` when `ssh` itself fails, rather than the remote command.
const NO_SESSION: i32 = 255;

/// Runs the script and returns its standard output. Pass secrets in `input`, because all users of the host
/// can see the arguments.
pub(super) async fn run(
    host: &HostSpec,
    arguments: &[&str],
    input: impl AsyncRead + Unpin,
) -> Result<String> {
    let destination = destination(host);
    let line = first_line(SCRIPT, arguments);
    let mut input = line.as_bytes().chain(input);
    let failed = |reason: String| HostsError::Failed(format!("{}: {reason}", host.name));

    let mut child = Command::new("ssh")
        .args(["-T", "-oBatchMode=yes", "-oConnectTimeout=5", "-oServerAliveInterval=5", "--", &destination])
        .arg(COMMAND)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(format!("cannot run ssh: {error}")))?;

    let stdin = child.stdin.take();
    // A failed write is ignored: the script reports why it stopped reading, and detects truncated input.
    let write_input = async {
        if let Some(mut stdin) = stdin {
            let _ = tokio::io::copy(&mut input, &mut stdin).await;
        }
    };
    let ((), output) = tokio::join!(write_input, child.wait_with_output());
    let output = output.map_err(|error| failed(error.to_string()))?;

    let stderr = String::from_utf8_lossy(&output.stderr)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    match output.status.code() {
        Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Some(NO_SESSION) => {
            Err(failed(format!("cannot connect over SSH ({stderr}): {}", advice(&stderr, &destination))))
        }
        _ => Err(failed(stderr)),
    }
}

/// Returns what to do about an error of `ssh`, which has only one exit code for all causes.
fn advice(stderr: &str, destination: &str) -> String {
    let has = |phrases: &[&str]| phrases.iter().any(|phrase| stderr.contains(phrase));
    let remedy = if has(&["Permission denied ("]) {
        format!("; install your key with `ssh-copy-id {destination}`")
    } else if has(&["Host key verification failed"]) {
        "; run it once, and verify the host key".into()
    } else if has(&["Connection refused"]) {
        "; check that the host runs an SSH server".into()
    } else if has(&["connect to host", "timed out", "Could not resolve"]) {
        return "check that the host is switched on and still has this address".into();
    } else {
        String::new()
    };

    format!("`ssh {destination} true` must succeed without a prompt{remedy}")
}

/// Returns the host as an argument for `ssh`.
pub(super) fn destination(host: &HostSpec) -> String {
    host.ssh.clone().unwrap_or_else(|| host.address.to_string())
}

/// Encodes a script and its arguments for [`COMMAND`]. The line is a comment, so nothing runs if a login
/// script starts another shell that reads the input as commands.
fn first_line(script: &str, arguments: &[&str]) -> String {
    let words: Vec<_> = arguments.iter().map(quoted).collect();
    let script = format!("set -- {}\n{script}", words.join(" "));
    format!("# {}\n", script.replace('\\', r"\\").replace('\n', r"\n"))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn the_advice_fits_the_error() {
        for (stderr, expected) in [
            ("root@a: Permission denied (publickey).", "ssh-copy-id"),
            ("ssh: connect to host a port 22: No route to host", "switched on"),
            ("ssh: connect to host a port 22: Connection timed out", "switched on"),
            ("ssh: connect to host a port 22: Connection refused", "SSH server"),
            ("Host key verification failed.", "verify the host key"),
            ("Bad configuration option", "`ssh a true`"),
        ] {
            let advice = advice(stderr, "a");
            assert!(advice.contains(expected), "{advice}");
            assert_eq!(advice.contains("ssh-copy-id"), expected == "ssh-copy-id", "{advice}");
        }
    }

    #[test]
    fn arguments_and_input_reach_the_script_unchanged() {
        let arguments = ["it's", "two\nlines", r"\n \c \0101 \\", "$HOME `id` !! %s  ü", ""];
        let line = first_line("printf '%s|' \"$@\"\ncat\n", &arguments);
        let mut child = std::process::Command::new("sh")
            .args(["-c", &COMMAND.replace("sudo -n", "")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(format!("{line}\0rest\n").as_bytes())
            .unwrap();
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(output, format!("{}|\0rest\n", arguments.join("|")));
        assert!(!COMMAND.contains(['\n', '\\', '!']) && line.lines().count() == 1);
    }
}
