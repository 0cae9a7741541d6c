//! `quorate member run` and `quorate member install`: the entry points of the containers in a member's Pod.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use clap::Args;
use quorate_member::{
    Addresses,
    guard::{
        self, Setup,
        protocol::{ASSIGNMENT, Assignment, CERTIFICATES, GUARD_PORT, POD_DIR, VOLUME},
    },
};
use quorate_telemetry::logs::{self, LogFormat, LogWriter};

use crate::cli::{CommandError, ui::exit::note};

/// The arguments of `quorate member run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// The member's configuration from the operator, as JSON.
    #[arg(long, env = ASSIGNMENT, hide_env_values = true, value_parser = assignment, value_name = "JSON")]
    assignment: Assignment,
    /// The etcd binary.
    #[arg(long, default_value = "/usr/local/bin/etcd", value_name = "PATH")]
    etcd: PathBuf,
    /// The mount path of the member's volume.
    #[arg(long, default_value = VOLUME, value_name = "DIR")]
    volume: PathBuf,
    /// A directory that lasts for the lifetime of the Pod.
    #[arg(long = "pod-folder", default_value = POD_DIR, value_name = "DIR")]
    pod_dir: PathBuf,
    /// The directory with the member's certificates.
    #[arg(long, default_value = CERTIFICATES, value_name = "DIR")]
    certificates: PathBuf,
    /// The Pod's IP address, which selects IPv4 or IPv6.
    #[arg(long, env = "POD_IP", value_name = "ADDRESS")]
    pod_ip: Option<IpAddr>,
    /// The address that the guard listens on. Defaults to all addresses.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// The URL that etcd listens on for clients. Defaults to all addresses.
    #[arg(long, value_name = "URL")]
    client_listen: Option<String>,
    /// The URL that etcd listens on for peers. Defaults to all addresses.
    #[arg(long, value_name = "URL")]
    peer_listen: Option<String>,
    /// The URL that etcd serves health checks and metrics on. Defaults to all addresses.
    #[arg(long, value_name = "URL")]
    metrics_listen: Option<String>,
}

/// The arguments of `quorate member install`.
#[derive(Debug, Args)]
pub(crate) struct InstallArgs {
    /// The directory to copy the binary to.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
}

fn assignment(text: &str) -> Result<Assignment, serde_json::Error> {
    serde_json::from_str(text)
}

impl RunArgs {
    fn setup(self) -> Setup {
        let defaults = guard::addresses(&self.assignment, self.pod_ip);
        let addresses = Addresses {
            listen_client_url: self.client_listen.unwrap_or(defaults.listen_client_url),
            listen_peer_url: self.peer_listen.unwrap_or(defaults.listen_peer_url),
            listen_metrics_url: self.metrics_listen.unwrap_or(defaults.listen_metrics_url),
            ..defaults
        };
        let wildcard = SocketAddr::new(guard::wildcard_address(self.pod_ip), GUARD_PORT);

        Setup {
            assignment: self.assignment,
            etcd: self.etcd,
            volume: self.volume,
            pod_dir: self.pod_dir,
            certificates: self.certificates,
            listen: self.listen.unwrap_or(wildcard),
            addresses,
        }
    }
}

/// Runs the guard and exits the process with the guard's exit code.
pub(crate) async fn run(args: RunArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, LogWriter::default());
    let code = guard::run(args.setup()).await?;
    // Exit immediately: a DNS lookup that hangs in the resolver must not delay the Pod's termination.
    std::process::exit(i32::from(code))
}

/// Copies this binary into a directory.
pub(crate) fn install(args: &InstallArgs) -> Result<(), CommandError> {
    let path = guard::install(&args.to)?;
    note(&format!("copied the quorate binary to {}", path.display()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command, MemberCommand};

    const ASSIGNMENT: &str = r#"{"name":"demo-a","uid":"u-1","version":"3.6.16","peerUrl":"http://a.demo:2380","clientUrl":"http://a.demo:2379","peers":"demo"}"#;

    fn setup(further: &[&str]) -> Setup {
        let flags = ["quorate", "member", "run", "--assignment", ASSIGNMENT];
        let cli = Cli::try_parse_from(flags.iter().chain(further)).unwrap();
        let Command::Member(MemberCommand::Run(args)) = cli.command else {
            panic!("{cli:?}")
        };
        args.setup()
    }

    #[test]
    fn the_guard_listens_on_all_addresses_of_the_pods_ip_family() {
        for (further, listen, client) in [
            (&["--pod-ip", "10.1.2.3"][..], "0.0.0.0:2382", "http://0.0.0.0:2379"),
            (&["--pod-ip", "fd00::3"], "[::]:2382", "http://[::]:2379"),
            (
                &["--listen", "127.0.0.1:5", "--client-listen", "http://127.0.0.1:6"],
                "127.0.0.1:5",
                "http://127.0.0.1:6",
            ),
        ] {
            let setup = setup(further);
            assert_eq!(setup.listen.to_string(), listen);
            assert_eq!(setup.addresses.listen_client_url, client);
            assert_eq!(setup.addresses.advertise_client_url, "http://a.demo:2379");
            assert_eq!(setup.etcd, PathBuf::from("/usr/local/bin/etcd"));
        }
    }
}
