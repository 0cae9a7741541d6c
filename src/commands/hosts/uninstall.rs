//! `quorate host uninstall`.

use std::path::PathBuf;

use clap::Args;
use quorate_api::manifest::hosts::{self, HostSpec};
use quorate_hosts::hosts::{ChangeRequest, admin::Installation, host_dir::AGENT, stored_state::StoredState};
use quorate_plan::quorum;

use super::{open, refused, setup};
use crate::commands::{
    Dir,
    backup::restore::confirm,
    exit::{self, CommandError},
    manifest,
};

/// The arguments of `quorate host uninstall`.
#[derive(Debug, Args)]
pub struct UninstallArgs {
    #[command(flatten)]
    dir: Dir,
    /// The name of a host in the cluster, or NAME=ADDRESS for a host that has left it.
    #[arg(value_name = "HOST", required_unless_present = "file", conflicts_with = "file")]
    host: Option<String>,
    /// Uninstall from all hosts in this manifest.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    file: Option<PathBuf>,
    /// The SSH destination, such as admin@10.9.17.204. Defaults to the host's address.
    #[arg(long, value_name = "DESTINATION", conflicts_with = "file")]
    ssh: Option<String>,
    /// Also uninstall from hosts that have a member, and delete its data.
    #[arg(long)]
    wipe: bool,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

impl UninstallArgs {
    async fn hosts(&self) -> Result<Vec<HostSpec>, CommandError> {
        if let Some(file) = &self.file {
            let listed = manifest::hosts(&manifest::text(file)?, file)?.map(|(hosts, _)| hosts);
            let listed = listed.filter(|hosts| !hosts.is_empty());
            return listed.ok_or_else(|| refused(format!("{} lists no hosts", file.display())));
        }
        let name = self.host.as_deref().unwrap_or_default();
        let host: HostSpec = match name.contains('=') {
            true => name.parse().map_err(refused)?,
            false => open(&self.dir)?.hosts().await.into_iter().find(|host| host.name == name).ok_or_else(
                || refused(format!("host {name} is not in the cluster: specify it as {name}=ADDRESS")),
            )?,
        };
        let hosts = vec![HostSpec { ssh: self.ssh.clone().or(host.ssh), ..host }];
        hosts::check(&hosts).map_err(refused)?;
        Ok(hosts)
    }
}

pub(super) async fn run(args: &UninstallArgs) -> Result<(), CommandError> {
    let hosts = args.hosts().await?;
    let installation = Installation::inspect(setup::host_dir(&args.dir)?, &hosts).await?;
    installation.check(None)?;
    let state = match installation.has_cluster() {
        true => Some(installation.cluster_state().await?.0),
        false => None,
    };
    // The hosts are identified by their agents too, because they may be listed under other addresses.
    let leaving = match &state {
        Some(state) => installation.names_in(state).await,
        None => Vec::new(),
    };
    let (lost, staying) = state.as_ref().map_or((0, 0), |state| count_members(state, &leaving));
    let names = Vec::from_iter(hosts.iter().map(|host| host.name.as_str())).join(", ");
    if !args.wipe && (lost > 0 || installation.check_empty().is_err()) {
        return Err(refused(format!(
            "cannot uninstall from {names}: a member has its data there; move the member away with \
             `quorate host remove`, or pass --wipe to delete its data"
        )));
    }
    if staying > 0 && staying < quorum(lost + staying) {
        return Err(refused(format!(
            "cannot uninstall from {names}: the cluster would lose quorum; remove one host at a time with \
             `quorate host remove`, or uninstall from all hosts"
        )));
    }
    let ends = state.as_ref().filter(|_| staying == 0 && !leaving.is_empty());
    let mut question = format!(
        "Quorate will be uninstalled from {names}, and all etcd data in {AGENT}/members will be DELETED"
    );
    question.extend(ends.map(|state| format!("\nthis DELETES cluster {}", state.cluster.name)));
    confirm(&question, args.yes)?;
    installation.remove_all(&exit::note).await?;
    exit::print(&format!("uninstalled Quorate from {names}\n"))?;
    if ends.is_some() {
        return Ok(installation.admin.forget_cluster()?);
    }
    for name in leaving {
        installation.admin.request_change(ChangeRequest::ForgetHost(name.clone())).await?;
        exit::print(&format!("removed host {name} from the cluster; delete it from your manifest too\n"))?;
    }
    Ok(())
}

/// Returns how many members are on the `leaving` hosts, and how many are on the other hosts.
fn count_members(state: &StoredState, leaving: &[String]) -> (usize, usize) {
    let lost = state.placed().filter(|(_, host)| leaving.contains(&host.spec.name)).count();
    (lost, state.members.len() - lost)
}
