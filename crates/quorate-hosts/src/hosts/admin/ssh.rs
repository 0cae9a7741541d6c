//! Runs `packaging/hosts/install.sh` on a host as root, using the user's own `ssh`, keys and `~/.ssh/config`.

use std::process::Stdio;

use quorate_api::manifest::hosts::HostSpec;
use quorate_util::programs::quoted;
use tokio::{io::AsyncRead, process::Command};

use crate::hosts::error::{HostsError, Result};

const SCRIPT: &str = include_str!("../../../../../packaging/hosts/install.sh");
/// The exit code of `ssh` when `ssh` itself fails, rather than the remote command.
const NO_SESSION: i32 = 255;

/// Runs the script and returns its standard output. Pass secrets in `input`, because all users of both
/// machines can see the arguments.
pub(super) async fn run(
    host: &HostSpec,
    arguments: &[&str],
    mut input: impl AsyncRead + Unpin,
) -> Result<String> {
    let destination = host.ssh.clone().unwrap_or_else(|| host.address.to_string());
    let words: Vec<_> = [SCRIPT, "install"].iter().chain(arguments).map(quoted).collect();
    let failed = |why: String| HostsError::Failed(format!("{}: {why}", host.name));
    let mut child = Command::new("ssh")
        .args(["-T", "-oBatchMode=yes", "-oConnectTimeout=5", "-oServerAliveInterval=5", "--", &destination])
        .arg(format!("$([ \"$(id -u)\" = 0 ] || echo sudo -n) sh -c {}", words.join(" ")))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(format!("cannot run ssh: {error}")))?;
    let stdin = child.stdin.take();
    // A failed write is ignored: the script reports why it stopped reading, and detects truncated input.
    let sent = async { tokio::io::copy(&mut input, &mut stdin?).await.ok() };
    let (_, output) = tokio::join!(sent, child.wait_with_output());
    let output = output.map_err(|error| failed(error.to_string()))?;
    let stderr = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    match output.status.code() {
        Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Some(NO_SESSION) => Err(failed(format!(
            "cannot connect over SSH ({stderr}): `ssh {destination} true` must succeed without a prompt; \
             install your key with `ssh-copy-id {destination}`"
        ))),
        _ => Err(failed(stderr)),
    }
}
