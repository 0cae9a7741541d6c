//! `quorate host add`.

use std::{net::IpAddr, path::PathBuf};

use clap::Args;
use quorate_api::manifest::hosts::{self, HostSpec};
use quorate_plan::Side;
use quorate_standalone::hosts::{
    ChangeRequest, HostsError,
    admin::{
        Admin, Installation,
        setup::{self, Install},
    },
    changes,
    own_ca::{NewCas, check_issuers},
    stored_state::{HostEntry, StoredState},
};
use quorate_standalone::restorer::on_hosts::binaries;

use super::refused;
use crate::cli::{
    Dir,
    ui::exit::{self, CommandError},
};

/// The arguments of `quorate host add`.
#[derive(Debug, Args)]
pub(crate) struct AddArgs {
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
    /// The local IP addresses to listen on. Defaults to the host's address, or to all addresses if another host listens
    /// on all of them.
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

        let known_at_same_address = known.filter(|known| known.host() == self.host.host());
        let default_ssh = &known_at_same_address.unwrap_or(&self.host).ssh;
        let host = HostSpec {
            zone: self.zone.clone().or_else(|| known?.zone.clone()),
            ssh: self.ssh.clone().or_else(|| default_ssh.clone()),
            listen: self.listen.iter().copied().collect(),
            ..self.host.clone()
        };
        let port = self.port.or_else(|| known.or(cluster.first())?.port);
        let host = host.with_port(port).completed(&cluster)?;

        let mut all_hosts = cluster;
        all_hosts.retain(|other| other.name != host.name);
        all_hosts.push(host.clone());
        hosts::check(&all_hosts)?;
        changes::check_hosts(state, std::slice::from_ref(&host), true)?;
        Ok(host)
    }
}

pub(super) async fn run(admin: &Admin, args: &AddArgs) -> Result<(), CommandError> {
    let state = admin.survey().await?.replica.state;
    let host = args.host(&state).map_err(refused)?;
    check_issuers(
        &state.clone().into(),
        &NewCas::default(),
        std::slice::from_ref(&host),
        &state.cluster.spec,
    )?;

    let known = state.host(&host.name).ok();
    let updated_entry = known
        .filter(|known| has_same_listeners(&known.spec, &host))
        .map(|known| HostEntry { spec: host.clone(), leaving: false, ..known.clone() });
    if let Some(entry) = updated_entry
        && admin.responds(&entry).await
    {
        // The agent is reachable at the new address, so SSH is not needed.
        submit(admin, &state, vec![entry]).await?;
    } else {
        install_and_submit(admin, &state, &host, &args.etcd).await?;
    }

    let name = &host.name;
    let address = host.host();
    exit::print(&format!("host {name} ({address}) is part of cluster {}\n", state.cluster.name))?;
    match known {
        Some(known) if known.spec == host => Ok(()),
        Some(_) => exit::print(&format!(
            "update host {name} in your manifest too, or the next `quorate up -f` reverts this change\n"
        )),
        None => exit::print(&format!("add host {name} to the EtcdHosts document of your manifest too\n")),
    }
}

fn has_same_listeners(left: &HostSpec, right: &HostSpec) -> bool {
    Side::ALL
        .into_iter()
        .all(|side| left.listens_on(side) == right.listens_on(side))
}

async fn install_and_submit(
    admin: &Admin,
    state: &StoredState,
    host: &HostSpec,
    etcd: &[PathBuf],
) -> Result<(), CommandError> {
    let hosts = std::slice::from_ref(host);
    let installation = Installation::inspect(admin.dir.clone(), hosts).await?;
    // The host must be reachable over SSH, even if it is already part of the cluster.
    setup::check(&installation, None, &exit::note)?;
    installation.check_listen(hosts).await?;

    let install = Install {
        hosts,
        cluster: &state.cluster,
        state: Some(state),
        credential_groups: None,
        from_manifest: false,
        binaries: &binaries(admin, etcd).await?,
    };
    let entries = install.run(&installation, &exit::note).await?;

    if let Err(error) = submit(admin, state, entries).await {
        installation.withdraw(&exit::note).await;
        return Err(error.into());
    }
    Ok(())
}

/// Tests the ports of the hosts, and asks the leading agent to store them.
async fn submit(admin: &Admin, state: &StoredState, entries: Vec<HostEntry>) -> Result<(), HostsError> {
    admin.check_ports(state, &entries).await?;
    admin.request_change(ChangeRequest::Apply(None, entries)).await.map(drop)
}
