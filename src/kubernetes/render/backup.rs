//! The Pods that make backups and record changes, and how any Pod gets at the backups of a store.

use jiff::Timestamp;
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Pod};
use kube::ResourceExt;
use serde_json::{Map, Value, json};

use super::{
    Surroundings, merge, meta,
    names::{BACKUPS, CERTIFICATES_VOLUME, PROGRAM, STORE},
    peer_domain,
    pod::{CERTIFICATES_MODE, confined, guard, literal, program, user},
    secret::client_urls,
    template,
};
use crate::{
    api::{
        BackupPolicy, BackupSource, BackupStore, DataRequest, EtcdBackup, EtcdBackupSpec, EtcdCluster,
        EtcdMember,
    },
    backup::{self, pod},
    kubernetes::{
        error::{RenderError, Template},
        labels,
    },
    member::guard::protocol::{CLIENT_PORT, POD_FOLDER},
    plan::{Scheme, transport::Listen},
};

/// The volume on which a backup is tried out.
const WORK: &str = "work";
/// Where etcd is in its image.
const ETCD: &str = "/usr/local/bin/etcd";
/// What the members' template says of where Pods may run and whose images they may have is true of this one, too.
const SHARED: [&str; 4] = ["imagePullSecrets", "nodeSelector", "securityContext", "tolerations"];

/// The Pod that makes a backup through the members of a cluster, which there has to be one of.
///
/// # Errors
/// When the podTemplate is not the template of a Pod.
pub fn backup_pod(
    backup: &EtcdBackup,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Result<Option<Pod>, RenderError> {
    let Some(member) = members.first() else { return Ok(None) };
    let unfit = |why| RenderError::Template {
        template: Template::Backup,
        object: format!("Pod {}", backup.name_any()),
        why,
    };
    let mut pod = own_part(backup, member, members, around);
    merge::merge(&mut pod, &json!({ "spec": shared(member.spec.pod_template.as_ref()) }));
    if let Some(wanted) = &backup.spec.pod_template {
        template::check(wanted).map_err(unfit)?;
        merge::merge(&mut pod, wanted);
    }
    let mut pod: Pod = serde_json::from_value(pod).map_err(|error| unfit(error.to_string()))?;
    pod.metadata.owner_references = Some(vec![meta::owner(backup)]);
    Ok(Some(pod))
}

fn own_part(
    backup: &EtcdBackup,
    member: &EtcdMember,
    members: &[&EtcdMember],
    around: &Surroundings,
) -> Value {
    let spec = &backup.spec;
    let (namespace, cluster) = (&around.namespace, &spec.cluster);
    let peers = peer_domain(cluster, namespace, &around.cluster_domain);
    let etcd = program(member).unwrap_or(ETCD);
    let mut command = vec![
        format!("{POD_FOLDER}/quorate"),
        "backup".to_owned(),
        "pod".to_owned(),
        format!("--of={namespace}/{cluster}"),
        format!("--to={}", url(&spec.store)),
        format!("--etcd={etcd}"),
    ];
    command.extend(members.iter().filter_map(|one| {
        let urls = client_urls(&one.name_any(), &peers, one.spec.transport.client.listen);
        urls.first().map(|url| format!("--member={url}"))
    }));
    command.extend(spec.keep.as_ref().map(|keep| format!("--keep={keep}")));
    command.extend(spec.skip_verification.then(|| "--skip-verification".to_owned()));
    let command: Vec<_> = command.iter().map(|word| literal(word)).collect();
    let mut volumes = vec![
        json!({"name": PROGRAM, "emptyDir": {"sizeLimit": "64Mi"}}),
        json!({"name": WORK, "emptyDir": {}}),
    ];
    let mut mounts = vec![
        json!({"name": PROGRAM, "mountPath": POD_FOLDER}),
        json!({"name": WORK, "mountPath": pod::WORK}),
    ];
    let under_tls = member.spec.transport.client.listen != Listen::Plain;
    let more =
        under_tls.then(|| client_certificates(cluster)).into_iter().chain(store_volumes(&spec.store, false));
    for (volume, mount) in more {
        volumes.push(volume);
        mounts.push(mount);
    }
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": backup.name_any(),
            "namespace": namespace,
            "labels": {
                labels::BACKUP_OF: cluster,
                labels::APP_NAME: "etcd-backup",
                labels::APP_INSTANCE: cluster,
                labels::APP_MANAGED_BY: "quorate",
            },
        },
        "spec": {
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "restartPolicy": "Never",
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
    })
}

/// The Deployment that records what happens to a cluster between backups. `listens` says how each of its members listens for
/// clients; there has to be one.
///
/// # Errors
/// When the podTemplate is not the template of a Pod.
pub fn recorder(
    cluster: &EtcdCluster,
    policy: &BackupPolicy,
    listens: &[Listen],
    around: &Surroundings,
) -> Result<Deployment, RenderError> {
    let (name, namespace) = (cluster.name_any(), &around.namespace);
    let plain = listens.iter().all(|listen| listen.has(Scheme::Http));
    let scheme = if plain { Scheme::Http } else { Scheme::Https }.name();
    let service = format!("{}.{namespace}.svc.{}", labels::client_service(&name), around.cluster_domain);
    let args = [
        "backup".to_owned(),
        "record".to_owned(),
        format!("--of={namespace}/{name}"),
        format!("--to={}", url(&policy.store)),
        format!("--member={scheme}://{service}:{CLIENT_PORT}"),
    ];
    let args: Vec<_> = args.iter().map(|word| literal(word)).collect();
    let certificates = (!plain).then(|| client_certificates(&name));
    let volumes = certificates.into_iter().chain(store_volumes(&policy.store, false));
    let (volumes, mounts): (Vec<_>, Vec<_>) = volumes.unzip();
    let marks = json!({
        labels::RECORDS: name,
        labels::APP_NAME: "etcd-backup",
        labels::APP_INSTANCE: name,
        labels::APP_MANAGED_BY: "quorate",
    });
    let mut pod = json!({
        "metadata": {"labels": marks},
        "spec": {
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": user(),
            "containers": [{
                "name": labels::BACKUP_CONTAINER,
                "image": around.member_image,
                "args": args,
                "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
                "securityContext": confined(),
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    });
    let unfit = |why| RenderError::Template {
        template: Template::Backup,
        object: format!("Deployment {}", labels::recorder(&name)),
        why,
    };
    merge::merge(&mut pod, &json!({"spec": shared(cluster.spec.pod_template.as_ref())}));
    if let Some(wanted) = &policy.pod_template {
        template::check(wanted).map_err(unfit)?;
        merge::merge(&mut pod, wanted);
    }
    let spec = json!({
        "replicas": 1,
        "selector": {"matchLabels": {labels::RECORDS: name}},
        // A volume may be for one Pod only.
        "strategy": {"type": "Recreate"},
        // One that fails ends sooner.
        "minReadySeconds": 90,
        "template": pod,
    });
    let spec = serde_json::from_value(spec).map_err(|error| unfit(error.to_string()))?;
    let mut deployment = Deployment {
        metadata: meta::of_cluster(labels::recorder(&name), cluster),
        spec: Some(spec),
        ..Deployment::default()
    };
    deployment.labels_mut().insert(labels::RECORDS.to_owned(), name);
    let made_from = meta::fingerprint(&deployment.spec);
    meta::mark(&mut deployment.metadata, made_from);
    Ok(deployment)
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

/// A backup that a schedule asks for. It goes with its cluster, and what it put into the store stays.
pub fn scheduled_backup(cluster: &EtcdCluster, policy: &BackupPolicy, due: Timestamp) -> EtcdBackup {
    let name = cluster.name_any();
    let spec = EtcdBackupSpec {
        cluster: name.clone(),
        store: policy.store.clone(),
        skip_verification: false,
        keep: policy.keep.clone(),
        pod_template: policy.pod_template.clone(),
    };
    // The same for the same moment: whoever asks for it twice gets one.
    let mut backup = EtcdBackup::new(&format!("{name}-{}", due.strftime("%Y%m%d-%H%M")), spec);
    backup.metadata = meta::of_cluster(backup.name_any(), cluster);
    backup.labels_mut().insert(labels::SCHEDULED.to_owned(), "true".to_owned());
    backup
}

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

/// The store, as the program in a Pod names it.
fn url(store: &BackupStore) -> String {
    store.url.clone().unwrap_or_else(|| pod::VOLUME.to_owned())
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
pub(super) fn source(source: &BackupSource, own: String) -> backup::Source {
    backup::Source {
        own,
        url: url(&source.store),
        cluster: source.cluster.clone(),
        at: source.at.as_ref().and_then(|at| at.parse().ok()),
    }
}
