//! `quorate host add`.

use std::{net::IpAddr, path::PathBuf};

use clap::Args;
use quorate_api::manifest::hosts::{self, HostSpec};
use quorate_hosts::hosts::{
    ChangeRequest,
    admin::{
        Admin, Installation,
        setup::{self, Install},
    },
    changes,
    own_ca::{NewCas, check_issuers},
    stored_state::{HostEntry, StoredState},
};
use quorate_hosts::restorer::on_hosts::binaries;
use quorate_plan::Side;

use super::refused;
use crate::commands::{
    Dir,
    exit::{self, CommandError},
};

/// The arguments of `quorate host add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    #[command(flatten)]
    pub(super) dir: Dir,
    /// The name of the host and its IP address or DNS name, such as host4=10.9.17.204.
    #[arg(value_name = "NAME=ADDRESS")]
    host: HostSpec,
    /// The SSH destination, such as admin@10.9.17.204. Defaults to the host's address.
    #[arg(long, value_name = "DESTINATION")]
    ssh: Option<String>,
    /// The failure domain of the host, such as a rack.
    #[arg(long)]
    zone: Option<String>,
    /// The client port, which is the first of the host's six ports. Defaults to the port of the first host.
    #[arg(long)]
    port: Option<u16>,
    /// The local IP addresses to listen on. Defaults to all addresses, or to the host's address if the other
    /// hosts are restricted too.
    #[arg(long, value_delimiter = ',', value_name = "ADDRESSES")]
    listen: Vec<IpAddr>,
    /// An etcd binary to install. Defaults to the binary that was passed to `quorate up`.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
}

impl AddArgs {
    /// Returns the host to add. A host that is already in the cluster keeps the settings that are not given.
    fn host(&self, state: &StoredState) -> Result<HostSpec, String> {
        let cluster: Vec<_> = state.hosts.iter().map(|host| host.spec.clone()).collect();
        let known = cluster.iter().find(|known| known.name == self.host.name);
        let same_ssh = known.filter(|known| known.host() == self.host.host()).unwrap_or(&self.host);
        let host = HostSpec {
            zone: self.zone.clone().or_else(|| known?.zone.clone()),
            ssh: self.ssh.clone().or_else(|| same_ssh.ssh.clone()),
            listen: self.listen.iter().copied().collect(),
            ..self.host.clone()
        };
        let host = host
            .with_port(self.port.or_else(|| known.or(cluster.first())?.port))
            .completed(&cluster)?;
        let others = cluster.into_iter().filter(|other| other.name != host.name);
        hosts::check(&others.chain([host.clone()]).collect::<Vec<_>>())?;
        changes::check_hosts(state, std::slice::from_ref(&host), true)?;
        Ok(host)
    }
}

pub(super) async fn run(admin: &Admin, args: &AddArgs) -> Result<(), CommandError> {
    let state = admin.survey().await?.replica.register;
    let host = args.host(&state).map_err(refused)?;
    check_issuers(
        &state.clone().into(),
        &NewCas::default(),
        std::slice::from_ref(&host),
        &state.cluster.spec,
    )?;
    let enter = async |entries: Vec<HostEntry>| {
        admin.check_ports(&state, &entries).await?;
        admin.request_change(ChangeRequest::Apply(None, entries)).await.map(drop)
    };
    let known = state.host(&host.name).ok();
    let listens_alike = |known: &&HostEntry| {
        Side::ALL
            .into_iter()
            .all(|side| known.spec.listens_on(side) == host.listens_on(side))
    };
    match known.filter(listens_alike).map(|known| HostEntry {
        spec: host.clone(),
        leaving: false,
        ..known.clone()
    }) {
        // The agent is reachable at the new address, so SSH is not needed.
        Some(known) if admin.responds(&known).await => enter(vec![known]).await?,
        _ => {
            let hosts = std::slice::from_ref(&host);
            let installation = Installation::inspect(admin.folder.clone(), hosts).await?;
            // The host must be reachable over SSH, even if it is already part of the cluster.
            setup::check(&installation, None, &exit::note)?;
            installation.check_listen(hosts).await?;
            let install = Install {
                hosts,
                cluster: &state.cluster,
                state: Some(&state),
                credential_groups: None,
                from_manifest: false,
                binaries: &binaries(admin, &args.etcd).await?,
            };
            if let Err(error) = enter(install.run(&installation, &exit::note).await?).await {
                installation.withdraw(&exit::note).await;
                return Err(error.into());
            }
        }
    }
    let (name, address) = (&host.name, host.host());
    exit::print(&format!("host {name} ({address}) is part of cluster {}\n", state.cluster.name))?;
    match known {
        Some(known) if known.spec == host => Ok(()),
        Some(_) => exit::print(&format!(
            "update host {name} in your manifest too, or the next `quorate up -f` reverts this change\n"
        )),
        None => exit::print(&format!("add host {name} to the EtcdHosts document of your manifest too\n")),
    }
}
