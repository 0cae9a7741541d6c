//! What a spec says and only Kubernetes has a use for.

use std::path::Path;

use quorate_api::{BackupPolicy, EtcdClusterSpec, Tls};
use quorate_backup::schedule;
use quorate_plan::Side;

/// The fields that are not applied `here`, such as "on one machine", one sentence each.
pub fn not_applied(spec: &EtcdClusterSpec, members: &Path, here: &str) -> Vec<String> {
    let EtcdClusterSpec {
        size: _,
        version: _,
        storage,
        image,
        image_pull_policy,
        pod_template,
        services,
        deletion_policy,
        etcd: _,
        tls,
        backup,
        bootstrap,
        paused: _,
        asleep: _,
        auth: _,
        maintenance: _,
    } = spec;
    let given = |side| Tls::given(tls.as_ref(), side).is_some();
    let of_backup = |has: fn(&BackupPolicy) -> bool| backup.as_ref().is_some_and(has);
    let no_secrets = "there are no Secrets; use Managed or Disabled";
    let storage_why = format!("the data lies in {}, on whatever file system that is", members.display());
    [
        ("storage", storage.is_some(), storage_why.as_str()),
        ("image", image.is_some(), "etcd is the binary that `quorate up` is given with --etcd"),
        ("imagePullPolicy", image_pull_policy.is_some(), "no image is pulled"),
        ("podTemplate", pod_template.is_some(), "there are no Pods"),
        ("tls.peer.mode", given(Side::Peer), no_secrets),
        ("tls.client.mode", given(Side::Client), no_secrets),
        (
            "services",
            services.is_some(),
            "there are no Services; the status has the addresses of the members",
        ),
        (
            "deletionPolicy",
            // Retain is what happens.
            deletion_policy.as_deref().is_some_and(|policy| policy != "Retain"),
            "the data stays until `quorate down --wipe` deletes it",
        ),
        (
            "backup.store.claimName",
            of_backup(|one| one.store.claim_name.is_some()),
            "name a folder as url: file:///FOLDER",
        ),
        (
            "backup.store.secretName",
            of_backup(|one| one.store.secret_name.is_some()),
            "the settings of the store are in the environment of `quorate up`",
        ),
        ("backup.podTemplate", of_backup(|one| one.pod_template.is_some()), "there are no Pods"),
        (
            "bootstrap.adopt",
            bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt),
            "there are no volumes; the members in the folder are taken up in any case",
        ),
    ]
    .into_iter()
    .filter(|(_, set, _)| *set)
    .map(|(field, _, why)| format!("spec.{field} is not applied {here}: {why}"))
    .chain(backup.as_ref().and_then(|policy| schedule::not_applied(&policy.schedule)))
    .collect()
}
