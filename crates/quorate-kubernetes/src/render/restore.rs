//! Which data the first member of a cluster begins with, and how a Pod gets at a store.

use kube::ResourceExt;
use quorate_api::{BackupSource, BackupStore, DataRequest, EtcdCluster, EtcdMember};
use quorate_backup::{self as backup, pod};
use serde_json::{Value, json};

use super::names::{BACKUPS, CERTIFICATES_MODE, STORE};
use crate::labels;

/// What a person wants a cluster to go on with in place of its data; the error where that can't be read.
pub fn data_request(cluster: &EtcdCluster) -> Option<Result<DataRequest, serde_json::Error>> {
    cluster.annotations().get(labels::REPLACE_DATA).map(|text| serde_json::from_str(text))
}

/// What the first member of a cluster begins with, if that is not nothing.
pub fn first_data(cluster: &EtcdCluster) -> Option<BackupSource> {
    let asked = data_request(cluster).and_then(Result::ok).map(|request| request.from);
    asked.or_else(|| cluster.spec.bootstrap.as_ref()?.from.clone())
}

/// Whether a member was made for the data that its cluster is to go on with.
pub fn succeeds(member: &EtcdMember, cluster: &EtcdCluster) -> bool {
    let asked = cluster.annotations().get(labels::REPLACE_DATA);
    asked.is_some() && member.annotations().get(labels::REPLACE_DATA) == asked
}

/// The volumes through which a Pod gets at a store, each with its mount.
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

/// What the guard of a member that begins with a backup is told of it.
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
