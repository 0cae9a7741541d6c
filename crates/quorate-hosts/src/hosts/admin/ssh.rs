//! Running `packaging/hosts/install.sh` on a host, as root. It is the person's own `ssh`, with their keys and `~/.ssh/config`.

use std::process::Stdio;

use quorate_api::manifest::hosts::HostSpec;
use quorate_util::programs::quoted;
use tokio::{io::AsyncRead, process::Command};

use crate::hosts::error::{HostsError, Result};

const SCRIPT: &str = include_str!("../../../../../packaging/hosts/install.sh");
/// The exit code by which `ssh` says that it failed itself.
const NO_SESSION: i32 = 255;

/// Gives what the script printed. What is secret goes by `input`: everybody on both machines sees the arguments.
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
        .map_err(|error| failed(format!("ssh can't be run: {error}")))?;
    let stdin = child.stdin.take();
    // The script says why it took no more, and notices what was cut off.
    let sent = async { tokio::io::copy(&mut input, &mut stdin?).await.ok() };
    let (_, output) = tokio::join!(sent, child.wait_with_output());
    let output = output.map_err(|error| failed(error.to_string()))?;
    let said = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    match output.status.code() {
        Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Some(NO_SESSION) => Err(failed(format!(
            "ssh does not get in ({said}); `ssh {destination} true` has to work without a question: `ssh-copy-id {destination}` \
             puts your key there"
        ))),
        _ => Err(failed(said)),
    }
}
