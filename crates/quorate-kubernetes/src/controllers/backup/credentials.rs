//! Gives a cluster that starts from a backup the CAs that `quorate backup credentials` took from that backup.

use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_backup::pod::FROM_BACKUP;
use quorate_plan::Side;

use crate::{
    error::CallError,
    labels,
    platform::{cluster::Shared, formed::formed},
    render,
};

/// Returns whether the cluster is to start from a backup and has not formed yet.
pub(super) fn are_awaited(cluster: &EtcdCluster) -> bool {
    render::first_data(cluster).is_some() && formed(cluster).is_none()
}

/// Adopts the CA Secrets. Until then, they keep the cluster from generating CAs of its own.
pub(super) async fn adopt(shared: &Shared, cluster: &EtcdCluster) -> Result<(), CallError> {
    for side in Side::ALL {
        let name = labels::authority_secret(&cluster.name_any(), side);
        shared
            .secrets
            .adopt_from(Some(FROM_BACKUP), cluster, &name, Some(&render::owner(cluster)))
            .await?;
    }
    Ok(())
}
