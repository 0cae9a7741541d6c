//! The Pods that make backups and record changes.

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
    names::{CERTIFICATES_MODE, CERTIFICATES_VOLUME, PROGRAM},
    peer_domain,
    pod::{confined, guard, literal, program, program_volume, user},
    restore::store_volumes,
    secret::client_urls,
    template,
};
use crate::{
    error::{RenderError, Template},
    labels,
};

/// The volume on which a backup is tried out.
const WORK: &str = "work";
/// Where etcd is in its image.
const ETCD: &str = "/usr/local/bin/etcd";
/// What the members' template says of where Pods may run and whose images they may have is true of this one, too.
const SHARED: [&str; 4] = ["imagePullSecrets", "nodeSelector", "securityContext", "tolerations"];

/// The Pod that makes a backup through one of these members; `None` without any.
///
/// # Errors
/// When the podTemplate is not the template of a Pod.
pub fn backup_pod(
    backup: &EtcdBackup,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Option<Result<Pod, RenderError>> {
    let spec = &backup.spec;
    let peers = peer_domain(&spec.cluster, &around.namespace, &around.cluster_domain);
    let mut arguments = vec!["pod".to_owned()];
    arguments.extend(members.iter().filter_map(|one| {
        let urls = client_urls(&one.name_any(), &peers, one.spec.transport.client.listen);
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
    let common = common_part(arguments, &spec.store, members, around)?;
    Some(merged(common, spec.pod_template.as_ref(), &own, format!("Pod {}", backup.name_any())))
}

/// The Pod that records what happens to a cluster between backups; `None` without members. It talks to the Service, so it
/// outlives each of them.
///
/// # Errors
/// When the podTemplate is not the template of a Pod.
pub fn recorder(
    cluster: &EtcdCluster,
    policy: &BackupPolicy,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Option<Result<Pod, RenderError>> {
    let name = cluster.name_any();
    let plain = members.iter().all(|one| one.spec.transport.client.listen.has(Scheme::Http));
    let scheme = if plain { Scheme::Http } else { Scheme::Https }.name();
    let service =
        format!("{}.{}.svc.{}", labels::client_service(&name), around.namespace, around.cluster_domain);
    let arguments = vec!["record".to_owned(), format!("--member={scheme}://{service}:{CLIENT_PORT}")];
    let common = common_part(arguments, &policy.store, members, around)?;
    let made_from = meta::fingerprint(&(&common, &policy.pod_template));
    let own = json!({
        "metadata": {
            // The next one need not wait until one on a lost node is gone: two that record at once do no harm.
            "generateName": format!("{name}-recorder-"),
            "labels": {labels::RECORDS: name},
            "annotations": {labels::FINGERPRINT: made_from, labels::SAFE_TO_EVICT: "true"},
            "ownerReferences": [meta::owner(cluster)],
        },
        "spec": {"restartPolicy": "Always"},
    });
    Some(merged(common, policy.pod_template.as_ref(), &own, format!("the recorder of {name}")))
}

/// A Pod with a person's template over it, and over that what no template changes.
fn merged(mut pod: Value, wanted: Option<&Value>, own: &Value, object: String) -> Result<Pod, RenderError> {
    let unfit = |why| RenderError::Template { template: Template::Backup, object: object.clone(), why };
    if let Some(wanted) = wanted {
        template::check(wanted).map_err(unfit)?;
        // Of the metadata only these: another namespace would be one in which the person may have no rights.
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

/// A Pod that runs `quorate backup` in the image of etcd, which has the programs that verify a backup.
fn common_part(
    arguments: Vec<String>,
    store: &BackupStore,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Option<Value> {
    // During an upgrade, the newer etcd reads the data of both.
    let member = members.iter().max_by_key(|one| (one.spec.version, one.spec.serial))?;
    let (namespace, cluster) = (&around.namespace, &member.spec.cluster);
    let command =
        [format!("{POD_FOLDER}/quorate"), "backup".to_owned()].into_iter().chain(arguments).chain([
            format!("--of={namespace}/{cluster}"),
            format!("--to={}", store.address(pod::VOLUME)),
            format!("--etcd={}", program(member).unwrap_or(ETCD)),
        ]);
    let command: Vec<_> = command.map(|word| literal(&word)).collect();
    let mut volumes = vec![program_volume(), json!({"name": WORK, "emptyDir": {}})];
    let mut mounts = vec![
        json!({"name": PROGRAM, "mountPath": POD_FOLDER}),
        json!({"name": WORK, "mountPath": pod::WORK}),
    ];
    let under_tls = members.iter().any(|one| one.spec.transport.client.listen != Listen::Plain);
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
            "securityContext": user(),
            "initContainers": [guard(member, around)],
            "containers": [{
                "name": labels::BACKUP_CONTAINER,
                "image": member.spec.image,
                "imagePullPolicy": member.spec.image_pull_policy,
                "command": command,
                "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}},
                "securityContext": confined(),
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    });
    merge::merge(&mut pod, &json!({"spec": shared(member.spec.pod_template.as_ref())}));
    Some(pod)
}

/// What the members' template says that is true of other Pods, too.
fn shared(template: Option<&Value>) -> Map<String, Value> {
    let spec = template.and_then(|template| template.get("spec"));
    let part = |name: &&str| Some(((*name).to_owned(), spec?.get(*name)?.clone()));
    SHARED.iter().filter_map(part).collect()
}

/// The volume with the certificate for clients, and its mount.
fn client_certificates(cluster: &str) -> (Value, Value) {
    let secret = json!({"secretName": labels::client_secret(cluster), "defaultMode": CERTIFICATES_MODE});
    (
        json!({"name": CERTIFICATES_VOLUME, "secret": secret}),
        json!({"name": CERTIFICATES_VOLUME, "mountPath": pod::CERTIFICATES, "readOnly": true}),
    )
}

/// The same with the administrator's password, which few clusters have.
fn login(cluster: &str) -> (Value, Value) {
    let secret = json!({"secretName": labels::login_secret(cluster), "defaultMode": CERTIFICATES_MODE, "optional": true});
    (
        json!({"name": "login", "secret": secret}),
        json!({"name": "login", "mountPath": pod::LOGIN, "readOnly": true}),
    )
}

/// A backup that a schedule asks for. It goes with its cluster, and what it put into the store stays.
pub fn scheduled_backup(cluster: &EtcdCluster, policy: &BackupPolicy, due: Timestamp) -> EtcdBackup {
    let name = cluster.name_any();
    let spec = policy.backup_of(name.clone());
    // The same for the same moment: whoever asks for it twice gets one.
    let mut backup = EtcdBackup::new(&format!("{name}-{}", due.strftime("%Y%m%d-%H%M")), spec);
    backup.metadata = meta::of_cluster(backup.name_any(), cluster);
    backup.labels_mut().insert(labels::SCHEDULED.to_owned(), "true".to_owned());
    backup
}
