//! Renders the desired Kubernetes objects of a cluster, with one function for each kind.
//!
//! The functions are pure: they use no client and no clock. The caller compares the result with the existing
//! objects.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_types)]

mod backup;
mod budget;
mod certificate;
pub(crate) mod common_metadata;
mod credentials_pod;
mod hash;
mod in_place;
mod limit_range;
mod limits;
mod member;
mod merge;
mod meta;
mod names;
mod placement;
mod pod;
mod probes;
mod pull;
mod pvc;
mod requests;
mod reservation;
mod reserved;
mod restore;
mod secret;
mod service;
mod store_disk;
mod task_options;
mod template;

pub use backup::{StoreTask, backup_pod, backup_pod_with_lineage, recorder, scheduled_backup, store_pod};
pub use budget::budget;
pub(crate) use budget::budget_without_evictions;
pub(crate) use certificate::{Certificate, certificates, issued_sides, shared_names};
pub(crate) use credentials_pod::credentials_pod;
pub use hash::fingerprint;
pub(crate) use in_place::in_place_change;
pub(crate) use in_place::{InPlaceFields, differ_in_place};
pub(crate) use limit_range::{within_limits_of, without_default_resources};
pub(crate) use member::{desired_pod, is_initial_member, member_pod, new_member, pod_difference};
pub use member::{difference, image, member_spec};
pub(crate) use meta::owners_to_wait;
pub(super) use meta::{blocking_owner, owner};
pub(crate) use names::BACKUPS as BACKUPS_VOLUME;
pub(crate) use pod::require_initial_check;
pub use pod::{assignment, literal, pod, pod_fingerprint};
pub(crate) use pod::{etcd_path, existing_client_listen, without_user};
pub use pull::ImagePull;
pub use pvc::pvc;
pub(crate) use pvc::{deletes_pvcs_with, pvc_metadata, transport_annotation};
pub(crate) use requests::ResourceDefaults;
pub(crate) use reservation::reservation;
pub use reserved::ignored;
pub(crate) use reserved::ignored_of_service;
pub(crate) use restore::first_data;
pub use restore::{RestoreRequest, lineage, succeeds};
pub(crate) use restore::{last_restore, selection};
pub(crate) use secret::{
    SecretData, certificate_names, client_secret, digest_key_secret, former_secret, user_secret,
};
pub use secret::{authority_secret, client_urls, login_secret, member_secret};
pub use service::{client_service, peer_service};
pub(crate) use store_disk::{sharing_store, store_claim, store_label};
pub use task_options::TaskOptions;
pub use template::check;
pub(crate) use template::check_service;

use super::{error::Template, labels};
pub(crate) use quorate_api::DEFAULT_MODE;
use quorate_api::{BackupPolicy, EtcdClusterSpec, ExtraBackupsSpec, validate};
use quorate_backup::Encoding;

/// The inputs for rendering that do not come from the custom resources' specs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenderContext {
    /// The namespace of the cluster.
    pub namespace: String,
    /// The DNS domain of the Kubernetes cluster, such as `cluster.local`.
    pub cluster_domain: String,
    /// The operator's own image, from which member Pods copy the guard binary.
    pub member_image: String,
}

/// Returns a message for each part of a spec that is not applied: invalid templates, reserved fields, and an
/// unusable backup policy. Everything else is applied, except for what [`quorate_member::unfit`] reports.
pub fn not_applied(spec: &EtcdClusterSpec) -> Vec<String> {
    let invalid = |template: Template, reason: String| format!("{template} is not applied: {reason}");
    let mut messages = Vec::new();

    if let Some(template) = &spec.pod_template {
        match check(template) {
            Ok(()) => messages.extend(ignored(template)),
            Err(error) => messages.push(invalid(Template::Pod, error)),
        }
    }

    if let Some(template) = spec.services.as_ref().and_then(|services| services.client.as_ref()) {
        match check_service(template) {
            Ok(()) => messages.extend(ignored_of_service(template)),
            Err(error) => messages.push(invalid(Template::ClientService, error)),
        }
    }

    let variables = spec.etcd.iter().flat_map(|etcd| etcd.0.extra_env.keys());
    for name in variables.filter(|name| names::is_reserved_variable(name)) {
        messages.push(format!(
            "spec.etcd.extraEnv.{name} is not applied: the operator sets this variable; use another name"
        ));
    }

    if let Some(policy) = &spec.backup {
        messages.extend(quorate_backup::schedule::not_applied(&policy.schedule));
        messages.extend(unusable_policy(policy));
        if let Some(template) = &policy.pod_template {
            messages.extend(reserved::strip_backup_pod(template).1);
        }
    }

    messages
}

/// Returns why neither backups nor a change log can be written as `policy` defines them.
pub(crate) fn unusable_policy(policy: &BackupPolicy) -> Option<String> {
    // Invalid settings for extra backups stop only those.
    let scheduled = BackupPolicy { extra_backups: ExtraBackupsSpec::default(), ..policy.clone() };
    let problems: Vec<_> = validate::check_backup(&scheduled).iter().map(ToString::to_string).collect();
    if !problems.is_empty() {
        return Some(format!("backups are stopped: {}", problems.join("; ")));
    }
    if let Some(message) = unusable_encryption(policy) {
        return Some(message);
    }

    let template = policy.pod_template.as_ref();
    if let Some(Err(error)) = template.map(check) {
        return Some(format!("spec.backup.podTemplate is not applied: {error}"));
    }

    let reason = restore::unmounted(&policy.store, template, labels::BACKUP_CONTAINER)?;
    Some(format!("spec.backup.store is not applied: {reason}"))
}

/// Returns why nothing can be encrypted as `policy` requires, which also stops backups on request.
pub(crate) fn unusable_encryption(policy: &BackupPolicy) -> Option<String> {
    let error = Encoding::new(false, policy.recipients()).err()?;
    Some(format!("backups are stopped: {error}"))
}

/// Returns a warning for each setting that is applied but can cause an outage later.
pub fn warnings(spec: &EtcdClusterSpec) -> Vec<String> {
    [
        limits::too_low(spec),
        template::without_image("spec.podTemplate", spec.pod_template.as_ref(), labels::CONTAINER),
        template::without_image(
            "spec.backup.podTemplate",
            spec.backup.as_ref().and_then(|policy| policy.pod_template.as_ref()),
            labels::BACKUP_CONTAINER,
        ),
    ]
    .concat()
}

/// Returns the DNS domain of a cluster's members, which is the name of its headless Service.
pub fn peer_domain(cluster: &str, namespace: &str, cluster_domain: &str) -> String {
    format!("{}.{namespace}.svc.{cluster_domain}", labels::peer_service(cluster))
}
