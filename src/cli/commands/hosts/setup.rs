//! Finds the directory and the hosts that a command acts on.

use std::path::Path;

use quorate_standalone::{
    hosts::{
        admin::{Admin, Installation, setup::Inspected},
        host_dir::HostDir,
    },
    supervisor::cluster_dir::ClusterDir,
};
use quorate_util::files;

use super::refused;
use crate::cli::{Dir, args::target::Location, manifest, ui::exit::CommandError};

/// Returns the directory of a cluster on hosts, which may not exist yet.
pub(super) fn host_dir(dir: &Dir) -> Result<HostDir, CommandError> {
    let cluster_dir = match dir.location() {
        Location::Hosts(directory) => directory,
        _ => HostDir(ClusterDir::new(&dir.dir)),
    };
    if files::exists(&cluster_dir.record())? {
        return Err(refused(format!(
            "directory {} already holds a local mode cluster; choose another directory with --dir",
            cluster_dir.root().display()
        )));
    }
    Ok(cluster_dir)
}

/// Inspects the hosts in the manifest, or else the hosts of the existing cluster.
pub(super) async fn inspect(dir: &Dir, desired: Option<(&str, &Path)>) -> Result<Inspected, CommandError> {
    let host_dir = host_dir(dir)?;
    let listed = match desired {
        Some((text, file)) => manifest::hosts(text, file)?,
        None => None,
    };
    let (hosts, settings) = match listed {
        Some((hosts, settings)) => (hosts, Some(settings)),
        None => (Admin::open(host_dir.clone())?.hosts().await, None),
    };

    let installation = Installation::inspect(host_dir, &hosts).await?;
    Ok(Inspected { installation, hosts, settings })
}
