//! Checks that a member's PVC, or the limits of a Pod whose data is in an emptyDir, leave enough space for etcd.
//!
//! etcd exits on a full volume, and Kubernetes terminates a Pod that exceeds its limits. All members hold the same
//! data, so they would all fail at the same time.

use std::ops::Add;

use quorate_api::{Amount, EtcdClusterSpec, Quantity, Storage};
use quorate_plan::VOLUME_OVERHEAD;
use serde_json::Value;

use super::template::{container, containers};
use crate::labels;

/// The default backend quota in bytes (etcd's `backend.DefaultQuotaBytes`).
const DEFAULT_QUOTA: u64 = 2 << 30;

/// Returns a warning for each limit that is below the space that the backend quota allows etcd to use.
pub(super) fn too_low(spec: &EtcdClusterSpec) -> Vec<String> {
    let needed = needed_space(spec);
    let Some(dir) = spec.storage.as_ref().and_then(|storage| storage.empty_dir.as_ref()) else {
        return Vec::from_iter(small_volume_warning(spec, &needed));
    };

    let template = spec.pod_template.as_ref();
    let (kind, limit) = match dir.medium.as_deref() {
        // A memory-backed emptyDir counts toward the memory of the container that writes to it.
        Some("Memory") => ("memory", memory(template)),
        _ => ("ephemeral-storage", ephemeral_storage(template)),
    };
    let limits = [
        ("spec.storage.emptyDir.sizeLimit".to_owned(), dir.size_limit.as_ref().and_then(Quantity::parse)),
        (format!("the {kind} limit in spec.podTemplate"), limit),
    ];

    let mut warnings = Vec::new();
    for (limit, amount) in limits {
        if amount.is_some() && amount < needed.parse() {
            warnings.push(format!(
                "{limit} is too low: a member may need {needed} with the current spec.etcd.quotaBackendBytes, \
                 and Kubernetes would terminate all members at once; raise the limit or lower the quota"
            ));
        }
    }
    warnings
}

fn needed_space(spec: &EtcdClusterSpec) -> Quantity {
    let quota = spec
        .etcd
        .as_ref()
        .and_then(|etcd| etcd.0.quota_backend_bytes)
        .and_then(|quota| u64::try_from(quota).ok())
        .filter(|quota| *quota > 0)
        .unwrap_or(DEFAULT_QUOTA);

    let mib = quota.saturating_add(VOLUME_OVERHEAD).div_ceil(1 << 20);
    Quantity(format!("{mib}Mi"))
}

fn small_volume_warning(spec: &EtcdClusterSpec, needed: &Quantity) -> Option<String> {
    let size = Storage::volume_size(spec.storage.as_ref())?;
    if size.parse() >= needed.parse() {
        return None;
    }

    Some(format!(
        "the volumes of {size} are too small: a member may need {needed} with the current \
         spec.etcd.quotaBackendBytes, and all volumes would fill up at once; raise the storage request or lower \
         the quota"
    ))
}

/// Returns the lower of the memory limits of the etcd container and of the Pod.
fn memory(template: Option<&Value>) -> Option<Amount> {
    let etcd = container(template, "containers", labels::CONTAINER);
    let owners = etcd.into_iter().chain(template?.get("spec"));
    owners.filter_map(|container| limit(container, "memory")).min()
}

/// Returns the Pod's ephemeral storage limit as the kubelet computes it (`PodLimits`): the sum over all
/// containers, or the limit of an init container if that is higher.
fn ephemeral_storage(template: Option<&Value>) -> Option<Amount> {
    let limits =
        |list| containers(template, list).filter_map(|container| limit(container, "ephemeral-storage"));
    let sum = limits("containers").reduce(Add::add);
    sum.into_iter().chain(limits("initContainers")).max()
}

/// Returns a limit from the `resources` of a container or a Pod.
fn limit(owner: &Value, kind: &str) -> Option<Amount> {
    amount(owner.get("resources")?.get("limits")?.get(kind)?)
}

/// Parses a quantity in a template, where it may be a number such as 0.5.
pub(super) fn amount(quantity: &Value) -> Option<Amount> {
    Quantity(quantity.as_str().map_or_else(|| quantity.to_string(), str::to_owned)).parse()
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn a_limit_too_low_for_the_quota_is_reported_with_the_required_value() {
        let etcd = |limits: &str| {
            format!(
                "podTemplate: {{spec: {{containers: [{{name: etcd, resources: {{limits: {{{limits}}}}}}}]}}}}"
            )
        };
        let beside = "{name: other, resources: {limits: {ephemeral-storage: 2Gi}}}";
        for (spec, expected) in [
            (
                "storage: {emptyDir: {sizeLimit: 1Gi}}".to_owned(),
                Some("emptyDir.sizeLimit is too low: a member may need 2448Mi"),
            ),
            ("storage: {emptyDir: {sizeLimit: 2448Mi}}".to_owned(), None),
            ("storage: {emptyDir: {sizeLimit: 1Gi}}, etcd: {quotaBackendBytes: 268435456}".to_owned(), None),
            (
                "storage: {emptyDir: {sizeLimit: 3Gi}}, etcd: {quotaBackendBytes: 8589934592}".to_owned(),
                Some("8592Mi"),
            ),
            (
                format!("storage: {{emptyDir: {{}}}}, {}", etcd("ephemeral-storage: 1Gi")),
                Some("the ephemeral-storage limit"),
            ),
            (
                format!(
                    "storage: {{emptyDir: {{}}}}, {}",
                    etcd("ephemeral-storage: 1Gi").replace("}]", &format!("}}, {beside}]"))
                ),
                None,
            ),
            (format!("storage: {{emptyDir: {{}}}}, {}", etcd("memory: 1Gi")), None),
            (
                format!("storage: {{emptyDir: {{medium: Memory}}}}, {}", etcd("memory: 1Gi")),
                Some("the memory limit"),
            ),
            (
                "storage: {volumeClaimTemplate: {spec: {resources: {requests: {storage: 400Mi}}}}}"
                    .to_owned(),
                Some("the volumes of 400Mi are too small: a member may need 2448Mi"),
            ),
            // A PVC does not count toward the Pod's limits.
            (etcd("memory: 1Gi, ephemeral-storage: 100Mi"), None),
        ] {
            let spec: EtcdClusterSpec = yaml::from_str(&format!("{{size: 3, {spec}}}")).unwrap();
            let found = too_low(&spec);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{spec:?}: {found:?}");
            assert!(expected.is_none_or(|expected| found[0].contains(expected)), "{found:?}");
        }
    }
}
