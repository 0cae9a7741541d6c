//! Determines which backup a cluster's first member restores, and renders the volumes of a backup store.

use std::path::{Component, Path};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{BackupSource, BackupStore, EtcdCluster, EtcdMember};
use quorate_backup::{
    self as backup,
    format::layout::RecoveryTarget,
    pod,
    timeline::{Intent, Provenance, Selection, TimelineId},
};
use quorate_plan::{ClusterId, status::ConditionType};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    names::{BACKUPS, CERTIFICATES_MODE, STORE},
    template,
};
use crate::labels;

/// A request to replace a cluster's data, which is stored in the annotation [`labels::REPLACE_DATA`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// When the request was made. Distinguishes repeated requests for the same data.
    pub asked: String,
    /// The source of the new data.
    pub from: BackupSource,
    /// How the restored cluster relates to the history in the store, if the user has declared that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub intent: Option<Intent>,
}

impl RestoreRequest {
    /// Parses the request on an EtcdCluster, if there is one.
    pub(crate) fn from_cluster(cluster: &impl ResourceExt) -> Option<Result<Self, serde_json::Error>> {
        cluster
            .annotations()
            .get(labels::REPLACE_DATA)
            .map(|text| serde_json::from_str(text))
    }
}

/// Returns the backup that the cluster's first member restores, or `None` if the cluster starts empty.
pub(crate) fn first_data(cluster: &EtcdCluster) -> Option<BackupSource> {
    match RestoreRequest::from_cluster(cluster) {
        Some(Ok(request)) => Some(request.from),
        _ => cluster.spec.source().cloned(),
    }
}

/// Returns whether a member was created for the cluster's current request to replace its data.
pub fn succeeds(member: &EtcdMember, cluster: &EtcdCluster) -> bool {
    let requested = cluster.annotations().get(labels::REPLACE_DATA);
    requested.is_some() && member.annotations().get(labels::REPLACE_DATA) == requested
}

/// Returns the cluster ID and the provenance that the last restore of an EtcdCluster has recorded.
pub(crate) fn last_restore(cluster: &impl ResourceExt) -> Option<(ClusterId, Provenance)> {
    let (id, json) = cluster.annotations().get(labels::LINEAGE)?.split_once('/')?;
    let cluster_id = id.parse::<TimelineId>().ok()?.cluster_id;
    let provenance = serde_json::from_str(json).ok()?;
    Some((cluster_id, provenance))
}

/// Returns the lineage and the intent of the etcd cluster that the status describes.
pub fn lineage(cluster: &EtcdCluster) -> Provenance {
    let Some(status) = &cluster.status else {
        return Provenance::default();
    };

    // An older operator leaves the annotation unchanged when it restores the cluster again.
    if let Some((id, provenance)) = last_restore(cluster)
        && Some(id.to_string()) == status.cluster_id
    {
        return provenance;
    }

    match status.get(ConditionType::Restored) {
        Some(condition) => backup::timeline::Lineage::from_message(&condition.message).into(),
        None => Provenance::default(),
    }
}

/// Returns the volumes and mounts through which a Pod accesses a backup store.
pub(super) fn store_volumes(store: &BackupStore, read_only: bool) -> Vec<(Value, Value)> {
    let mut volumes = Vec::new();

    if let Some(name) = &store.claim_name {
        let volume = json!({"name": BACKUPS, "persistentVolumeClaim": {"claimName": name}});
        let mount = json!({"name": BACKUPS, "mountPath": pod::VOLUME, "readOnly": read_only});
        volumes.push((volume, mount));
    }

    if let Some(name) = &store.secret_name {
        let source = json!({"secretName": name, "defaultMode": CERTIFICATES_MODE});
        let volume = json!({"name": STORE, "secret": source});
        let mount = json!({"name": STORE, "mountPath": pod::SETTINGS, "readOnly": true});
        volumes.push((volume, mount));
    }

    volumes
}

/// Returns the volumes and mounts through which a Pod reads and decrypts a backup. The Secret with the private keys
/// is optional, so that it can be deleted after a restore, and so that its absence is reported as a missing key.
pub(super) fn source_volumes(source: &BackupSource) -> Vec<(Value, Value)> {
    let mut volumes = store_volumes(&source.store, true);
    if let Some(secret) = source.identity.as_ref().and_then(|identity| identity.secret_name.as_deref()) {
        volumes.push(optional_secret("quorate-identity", secret, pod::IDENTITY));
    }
    volumes
}

/// Like [`source_volumes`], with the admin password that the first member sets in the restored data.
pub(super) fn seed_volumes(source: &BackupSource, cluster: &str) -> Vec<(Value, Value)> {
    let mut volumes = source_volumes(source);
    volumes.push(optional_secret("quorate-login", &labels::login_secret(cluster), pod::LOGIN));
    volumes
}

/// Returns the volume and the mount for a Secret that need not exist.
pub(super) fn optional_secret(volume: &str, secret: &str, path: &str) -> (Value, Value) {
    let secret = json!({"secretName": secret, "defaultMode": CERTIFICATES_MODE, "optional": true});
    let mount = json!({"name": volume, "mountPath": path, "readOnly": true});
    (json!({"name": volume, "secret": secret}), mount)
}

/// Returns why a store that names a directory cannot be used: `template` mounts no persistent volume there in
/// `container`. Returns `None` for every other store.
pub(super) fn unmounted(store: &BackupStore, template: Option<&Value>, container: &str) -> Option<String> {
    let address = match store.url {
        Some(_) => store.address(pod::VOLUME),
        None => return None,
    };
    let directory = match address.split_once("://") {
        Some((scheme, path)) if scheme.eq_ignore_ascii_case("file") => Path::new(path),
        Some(_) => return None,
        None => Path::new(&address),
    };

    let may_escape = directory.components().any(|part| part == Component::ParentDir);
    if !may_escape && is_on_persistent_volume(directory, template, container) {
        return None;
    }

    Some(format!(
        "{address} is a directory inside the Pod, and would be lost with it; use claimName or an object store, \
         or mount a persistent volume there in container {container} of the Pod template"
    ))
}

fn is_on_persistent_volume(directory: &Path, template: Option<&Value>, container: &str) -> bool {
    let mounts = template::container(template, "containers", container)
        .and_then(|container| container.get("volumeMounts")?.as_array());

    mounts
        .into_iter()
        .flatten()
        .filter(|mount| is_persistent(mount, template))
        .filter_map(|mount| mount.get("mountPath")?.as_str())
        .any(|path| directory.starts_with(path))
}

fn is_persistent(mount: &Value, template: Option<&Value>) -> bool {
    let name = mount.get("name").and_then(Value::as_str).unwrap_or_default();
    let volume = template::container(template, "volumes", name);
    volume.is_some_and(|volume| volume.get("emptyDir").is_none() && volume.get("ephemeral").is_none())
}

/// Returns the restore source for the guard of a member that starts from a backup.
pub(super) fn source(member: &EtcdMember) -> Option<backup::Source> {
    let source = member.spec.restores.as_ref()?;
    Some(backup::Source {
        own_cluster: format!("{}/{}", member.namespace().unwrap_or_default(), member.spec.cluster),
        url: source.store.address(pod::VOLUME),
        cluster: source.cluster.clone(),
        // `selection` refuses an invalid point. No backup has revision 0, whereas `None` would mean the latest data.
        at: target(member, source).unwrap_or(Some(RecoveryTarget::Revision(0))),
        highest_revision: member.spec.seen_revision,
    })
}

/// Parses `at`. A relative time counts from the member's creation, so that every Pod restores the same point.
fn target(member: &EtcdMember, source: &BackupSource) -> Result<Option<RecoveryTarget>, String> {
    let created = member.creation_timestamp().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
    source
        .at
        .as_deref()
        .map_or(Ok(None), |at| backup::restore::target::parse(at, created))
}

/// Returns the choice among timelines for the guard of a member that starts from a backup.
///
/// # Errors
/// Fails with a message that starts with [`pod::REFUSED`] if the request is invalid.
pub(crate) fn selection(member: &EtcdMember) -> Result<Option<Selection>, String> {
    let Some(source) = &member.spec.restores else {
        return Ok(None);
    };

    let refused = |field: &str, reason: String| format!("{}invalid {field}: {reason}", pod::REFUSED);
    let parse = |field: &str, text: Option<&String>| {
        text.map(|text| text.parse::<TimelineId>())
            .transpose()
            .map_err(|error| refused(field, error))
    };

    target(member, source).map_err(|error| refused("at", error))?;
    if source.identity.as_ref().is_some_and(|identity| !identity.files.is_empty()) {
        return Err(refused("identity", "files are not supported on Kubernetes; use secretName".to_owned()));
    }

    let replaced = parse(labels::REPLACES, member.annotations().get(labels::REPLACES))?;
    // A restore in place must never replace the data with nothing.
    let optional = source.optional && replaced.is_none();

    // Such a directory is always empty, so the cluster would start empty after a disaster.
    let template = member.spec.pod_template.as_ref();
    if optional && let Some(reason) = unmounted(&source.store, template, labels::CONTAINER) {
        return Err(refused("store", reason));
    }

    Ok(Some(Selection {
        timeline: parse("timeline", source.timeline.as_ref())?,
        replaces: replaced.map(|id| id.cluster_id),
        nearest: source.nearest,
        optional,
        version: Some(member.spec.version),
    }))
}
