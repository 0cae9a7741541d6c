//! `quorate host uninstall`.

use std::path::PathBuf;

use clap::Args;
use quorate_api::manifest::hosts::{self, HostSpec};
use quorate_standalone::hosts::{
    admin::{Installation, uninstall::Uninstall},
    host_dir::AGENT,
};

use super::{open, refused, setup};
use crate::cli::{
    Dir,
    commands::backup::restore::confirm,
    manifest,
    ui::exit::{self, CommandError},
};

/// The arguments of `quorate host uninstall`.
#[derive(Debug, Args)]
pub(crate) struct UninstallArgs {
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
            return match manifest::hosts(&manifest::text(file)?, file)? {
                Some((hosts, _)) if !hosts.is_empty() => Ok(hosts),
                _ => Err(refused(format!("{} lists no hosts", file.display()))),
            };
        }

        let name = self.host.as_deref().unwrap_or_default();
        let host: HostSpec = if name.contains('=') {
            name.parse().map_err(refused)?
        } else {
            let known = open(&self.dir)?.hosts().await;
            known.into_iter().find(|host| host.name == name).ok_or_else(|| {
                refused(format!("host {name} is not in the cluster: specify it as {name}=ADDRESS"))
            })?
        };

        let hosts = vec![HostSpec { ssh: self.ssh.clone().or(host.ssh), ..host }];
        hosts::check(&hosts).map_err(refused)?;
        Ok(hosts)
    }
}

pub(super) async fn run(args: &UninstallArgs) -> Result<(), CommandError> {
    let hosts = args.hosts().await?;
    let installation = Installation::inspect(setup::host_dir(&args.dir)?, &hosts).await?;
    let uninstall = Uninstall::plan(&installation, args.wipe).await?;

    let names = uninstall.names();
    let mut prompt = format!(
        "Quorate will be uninstalled from {names}, and all etcd data in {AGENT}/members will be DELETED"
    );
    if let Some(name) = &uninstall.deleted_cluster {
        prompt += &format!("\nthis DELETES cluster {name}");
    }
    confirm(&prompt, args.yes)?;

    let removed = uninstall.run(&exit::note).await?;
    exit::print(&format!("uninstalled Quorate from {names}\n"))?;
    for name in removed {
        exit::print(&format!("removed host {name} from the cluster; delete it from your manifest too\n"))?;
    }
    for warning in &uninstall.warnings {
        exit::warn(warning);
    }
    Ok(())
}
