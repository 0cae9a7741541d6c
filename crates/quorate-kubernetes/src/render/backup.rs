//! Renders scheduled EtcdBackups, and the Pods that take, record, check and list backups.

use jiff::Timestamp;
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::ResourceExt;
use quorate_api::{
    BackupIdentity, BackupPolicy, BackupSource, BackupStore, EtcdBackup, EtcdCluster, EtcdMember,
};
use quorate_backup::{pod, recorder::state, timeline::Provenance};
use quorate_member::guard::protocol::{CLIENT_PORT, POD_DIR};
use quorate_plan::{ClusterId, Scheme, Side, status::ClusterStatus, transport::Listen};
use serde_json::{Map, Value, json};

use super::{
    ImagePull, RenderContext, common_metadata, hash, merge, meta,
    names::{BINARY_VOLUME, CERTIFICATES_MODE, CERTIFICATES_VOLUME},
    peer_domain,
    pod::{binary_volume, container_security_context, etcd_path, guard, literal, pod_security_context},
    requests::{ResourceDefaults, clamp_defaults},
    reserved,
    restore::{lineage, optional_secret, source_volumes, store_volumes, unmounted},
    secret::{DIGEST_KEY_ENTRY, client_urls},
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
/// The Pod spec fields that these Pods inherit from the members' Pod template. They also inherit the node affinity.
///
/// The PriorityClass is left out, because the cluster serves without these Pods. They cannot have the members' priority
/// without preempting applications: Kubernetes rejects a `preemptionPolicy` that differs from that of the class.
const INHERITED_FIELDS: [&str; 5] =
    ["imagePullSecrets", "nodeSelector", "securityContext", "serviceAccountName", "tolerations"];
/// The disk space in MiB that a Pod needs besides the data: Quorate's binary, and the WAL of the test restore.
const OVERHEAD_MIB: i64 = 256;
/// The time after which Kubernetes ends a Pod that only reads the store, even if its creator is gone.
const READ_DEADLINE_SECONDS: u32 = 600;

/// Renders the Pod that takes a backup from one of `members`, whichever etcd cluster they belong to. The backup is
/// neither compressed nor encrypted. Returns `None` if there are no members.
///
/// # Errors
/// See [`backup_pod_with_lineage`].
pub fn backup_pod(
    backup: &EtcdBackup,
    members: &[&EtcdMember],
    context: &RenderContext,
) -> Option<Result<Pod, RenderError>> {
    backup_pod_with_lineage(backup, None, Provenance::default(), None, members, context)
}

/// Renders the Pod that takes a backup of the etcd cluster that `status` describes, with the compression and
/// encryption of that cluster's `policy`. Returns `None` if there are no members.
///
/// # Errors
/// Fails if `podTemplate` is not a valid Pod template, or if the store is a directory without a volume.
pub fn backup_pod_with_lineage(
    backup: &EtcdBackup,
    status: Option<&ClusterStatus>,
    lineage: Provenance,
    policy: Option<&BackupPolicy>,
    members: &[&EtcdMember],
    context: &RenderContext,
) -> Option<Result<Pod, RenderError>> {
    let spec = &backup.spec;
    let template = spec.effective_template(policy);
    let arguments = backup_arguments(backup, members, context);

    let mut pod = writing_pod(arguments, &spec.store, status, lineage, policy, members, context)?;
    add_digest_key(&mut pod, &spec.cluster, policy);
    add_managed_cas(&mut pod, status, policy);
    prefer_recorder_node(&mut pod, &spec.store, &spec.cluster);
    if !spec.skip_verification {
        request_scratch_space(&mut pod, status, template);
        ResourceDefaults::from_members(members.iter().copied())
            .add_temporary_etcd(&mut pod, database_mib(status));
    }

    let base = json!({
        "metadata": {
            "name": backup.name_any(),
            "labels": {labels::BACKUP_OF: spec.cluster},
            "ownerReferences": [meta::owner(backup)],
        },
        "spec": {"restartPolicy": "Never"},
    });
    Some(apply_template(pod, &spec.store, template, &base, format!("Pod {}", backup.name_any())))
}

fn backup_arguments(backup: &EtcdBackup, members: &[&EtcdMember], context: &RenderContext) -> Vec<String> {
    let spec = &backup.spec;
    let mut arguments = vec!["backup".to_owned(), "pod".to_owned()];

    let peers = peer_domain(&spec.cluster, &context.namespace, &context.cluster_domain);
    for member in members {
        let urls = client_urls(&member.name_any(), &peers, member.spec.transport.client.listen);
        if let Some(url) = urls.first() {
            arguments.push(format!("--member={url}"));
        }
    }

    if let Some(keep) = &spec.keep {
        arguments.push(format!("--keep={keep}"));
    }
    if let Some(seconds) = backup.labels().get(labels::EXTRA) {
        arguments.push(format!("--extra={seconds}"));
    }
    if backup.labels().contains_key(labels::INTERIM) {
        arguments.push("--interim".to_owned());
    }
    if spec.skip_verification {
        arguments.push("--skip-verification".to_owned());
    }

    arguments
}

/// Renders the Pod that records a cluster's change log between backups. Returns `None` if there are no
/// members. The recorder connects through the client Service, so it does not depend on any single member.
///
/// # Errors
/// See [`backup_pod_with_lineage`].
pub fn recorder(
    cluster: &EtcdCluster,
    policy: &BackupPolicy,
    members: &[&EtcdMember],
    context: &RenderContext,
) -> Option<Result<Pod, RenderError>> {
    let name = cluster.name_any();
    let status = cluster.status.as_ref();
    let template = policy.pod_template.as_ref();

    let all_accept_http = members
        .iter()
        .all(|member| member.spec.transport.client.listen.has(Scheme::Http));
    let scheme = if all_accept_http { Scheme::Http } else { Scheme::Https }.name();
    let service =
        format!("{}.{}.svc.{}", labels::client_service(&name), context.namespace, context.cluster_domain);
    let arguments = vec![
        "backup".to_owned(),
        "record".to_owned(),
        format!("--member={scheme}://{service}:{CLIENT_PORT}"),
    ];

    let mut pod =
        writing_pod(arguments, &policy.store, status, lineage(cluster), Some(policy), members, context)?;
    let path = state::path(&format!("{}/{name}", context.namespace));
    let probe = json!({
        "httpGet": {"path": path, "port": state::PORT},
        "periodSeconds": 5,
        "timeoutSeconds": 3,
    });
    let container = json!({"name": labels::BACKUP_CONTAINER, "readinessProbe": probe});
    merge::merge(&mut pod, &json!({"spec": {"containers": [container]}}));

    let fingerprint = hash::fingerprint(&(&pod, template));
    // Not part of the fingerprint, so that no change of the status restarts the recorder.
    request_scratch_space(&mut pod, status, template);
    add_digest_key(&mut pod, &name, Some(policy));
    add_managed_cas(&mut pod, status, Some(policy));

    let mut base = json!({
        "metadata": {
            // With a generated name, a replacement need not wait for a Pod on a lost node to disappear.
            // Running two recorders at once is harmless.
            "generateName": format!("{name}-recorder-"),
            "labels": {labels::RECORDS: name},
            "annotations": {labels::FINGERPRINT: fingerprint, labels::SAFE_TO_EVICT: "true"},
            "ownerReferences": [meta::owner(cluster)],
        },
        "spec": {"restartPolicy": "Always"},
    });
    if let Some(recipients) = policy.recipients() {
        let annotations = json!({pod::RECIPIENTS: hash::fingerprint(&recipients)});
        merge::merge(&mut base, &json!({"metadata": {"annotations": annotations}}));
    }

    Some(apply_template(pod, &policy.store, template, &base, format!("the recorder of {name}")))
}

/// The work of a Pod that only reads a backup store.
#[derive(Debug, Clone, Copy)]
pub enum StoreTask<'t> {
    /// Writes a [`StoreCheck`](quorate_plan::backups::StoreCheck) to the termination message.
    Check {
        /// The ID of the etcd cluster.
        cluster_id: ClusterId,
        /// The location of the newest backup that the store should have.
        expected: Option<&'t str>,
    },
    /// Prints the backups and timelines.
    List {
        /// The cluster to list, as `NAMESPACE/NAME`. Defaults to the cluster of the members.
        of: Option<&'t str>,
    },
    /// Runs a command that restores backups into a temporary etcd. `QUORATE_ETCD` names the etcd binary, `TMPDIR` is
    /// the scratch volume, and [`pod::settings`] and [`pod::identities`] return the store's settings and the keys.
    Run {
        /// A word for the Pod's name.
        verb: &'t str,
        /// The command line after `quorate`.
        arguments: &'t [String],
        /// The private keys. Only a Secret can be used.
        identity: Option<&'t BackupIdentity>,
        /// The cluster's status, which shows how much scratch space is needed.
        status: Option<&'t ClusterStatus>,
    },
}

/// Renders a Pod that reads a backup store. It takes its image and its placement from `members`, which need not
/// run. Returns `None` if there are no members.
///
/// # Errors
/// See [`backup_pod_with_lineage`].
pub fn store_pod(
    task: StoreTask<'_>,
    store: &BackupStore,
    template: Option<&Value>,
    members: &[&EtcdMember],
    context: &RenderContext,
) -> Option<Result<Pod, RenderError>> {
    let member = newest(members)?;
    let cluster = &member.spec.cluster;
    let (verb, arguments) = store_command(task, store, &format!("{}/{cluster}", context.namespace));

    let mut source = BackupSource { store: store.clone(), ..BackupSource::default() };
    if let StoreTask::Run { identity, .. } = task {
        source.identity = identity.cloned();
    }

    let mut pod = base_pod(arguments, source_volumes(&source), member, context);
    prefer_recorder_node(&mut pod, store, cluster);

    let owner = meta::blocking_reference::<EtcdCluster>(cluster.clone(), member.spec.cluster_uid.clone());
    let mut base = json!({
        "metadata": {
            "generateName": format!("{cluster}-{verb}-"),
            "labels": {labels::BACKUP_OF: cluster},
            "ownerReferences": [OwnerReference { block_owner_deletion: Some(false), ..owner }],
        },
        "spec": {"restartPolicy": "Never", "activeDeadlineSeconds": READ_DEADLINE_SECONDS},
    });

    if let StoreTask::Run { status, .. } = task {
        let etcd = literal(etcd_path(member).unwrap_or(ETCD));
        let env = json!([{"name": "QUORATE_ETCD", "value": etcd}, {"name": "TMPDIR", "value": pod::WORK}]);
        merge::merge(
            &mut pod,
            &json!({"spec": {"containers": [{"name": labels::BACKUP_CONTAINER, "env": env}]}}),
        );
        request_scratch_space(&mut pod, status, template);
        ResourceDefaults::from_members([member]).add_temporary_etcd(&mut pod, database_mib(status));

        let task_fields = json!({
            "metadata": {"annotations": {pod::TASK: verb}},
            "spec": {"activeDeadlineSeconds": pod::TASK_DEADLINE.as_secs()},
        });
        merge::merge(&mut base, &task_fields);
    }

    Some(apply_template(pod, store, template, &base, format!("the {verb} Pod of {cluster}")))
}

/// Returns the word for the name of a task's Pod, and the command line after `quorate`. `own_name` is the cluster's
/// `NAMESPACE/NAME`.
fn store_command<'t>(task: StoreTask<'t>, store: &BackupStore, own_name: &str) -> (&'t str, Vec<String>) {
    let address = store.address(pod::VOLUME);
    match task {
        StoreTask::Check { cluster_id, expected } => {
            let mut arguments = vec![
                "backup".to_owned(),
                "check".to_owned(),
                format!("--of={own_name}"),
                format!("--to={address}"),
                format!("--cluster-id={cluster_id}"),
            ];
            if let Some(location) = expected {
                arguments.push(format!("--expected={location}"));
            }
            ("check", arguments)
        }
        StoreTask::List { of } => {
            let arguments = vec![
                "backup".to_owned(),
                "list".to_owned(),
                format!("--from={address}"),
                format!("--of={}", of.unwrap_or(own_name)),
            ];
            ("list", arguments)
        }
        StoreTask::Run { verb, arguments, .. } => (verb, arguments.to_vec()),
    }
}

/// Merges the user's template into `pod`, followed by `base`, the fields that a template cannot override.
fn apply_template(
    mut pod: Value,
    store: &BackupStore,
    desired: Option<&Value>,
    base: &Value,
    object: String,
) -> Result<Pod, RenderError> {
    let invalid =
        |reason| RenderError::Template { template: Template::Backup, object: object.clone(), reason };

    if let Some(desired) = desired {
        template::check(desired).map_err(invalid)?;
        clamp_defaults(&mut pod, desired);
        merge::merge(&mut pod, &permitted_fields(desired));
    }

    if let Some(reason) = unmounted(store, desired, labels::BACKUP_CONTAINER) {
        return Err(invalid(reason));
    }

    merge::merge(&mut pod, base);
    serde_json::from_value(pod).map_err(|error| invalid(error.to_string()))
}

/// Returns the parts of a user's template that are applied.
fn permitted_fields(template: &Value) -> Value {
    let (template, _) = reserved::strip_backup_pod(template);
    let part = |pointer| match template.pointer(pointer) {
        None | Some(Value::Null) => json!({}),
        Some(part) => part.clone(),
    };

    // Take only labels and annotations. Otherwise the user could choose a namespace in which they have
    // no permissions.
    let metadata = json!({"labels": part("/metadata/labels"), "annotations": part("/metadata/annotations")});
    json!({"metadata": metadata, "spec": part("/spec")})
}

/// Returns the member with the newest etcd, which during an upgrade can read the data of both versions.
fn newest<'m>(members: &[&'m EtcdMember]) -> Option<&'m EtcdMember> {
    members
        .iter()
        .copied()
        .max_by_key(|member| (member.spec.version, member.spec.serial))
}

/// Renders a Pod that connects to the members and writes to the store.
fn writing_pod(
    mut arguments: Vec<String>,
    store: &BackupStore,
    status: Option<&ClusterStatus>,
    lineage: Provenance,
    policy: Option<&BackupPolicy>,
    members: &[&EtcdMember],
    context: &RenderContext,
) -> Option<Value> {
    let member = newest(members)?;
    let cluster = &member.spec.cluster;

    arguments.extend([
        format!("--of={}/{cluster}", context.namespace),
        format!("--to={}", store.address(pod::VOLUME)),
        format!("--etcd={}", etcd_path(member).unwrap_or(ETCD)),
        format!("--cluster-uid={}", member.spec.cluster_uid),
    ]);
    if let Some(policy) = policy {
        arguments.extend(encoding_flags(policy));
        if policy.store == *store
            && let Some(keep) = &policy.keep
        {
            arguments.push(format!("--keep-when-full={keep}"));
        }
    }
    if let Some(id) = status.and_then(|status| status.cluster_id.as_ref()) {
        arguments.push(format!("--cluster-id={id}"));
    }
    arguments.extend(lineage.flags());

    let mut volumes = Vec::new();
    let uses_tls = members
        .iter()
        .any(|member| member.spec.transport.client.listen != Listen::Plain);
    if uses_tls {
        volumes.push(client_certificates(cluster));
    }
    // Few clusters have admin credentials, and only those whose certificates Quorate issues have CAs.
    volumes.push(optional_secret("login", &labels::login_secret(cluster), pod::LOGIN));
    if policy.is_some_and(BackupPolicy::includes_credentials) {
        for side in Side::ALL {
            let secret = labels::authority_secret(cluster, side);
            let path = format!("{}/{side}", pod::AUTHORITIES);
            volumes.push(optional_secret(&format!("{side}-ca"), &secret, &path));
        }
    }
    volumes.extend(store_volumes(store, false));

    Some(base_pod(arguments, volumes, member, context))
}

/// Passes the key that masks the digests. A Pod that encrypts waits for it. Any other needs it only to read what was
/// encrypted earlier.
fn add_digest_key(pod: &mut Value, cluster: &str, policy: Option<&BackupPolicy>) {
    let is_optional = policy.and_then(BackupPolicy::recipients).is_none();
    let key =
        json!({"name": labels::digest_key_secret(cluster), "key": DIGEST_KEY_ENTRY, "optional": is_optional});
    let env = json!([{"name": pod::DIGEST_KEY, "valueFrom": {"secretKeyRef": key}}]);
    merge::merge(pod, &json!({"spec": {"containers": [{"name": labels::BACKUP_CONTAINER, "env": env}]}}));
}

/// Tells a Pod that backs up the credentials which CAs it should find.
fn add_managed_cas(pod: &mut Value, status: Option<&ClusterStatus>, policy: Option<&BackupPolicy>) {
    if policy.is_some_and(BackupPolicy::includes_credentials)
        && let Some(managed) = status.map(ClusterStatus::managed_cas)
        && let Some(Value::Array(command)) = pod.pointer_mut("/spec/containers/0/command")
    {
        let sides = Side::ALL.into_iter().filter(|side| *managed.get(*side));
        command.extend(sides.map(|side| json!(format!("--managed-{side}-ca"))));
    }
}

/// Renders a Pod that runs `quorate` in the etcd image, which has the binaries that verify a backup. Each of
/// `extra_volumes` comes with its mount.
fn base_pod(
    arguments: Vec<String>,
    extra_volumes: Vec<(Value, Value)>,
    member: &EtcdMember,
    context: &RenderContext,
) -> Value {
    let command = [format!("{POD_DIR}/quorate")].into_iter().chain(arguments);
    let command: Vec<_> = command.map(|word| literal(&word)).collect();

    let common_volumes = [
        (binary_volume(), json!({"name": BINARY_VOLUME, "mountPath": POD_DIR})),
        (json!({"name": WORK, "emptyDir": {}}), json!({"name": WORK, "mountPath": pod::WORK})),
    ];
    let (volumes, mounts): (Vec<_>, Vec<_>) = common_volumes.into_iter().chain(extra_volumes).unzip();

    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "namespace": context.namespace,
            "labels": {
                labels::APP_NAME: "etcd-backup",
                labels::APP_INSTANCE: member.spec.cluster,
                labels::APP_MANAGED_BY: labels::MANAGER,
            },
        },
        "spec": {
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            // The recorder needs this time to write its buffer.
            "terminationGracePeriodSeconds": 30,
            "securityContext": pod_security_context(),
            "initContainers": [guard(member, context)],
            "containers": [{
                "name": labels::BACKUP_CONTAINER,
                "image": member.spec.image,
                "imagePullPolicy": member.spec.image_pull_policy,
                "command": command,
                "resources": ResourceDefaults::from_members([member]).for_backup(),
                "securityContext": container_security_context(),
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    });

    // These Pods are replaced rather than patched, so they need no record.
    merge::merge(&mut pod, &json!({"metadata": common_metadata::applied(&member.metadata)}));
    ImagePull::from_member(member).apply(&mut pod);
    merge::merge(&mut pod, &json!({"spec": inherited_fields(member.spec.pod_template.as_ref())}));
    pod
}

/// Returns the inherited fields of the members' Pod template. Pod affinities are left out, because a rule that
/// keeps the members apart could leave no node for another Pod.
fn inherited_fields(template: Option<&Value>) -> Map<String, Value> {
    let mut fields = Map::new();
    let Some(spec) = template.and_then(|template| template.get("spec")) else {
        return fields;
    };

    for name in INHERITED_FIELDS {
        if let Some(value) = spec.get(name) {
            fields.insert(name.to_owned(), value.clone());
        }
    }
    if let Some(node_affinity) = spec.pointer("/affinity/nodeAffinity") {
        fields.insert("affinity".to_owned(), json!({"nodeAffinity": node_affinity}));
    }

    fields
}

/// Prefers the recorder's node if the store is a PVC. This matters if the PVC cannot be read, so that
/// [`super::sharing_store`] adds no requirement.
fn prefer_recorder_node(pod: &mut Value, store: &BackupStore, cluster: &str) {
    if store.claim_name.is_some() {
        let term = json!({
            "labelSelector": {"matchLabels": {labels::RECORDS: cluster}},
            "topologyKey": "kubernetes.io/hostname",
        });
        let preferred = json!({
            "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}],
        });
        merge::merge(pod, &json!({"spec": {"affinity": {"podAffinity": preferred}}}));
    }
}

/// Requests the disk space for a verification, which is twice the database, unless the template provides for it.
///
/// A small database gets no request. It fits into the defaults of platforms that limit the space, and some nodes
/// offer no `ephemeral-storage` at all.
fn request_scratch_space(pod: &mut Value, status: Option<&ClusterStatus>, template: Option<&Value>) {
    let container = template::container(template, "containers", labels::BACKUP_CONTAINER);
    let sets = |kind: &str| {
        container.is_some_and(|container| {
            container.pointer(&format!("/resources/{kind}/ephemeral-storage")).is_some()
        })
    };
    if sets("requests") || sets("limits") || template::container(template, "volumes", WORK).is_some() {
        return;
    }
    let Some(mib) = database_mib(status).filter(|mib| *mib >= OVERHEAD_MIB) else {
        return;
    };

    let resources = json!({"requests": {"ephemeral-storage": format!("{}Mi", 2 * mib + OVERHEAD_MIB)}});
    let container = json!({"name": labels::BACKUP_CONTAINER, "resources": resources});
    merge::merge(pod, &json!({"spec": {"containers": [container]}}));
}

/// Returns the size of the largest member's database in MiB.
fn database_mib(status: Option<&ClusterStatus>) -> Option<i64> {
    status?
        .members
        .iter()
        .filter_map(|member| member.db_size)
        .max()
        .map(|bytes| bytes >> 20)
}

/// Returns the volume and the mount for the client certificate.
fn client_certificates(cluster: &str) -> (Value, Value) {
    let secret = json!({"secretName": labels::client_secret(cluster), "defaultMode": CERTIFICATES_MODE});
    (
        json!({"name": CERTIFICATES_VOLUME, "secret": secret}),
        json!({"name": CERTIFICATES_VOLUME, "mountPath": pod::CERTIFICATES, "readOnly": true}),
    )
}

/// Returns the flags with which a Pod compresses and encrypts as `spec.backup` requires.
fn encoding_flags(policy: &BackupPolicy) -> Vec<String> {
    let mut flags = Vec::new();
    if policy.compresses() {
        flags.push("--compress".to_owned());
    }
    if let Some(recipients) = policy.recipients() {
        flags.push(format!("--recipients={}", recipients.join(",")));
    }
    if policy.includes_credentials() {
        flags.push("--include-credentials".to_owned());
    }
    flags
}

/// Renders the EtcdBackup for a scheduled time. The object is deleted with its cluster, but the data in the
/// backup store is kept.
pub fn scheduled_backup(cluster: &EtcdCluster, policy: &BackupPolicy, due: Timestamp) -> EtcdBackup {
    let name = cluster.name_any();
    let spec = policy.backup_of(name.clone());

    // The name depends only on the scheduled time, so a retry cannot create a duplicate.
    let mut backup = EtcdBackup::new(&format!("{name}-{}", due.strftime("%Y%m%d-%H%M")), spec);
    backup.metadata = meta::for_cluster(backup.name_any(), cluster);
    backup.labels_mut().insert(labels::SCHEDULED.to_owned(), "true".to_owned());
    meta::set_fingerprint(&mut backup.metadata, hash::fingerprint(&backup.spec));
    backup
}
