//! Reports the spec fields that apply only on Kubernetes.

use std::path::Path;

use quorate_api::{BackupPolicy, EtcdClusterSpec, Tls};
use quorate_backup::schedule;
use quorate_plan::Side;

/// Returns one message for each field that is set but not applied. `here` names the platform, such as "in
/// local mode".
pub(crate) fn not_applied(spec: &EtcdClusterSpec, members: &Path, here: &str) -> Vec<String> {
    let EtcdClusterSpec {
        size: _,
        version: _,
        storage,
        image,
        image_pull_policy,
        pod_template,
        services,
        common_metadata,
        deletion_policy,
        drain_policy: _,
        etcd: _,
        tls,
        backup,
        bootstrap,
        paused: _,
        asleep: _,
        auth: _,
        maintenance: _,
    } = spec;

    let is_external = |side| Tls::external_source(tls.as_ref(), side).is_some();
    let backup_has = |has: fn(&BackupPolicy) -> bool| backup.as_ref().is_some_and(has);
    let no_secrets = "Secrets exist only on Kubernetes; use Managed or Disabled";
    let storage_reason = format!("the data is stored in {}", members.display());

    let fields = [
        ("storage", storage.is_some(), storage_reason.as_str()),
        ("image", image.is_some(), "members run the etcd binary given to `quorate up --etcd`"),
        ("imagePullPolicy", image_pull_policy.is_some(), "no image is pulled"),
        ("podTemplate", pod_template.is_some(), "Pods exist only on Kubernetes"),
        ("commonMetadata", common_metadata.is_some(), "labels and annotations exist only on Kubernetes"),
        ("tls.peer.mode", is_external(Side::Peer), no_secrets),
        ("tls.client.mode", is_external(Side::Client), no_secrets),
        (
            "services",
            services.is_some(),
            "Services exist only on Kubernetes; the status lists the addresses of the members",
        ),
        (
            "deletionPolicy",
            // Retain matches the actual behavior.
            deletion_policy.as_deref().is_some_and(|policy| policy != "Retain"),
            "the data is kept until `quorate down --wipe` deletes it",
        ),
        (
            "backup.store.claimName",
            backup_has(|policy| policy.store.claim_name.is_some()),
            "PVCs exist only on Kubernetes; specify a directory with url: file:///DIRECTORY",
        ),
        (
            "backup.store.secretName",
            backup_has(|policy| policy.store.secret_name.is_some()),
            "the settings of the backup store are read from environment variables",
        ),
        (
            "backup.podTemplate",
            backup_has(|policy| policy.pod_template.is_some()),
            "Pods exist only on Kubernetes",
        ),
        (
            "bootstrap.adopt",
            bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt),
            "PVCs exist only on Kubernetes; members in the cluster directory are always adopted",
        ),
    ];

    fields
        .into_iter()
        .filter(|(_, is_set, _)| *is_set)
        .map(|(field, _, reason)| format!("spec.{field} is not applied {here}: {reason}"))
        .chain(unusable_schedule(spec))
        .collect()
}

/// Returns the message for `spec.drainPolicy`. Unlike the fields in [`not_applied`], it does not stall a local cluster.
pub(crate) fn unused_drain_policy(spec: &EtcdClusterSpec, here: &str) -> Option<String> {
    spec.replaces_on_drain()
        .then(|| format!("spec.drainPolicy is not applied {here}: nodes exist only on Kubernetes"))
}

/// Returns why the backup schedule is never due.
pub(crate) fn unusable_schedule(spec: &EtcdClusterSpec) -> Option<String> {
    schedule::not_applied(&spec.backup.as_ref()?.schedule)
}
