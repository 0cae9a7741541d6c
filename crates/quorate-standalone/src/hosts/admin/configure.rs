//! The settings of a host that need SSH: where its agent listens, and who can read users' credentials.

mod directories;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

use futures::future::join_all;
use quorate_api::manifest::hosts::HostSpec;
use quorate_plan::Side;
use tokio::io::empty;

use super::{collect_results, install::Installation, ssh};
use crate::{
    error::{HostsError, Result},
    hosts::{
        host_dir::AGENT,
        listen::ListenFile,
        stored_state::{Replica, StoredState},
    },
    supervisor::addresses,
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
    pub(crate) async fn cluster_state(&self) -> Result<(StoredState, bool)> {
        let survey_error = match self.admin.survey().await {
            Ok(survey) => return Ok((survey.replica.state, survey.leader.is_ok())),
            Err(error) => error,
        };

        let replicas = join_all(self.named().filter(|host| self.has_reached(host)).map(read_replica)).await;
        let newest = replicas.into_iter().flatten().reduce(Replica::merged);
        newest.map(|replica| (replica.state, false)).ok_or(survey_error)
    }

    /// Restricts the hosts of a new cluster to their address and loopback, unless the manifest says where they listen.
    /// A host with a DNS name or a translated address listens on all addresses, because its local address is not known.
    ///
    /// # Errors
    /// Returns an error that lists the hosts whose addresses cannot be read.
    pub async fn with_default_listen(&self, hosts: &[HostSpec]) -> Result<Vec<HostSpec>> {
        let complete = async |host: &HostSpec| {
            let mut host = host.clone();
            let is_unset = host.listen.is_empty() && host.listen_peer.is_empty() && host.dns_name.is_none();
            if is_unset && self.reaches(&host.name) && local_addresses(&host).await?.contains(&host.address) {
                host.listen = [host.address, Ipv4Addr::LOCALHOST.into()].into();
            }
            Ok(host)
        };
        collect_results(join_all(hosts.iter().map(complete)).await)
    }

    /// Checks that the hosts have the addresses that they are to listen on. A wrong address would make an agent
    /// unreachable.
    ///
    /// # Errors
    /// Returns an error that lists the hosts with a wrong address.
    pub async fn check_listen(&self, hosts: &[HostSpec]) -> Result<()> {
        let checks = hosts
            .iter()
            .filter(|host| has_listen_addresses(host) && self.reaches(&host.name))
            .map(listen_problem);
        let problems: Vec<_> = collect_results(join_all(checks).await)?.into_iter().flatten().collect();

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
        let user_groups: Vec<_> = groups.iter().map(|(user, group)| format!("{user}:{group}")).collect();
        let reachable = hosts.iter().filter(|host| self.reaches(&host.name));
        collect_results(join_all(reachable.map(|host| configure_host(host, &user_groups, report))).await)
            .map(drop)
    }

    /// Deletes what [`Self::configure`] has created, and then uninstalls the agents.
    ///
    /// # Errors
    /// Returns an error that lists the hosts on which the removal failed.
    pub(crate) async fn remove_all(&self, report: &dyn Fn(&str)) -> Result<()> {
        collect_results(join_all(self.named().map(|host| shell(host, SCRIPT, &[""]))).await)?;
        self.uninstall(report).await
    }
}

async fn read_replica(host: &HostSpec) -> Option<Replica> {
    let path = format!("{AGENT}/register.json");
    let output = shell(host, r#"echo; cat "$1""#, &[&path]).await.ok()?;

    // The login shell may have printed something first.
    let start = output.rfind("\n{")?;
    serde_json::from_str(output.get(start..)?).ok()
}

fn has_listen_addresses(host: &HostSpec) -> bool {
    Side::ALL.into_iter().any(|side| !host.listens_on(side).is_empty())
}

async fn local_addresses(host: &HostSpec) -> Result<BTreeSet<IpAddr>> {
    let (v4, v6) = kernel_tables(host, ["fib_trie", "if_inet6"]).await?;
    Ok(addresses::listed(&v4, &v6))
}

/// Returns what is wrong with the listen addresses of a host, if anything.
async fn listen_problem(host: &HostSpec) -> Result<Option<String>> {
    let present = local_addresses(host).await?;
    let name = &host.name;

    for (side, field) in [(Side::Client, "listen"), (Side::Peer, "listenPeer")] {
        let listen = host.listens_on(side);
        let missing = listen
            .iter()
            .find(|address| !present.contains(*address) && !address.is_loopback());
        if let Some(address) = missing {
            let remedy = if *address == host.address {
                format!(
                    "if that address is translated, as a floating IP is, set {field} to the host's local address, or pass \
                     it with --listen to `quorate host add`"
                )
            } else {
                format!(
                    "correct its {field} field, or set it to [0.0.0.0] for a virtual address that moves between hosts"
                )
            };
            return Ok(Some(format!("{name} has no address {address}: {remedy}")));
        }

        // An address that is not local is translated to one of the listen addresses.
        let address = host.address;
        if !listen.is_empty() && present.contains(&address) && !listen.contains(&address) {
            return Ok(Some(format!("{name} would not listen on {address}: add it to its {field} field")));
        }
    }

    Ok(None)
}

async fn configure_host(host: &HostSpec, user_groups: &[String], report: &dyn Fn(&str)) -> Result<()> {
    let file = ListenFile::for_host(host);
    let listen = if file == ListenFile::default() {
        String::new()
    } else {
        serde_json::to_string(&file)?
    };
    let arguments: Vec<_> = [&listen].into_iter().chain(user_groups).map(String::as_str).collect();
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
}
