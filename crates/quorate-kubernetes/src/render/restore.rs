//! Determines which backup a cluster's first member restores, and renders the volumes of a backup store.

use kube::ResourceExt;
use quorate_api::{BackupSource, BackupStore, DataRequest, EtcdCluster, EtcdMember};
use quorate_backup::{self as backup, pod};
use serde_json::{Value, json};

use super::names::{BACKUPS, CERTIFICATES_MODE, STORE};
use crate::labels;

/// Parses the request to replace a cluster's data ([`labels::REPLACE_DATA`]), if there is one.
pub fn data_request(cluster: &EtcdCluster) -> Option<Result<DataRequest, serde_json::Error>> {
    cluster.annotations().get(labels::REPLACE_DATA).map(|text| serde_json::from_str(text))
}

/// Returns the backup that the cluster's first member restores, or `None` if the cluster starts empty.
pub fn first_data(cluster: &EtcdCluster) -> Option<BackupSource> {
    let requested = data_request(cluster).and_then(Result::ok).map(|request| request.from);
    requested.or_else(|| cluster.spec.bootstrap.as_ref()?.from.clone())
}

/// Returns whether a member was created for the cluster's current request to replace its data.
pub fn succeeds(member: &EtcdMember, cluster: &EtcdCluster) -> bool {
    let requested = cluster.annotations().get(labels::REPLACE_DATA);
    requested.is_some() && member.annotations().get(labels::REPLACE_DATA) == requested
}

/// Returns the volumes and mounts through which a Pod accesses a backup store.
pub(super) fn store_volumes(store: &BackupStore, read_only: bool) -> Vec<(Value, Value)> {
    let claim = store.claim_name.as_ref().map(|name| {
        let volume = json!({"name": BACKUPS, "persistentVolumeClaim": {"claimName": name}});
        (volume, json!({"name": BACKUPS, "mountPath": pod::VOLUME, "readOnly": read_only}))
    });
    let settings = store.secret_name.as_ref().map(|name| {
        let source = json!({"secretName": name, "defaultMode": CERTIFICATES_MODE});
        (
            json!({"name": STORE, "secret": source}),
            json!({"name": STORE, "mountPath": pod::SETTINGS, "readOnly": true}),
        )
    });
    claim.into_iter().chain(settings).collect()
}

/// Returns the restore source for the guard of a member that starts from a backup.
pub(super) fn source(member: &EtcdMember) -> Option<backup::Source> {
    let source = member.spec.restores.as_ref()?;
    Some(backup::Source {
        own: format!("{}/{}", member.namespace().unwrap_or_default(), member.spec.cluster),
        url: source.store.address(pod::VOLUME),
        cluster: source.cluster.clone(),
        at: source.at.as_ref().and_then(|at| at.parse().ok()),
        seen: member.spec.seen_revision,
    })
}
