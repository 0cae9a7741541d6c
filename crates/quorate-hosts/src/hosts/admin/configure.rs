//! The settings of a host that need SSH: where its agent listens, and who can read users' credentials.

mod directories;

use std::{collections::BTreeMap, net::IpAddr};

use futures::future::join_all;
use quorate_api::manifest::hosts::HostSpec;
use quorate_plan::Side;
use tokio::io::empty;

use super::{all, install::Installation, ssh};
use crate::{
    hosts::{
        error::{HostsError, Result},
        host_dir::AGENT,
        listen::ListenFile,
        stored_state::{Replica, StoredState},
    },
    process::addresses,
};

const SCRIPT: &str = include_str!("configure.sh");

/// Runs a shell script on a host as root, and returns its output.
pub(super) async fn shell(host: &HostSpec, script: &str, arguments: &[&str]) -> Result<String> {
    ssh::run(host, &[&["sh", "-ec", script, "configure"], arguments].concat(), empty()).await
}

/// Returns the contents of two files in `/proc/net` on a host. Without IPv6, the second is empty.
pub(super) async fn kernel_tables(host: &HostSpec, names: [&str; 2]) -> Result<(String, String)> {
    let script = r#"cat "/proc/net/$1"; echo =; cat "/proc/net/$2" 2>/dev/null || true"#;
    let output = shell(host, script, &names).await?;
    let (first, second) = output.rsplit_once("=\n").unwrap_or((&output, ""));
    Ok((first.to_owned(), second.to_owned()))
}

impl Installation {
    /// Returns whether the host with this name was reachable over SSH.
    pub fn reaches(&self, name: &str) -> bool {
        self.named().any(|host| host.name == name && self.has_reached(host))
    }

    /// Returns the cluster state and whether an agent leads. If no agent responds, reads the state from the hosts'
    /// disks, so that a manifest can be checked before anything is installed.
    ///
    /// # Errors
    /// Returns an error if no host has a cluster state.
    pub async fn cluster_state(&self) -> Result<(StoredState, bool)> {
        let silence = match self.admin.survey().await {
            Ok(survey) => return Ok((survey.replica.register, survey.engine.is_ok())),
            Err(error) => error,
        };
        let read = async |host: &HostSpec| {
            let text = shell(host, r#"echo; cat "$1""#, &[&format!("{AGENT}/register.json")])
                .await
                .ok()?;
            // The login shell may have printed something first.
            serde_json::from_str::<Replica>(text.get(text.rfind("\n{")?..)?).ok()
        };
        let stored = join_all(self.named().filter(|host| self.has_reached(host)).map(read)).await;
        let newest = stored.into_iter().flatten().reduce(Replica::merged);
        newest.map(|replica| (replica.register, false)).ok_or(silence)
    }

    /// Returns the names under which the cluster knows these hosts. They are identified by their agent IDs,
    /// because a command may name a host by another of its addresses. A clone counts as its original.
    pub async fn names_in(&self, state: &StoredState) -> Vec<String> {
        let path = format!("{AGENT}/agent.yaml");
        let read = async |host: &HostSpec| shell(host, r#"cat "$1""#, &[&path]).await.ok();
        let files: String = join_all(self.named().map(read)).await.into_iter().flatten().collect();
        let found = state.hosts.iter().filter(|host| files.contains(&host.agent.0));
        found.map(|host| host.spec.name.clone()).collect()
    }

    /// Checks that the hosts have the addresses that they are to listen on. A wrong address would make an agent
    /// unreachable.
    ///
    /// # Errors
    /// Returns an error that lists the hosts with a wrong address.
    pub async fn check_listen(&self, hosts: &[HostSpec]) -> Result<()> {
        let check = async |host: &HostSpec| {
            let (v4, v6) = kernel_tables(host, ["fib_trie", "if_inet6"]).await?;
            let (name, present) = (&host.name, addresses::listed(&v4, &v6));
            let is_missing = |address: &&IpAddr| !present.contains(*address) && !address.is_loopback();
            for (side, field) in [(Side::Client, "listen"), (Side::Peer, "listenPeer")] {
                let listen = host.listens_on(side);
                if let Some(address) = listen.iter().find(is_missing) {
                    return Ok(Some(format!("{name} has no address {address}: correct its {field} field")));
                }
                // An address that is not local is translated to one of the listen addresses.
                if !listen.is_empty() && present.contains(&host.address) && !listen.contains(&host.address) {
                    let address = host.address;
                    return Ok(Some(format!(
                        "{name} would not listen on {address}: add it to its {field} field"
                    )));
                }
            }
            Ok(None)
        };
        let restricted =
            |host: &&HostSpec| Side::ALL.into_iter().any(|side| !host.listens_on(side).is_empty());
        let checked = hosts
            .iter()
            .filter(restricted)
            .filter(|host| self.reaches(&host.name))
            .map(check);
        let problems: Vec<_> = all(join_all(checked).await)?.into_iter().flatten().collect();
        if problems.is_empty() {
            Ok(())
        } else {
            Err(HostsError::Refused(problems.join("\n")))
        }
    }

    /// Tells each installed agent where to listen, and creates a directory for each user in `groups`.
    ///
    /// # Errors
    /// Returns an error that lists the hosts on which the script failed.
    pub async fn configure(
        &self,
        hosts: &[HostSpec],
        groups: &BTreeMap<String, String>,
        report: &dyn Fn(&str),
    ) -> Result<()> {
        let pairs: Vec<_> = groups.iter().map(|(user, group)| format!("{user}:{group}")).collect();
        let on = async |host: &HostSpec| {
            let file = Some(ListenFile::of(host)).filter(|file| *file != ListenFile::default());
            let listen = file.as_ref().map(serde_json::to_string).transpose()?.unwrap_or_default();
            let arguments: Vec<_> = [&listen].into_iter().chain(&pairs).map(String::as_str).collect();
            let output = shell(host, SCRIPT, &arguments).await?;
            for group in output.lines().filter_map(|line| line.strip_prefix("no-group ")) {
                report(&format!(
                    "warning: {} has no group {group}; if a service there needs the credentials, create the \
                     group and run `quorate up`",
                    host.name
                ));
            }
            for unit in output.lines().filter_map(|line| line.strip_prefix("edited ")) {
                report(&format!(
                    "warning: {unit} on {} was edited, so it is not updated; move your changes to a drop-in with \
                     `systemctl edit`, delete the file and run `quorate up`",
                    host.name
                ));
            }
            Ok(())
        };
        all(join_all(hosts.iter().filter(|host| self.reaches(&host.name)).map(on)).await).map(drop)
    }

    /// Deletes what [`Self::configure`] has created, and then uninstalls the agents.
    ///
    /// # Errors
    /// Returns an error that lists the hosts on which the removal failed.
    pub async fn remove_all(&self, report: &dyn Fn(&str)) -> Result<()> {
        all(join_all(self.named().map(|host| shell(host, SCRIPT, &[""]))).await)?;
        self.uninstall(report).await
    }
}
