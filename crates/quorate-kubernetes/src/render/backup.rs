//! Renders backup Pods, the change log recorder's Pod and scheduled EtcdBackups.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::{BackupPolicy, BackupStore, EtcdBackup, EtcdCluster, EtcdMember};
use quorate_backup::pod;
use quorate_member::guard::protocol::{CLIENT_PORT, POD_FOLDER};
use quorate_plan::{Scheme, transport::Listen};
use serde_json::{Map, Value, json};

use super::{
    Surroundings, merge, meta,
    names::{BINARY_VOLUME, CERTIFICATES_MODE, CERTIFICATES_VOLUME},
    peer_domain,
    pod::{binary_volume, container_security_context, guard, literal, pod_security_context, program},
    restore::store_volumes,
    secret::client_urls,
    template,
};
use crate::{
    error::{RenderError, Template},
    labels,
};

/// The scratch volume on which a backup is verified.
const WORK: &str = "work";
/// The default path of the etcd binary in its image.
const ETCD: &str = "/usr/local/bin/etcd";
/// The Pod spec fields that backup and recorder Pods inherit from the members' Pod template.
const SHARED: [&str; 4] = ["imagePullSecrets", "nodeSelector", "securityContext", "tolerations"];

/// Renders the Pod that takes a backup from one of `members`. Returns `None` if there are no members.
///
/// # Errors
/// Fails if `podTemplate` is not a valid Pod template.
pub fn backup_pod(
    backup: &EtcdBackup,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Option<Result<Pod, RenderError>> {
    let spec = &backup.spec;
    let peers = peer_domain(&spec.cluster, &around.namespace, &around.cluster_domain);
    let mut arguments = vec!["pod".to_owned()];
    arguments.extend(members.iter().filter_map(|member| {
        let urls = client_urls(&member.name_any(), &peers, member.spec.transport.client.listen);
        urls.first().map(|url| format!("--member={url}"))
    }));
    arguments.extend(spec.keep.as_ref().map(|keep| format!("--keep={keep}")));
    arguments.extend(spec.skip_verification.then(|| "--skip-verification".to_owned()));
    let own = json!({
        "metadata": {
            "name": backup.name_any(),
            "labels": {labels::BACKUP_OF: spec.cluster},
            "ownerReferences": [meta::owner(backup)],
        },
        "spec": {"restartPolicy": "Never"},
    });
    let common = base_pod(arguments, &spec.store, members, around)?;
    Some(merged(common, spec.pod_template.as_ref(), &own, format!("Pod {}", backup.name_any())))
}

/// Renders the Pod that records a cluster's change log between backups. Returns `None` if there are no
/// members. The recorder connects through the client Service, so it does not depend on any single member.
///
/// # Errors
/// Fails if `podTemplate` is not a valid Pod template.
pub fn recorder(
    cluster: &EtcdCluster,
    policy: &BackupPolicy,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Option<Result<Pod, RenderError>> {
    let name = cluster.name_any();
    let plain = members.iter().all(|member| member.spec.transport.client.listen.has(Scheme::Http));
    let scheme = if plain { Scheme::Http } else { Scheme::Https }.name();
    let service =
        format!("{}.{}.svc.{}", labels::client_service(&name), around.namespace, around.cluster_domain);
    let arguments = vec!["record".to_owned(), format!("--member={scheme}://{service}:{CLIENT_PORT}")];
    let common = base_pod(arguments, &policy.store, members, around)?;
    let made_from = meta::fingerprint(&(&common, &policy.pod_template));
    let own = json!({
        "metadata": {
            // With a generated name, a replacement need not wait for a Pod on a lost node to disappear.
            // Running two recorders at once is harmless.
            "generateName": format!("{name}-recorder-"),
            "labels": {labels::RECORDS: name},
            "annotations": {labels::FINGERPRINT: made_from, labels::SAFE_TO_EVICT: "true"},
            "ownerReferences": [meta::owner(cluster)],
        },
        "spec": {"restartPolicy": "Always"},
    });
    Some(merged(common, policy.pod_template.as_ref(), &own, format!("the recorder of {name}")))
}

/// Merges the user's template into `pod`, followed by `own`, the fields that a template cannot override.
fn merged(mut pod: Value, wanted: Option<&Value>, own: &Value, object: String) -> Result<Pod, RenderError> {
    let unfit = |why| RenderError::Template { template: Template::Backup, object: object.clone(), why };
    if let Some(wanted) = wanted {
        template::check(wanted).map_err(unfit)?;
        // Take only labels and annotations. Otherwise the user could choose a namespace in which they have
        // no permissions.
        let part = |pointer| {
            wanted.pointer(pointer).cloned().filter(|part| !part.is_null()).unwrap_or_else(|| json!({}))
        };
        let metadata =
            json!({"labels": part("/metadata/labels"), "annotations": part("/metadata/annotations")});
        merge::merge(&mut pod, &json!({"metadata": metadata, "spec": part("/spec")}));
    }
    merge::merge(&mut pod, own);
    serde_json::from_value(pod).map_err(|error| unfit(error.to_string()))
}

/// Renders a Pod that runs `quorate backup` in the etcd image, which has the binaries that verify a backup.
fn base_pod(
    arguments: Vec<String>,
    store: &BackupStore,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Option<Value> {
    // During an upgrade, the newer etcd can read the data of both versions.
    let member = members.iter().max_by_key(|member| (member.spec.version, member.spec.serial))?;
    let (namespace, cluster) = (&around.namespace, &member.spec.cluster);
    let command =
        [format!("{POD_FOLDER}/quorate"), "backup".to_owned()].into_iter().chain(arguments).chain([
            format!("--of={namespace}/{cluster}"),
            format!("--to={}", store.address(pod::VOLUME)),
            format!("--etcd={}", program(member).unwrap_or(ETCD)),
        ]);
    let command: Vec<_> = command.map(|word| literal(&word)).collect();
    let mut volumes = vec![binary_volume(), json!({"name": WORK, "emptyDir": {}})];
    let mut mounts = vec![
        json!({"name": BINARY_VOLUME, "mountPath": POD_FOLDER}),
        json!({"name": WORK, "mountPath": pod::WORK}),
    ];
    let under_tls = members.iter().any(|member| member.spec.transport.client.listen != Listen::Plain);
    let more = under_tls
        .then(|| client_certificates(cluster))
        .into_iter()
        .chain([login(cluster)])
        .chain(store_volumes(store, false));
    for (volume, mount) in more {
        volumes.push(volume);
        mounts.push(mount);
    }
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "namespace": namespace,
            "labels": {
                labels::APP_NAME: "etcd-backup",
                labels::APP_INSTANCE: cluster,
                labels::APP_MANAGED_BY: "quorate",
            },
        },
        "spec": {
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": pod_security_context(),
            "initContainers": [guard(member, around)],
            "containers": [{
                "name": labels::BACKUP_CONTAINER,
                "image": member.spec.image,
                "imagePullPolicy": member.spec.image_pull_policy,
                "command": command,
                "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}},
                "securityContext": container_security_context(),
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    });
    merge::merge(&mut pod, &json!({"spec": shared(member.spec.pod_template.as_ref())}));
    Some(pod)
}

/// Returns the [`SHARED`] fields of the members' Pod template.
fn shared(template: Option<&Value>) -> Map<String, Value> {
    let spec = template.and_then(|template| template.get("spec"));
    let part = |name: &&str| Some(((*name).to_owned(), spec?.get(*name)?.clone()));
    SHARED.iter().filter_map(part).collect()
}

/// Returns the volume and the mount for the client certificate.
fn client_certificates(cluster: &str) -> (Value, Value) {
    let secret = json!({"secretName": labels::client_secret(cluster), "defaultMode": CERTIFICATES_MODE});
    (
        json!({"name": CERTIFICATES_VOLUME, "secret": secret}),
        json!({"name": CERTIFICATES_VOLUME, "mountPath": pod::CERTIFICATES, "readOnly": true}),
    )
}

/// Returns the volume and the mount for the admin credentials. It is optional, as few clusters have them.
fn login(cluster: &str) -> (Value, Value) {
    let secret = json!({"secretName": labels::login_secret(cluster), "defaultMode": CERTIFICATES_MODE, "optional": true});
    (
        json!({"name": "login", "secret": secret}),
        json!({"name": "login", "mountPath": pod::LOGIN, "readOnly": true}),
    )
}

/// Renders the EtcdBackup for a scheduled time. The object is deleted with its cluster, but the data in the
/// backup store is kept.
pub fn scheduled_backup(cluster: &EtcdCluster, policy: &BackupPolicy, due: Timestamp) -> EtcdBackup {
    let name = cluster.name_any();
    let spec = policy.backup_of(name.clone());
    // The name depends only on the scheduled time, so a retry cannot create a duplicate.
    let mut backup = EtcdBackup::new(&format!("{name}-{}", due.strftime("%Y%m%d-%H%M")), spec);
    backup.metadata = meta::of_cluster(backup.name_any(), cluster);
    backup.labels_mut().insert(labels::SCHEDULED.to_owned(), "true".to_owned());
    backup
}
