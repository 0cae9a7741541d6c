//! Fetches the logs of a host for `quorate report`, even if its agent is down.

use std::process::Stdio;

use quorate_util::files;
use serde::Deserialize;
use tokio::process::Command;

use super::{Admin, ssh};
use crate::{
    error::{HostsError, Result},
    hosts::{
        host_dir::AGENT,
        logs::{LIMIT, MemberLog},
        protocol::Request,
        stored_state::{AgentId, HostEntry, ports},
    },
};

/// Prints the last `$1` bytes of the member's file `$3` in the agent directory `$2`. It reads as the directory's
/// owner, so that root never follows a symlink that this user created.
const MEMBER_LOG: &str = r#"exec setpriv --reuid "$(stat -c %u "$2")" --regid "$(stat -c %g "$2")" --clear-groups \
  tail -qc "$1" -- "$2"/members/*/"$3""#;
/// Prints the last `$1` bytes of the agent's log, which the agent itself may not read.
const AGENT_LOG: &str = r#"[ -d /run/systemd/system ] || exec tail -c "$1" /var/log/quorate.log
log=$(journalctl --quiet --no-pager --unit quorate --output cat --lines 10000)
[ -n "$log" ] || { echo 'the journal has no entries of quorate.service' >&2; exit 1; }
printf '%s\n' "$log" | tail -c "$1""#;

#[derive(Deserialize)]
struct Identity {
    id: AgentId,
}

impl Admin {
    /// Returns the end of a log of the host's member. Uses SSH if the agent does not return it.
    ///
    /// # Errors
    /// Returns an error if both ways fail.
    pub async fn member_log(&self, host: &HostEntry, log: MemberLog) -> Result<String> {
        let first = match self.agents.request(&host.spec, &Request::Log(log)).await {
            Ok(text) => return Ok(text),
            Err(error) => error,
        };

        let read = self.read_log(host, MEMBER_LOG, &[AGENT, log.file_name()]).await;
        read.map_err(|second| HostsError::Failed(format!("{first}; {second}")))
    }

    /// Returns the end of the log of the host's agent.
    ///
    /// # Errors
    /// Returns an error if the host cannot be reached over SSH or has no such log.
    pub async fn agent_log(&self, host: &HostEntry) -> Result<String> {
        self.read_log(host, AGENT_LOG, &[]).await
    }

    /// Returns the URL of the metrics listener of the host's member.
    pub fn metrics_url(host: &HostEntry) -> String {
        format!("http://{}", host.spec.socket(ports(host.spec.port).metrics))
    }

    /// Runs a script on a host. A host usually has no SSH access to itself, so it runs the script directly.
    async fn read_log(&self, host: &HostEntry, script: &str, arguments: &[&str]) -> Result<String> {
        let limit = LIMIT.to_string();
        let arguments = [&["-ec", script, "sh", &limit], arguments].concat();

        let identity = files::read_yaml::<Identity>(&self.dir.agent()).ok().flatten();
        let is_this_machine = identity.is_some_and(|identity| identity.id == host.agent);
        if !is_this_machine {
            return ssh::run(&host.spec, &[&["sh"], &arguments[..]].concat(), tokio::io::empty()).await;
        }

        let failed = |reason: String| HostsError::Failed(format!("{}: {}", host.spec.name, reason.trim()));
        let output = Command::new("sh")
            .args(arguments)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await
            .map_err(|error| failed(format!("cannot run sh: {error}")))?;
        if !output.status.success() {
            return Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()));
        }

        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
