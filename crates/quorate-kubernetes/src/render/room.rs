//! Whether a Pod has room for a member whose data is in an emptyDir. Kubernetes ends a Pod that uses more than its limits, and
//! the members of a cluster, which have the same data, reach them at the same moment.

use std::ops::Add;

use quorate_api::{Amount, EtcdClusterSpec, Quantity};
use serde_json::Value;

use super::template::{container, containers};
use crate::labels;

/// The quota of a spec that names none, in bytes (`backend.DefaultQuotaBytes` of etcd).
const DEFAULT_QUOTA: u64 = 2 << 30;
/// What etcd keeps beside its database, in bytes: six files of its log with 64 MB each, and small snapshots.
const BESIDE: u64 = 400 << 20;

/// The limits of a spec that are below what its quota lets etcd write, one sentence each.
pub(super) fn too_low(spec: &EtcdClusterSpec) -> Vec<String> {
    let Some(dir) = spec.storage.as_ref().and_then(|storage| storage.empty_dir.as_ref()) else {
        return Vec::new();
    };
    let quota = spec.etcd.as_ref().and_then(|etcd| etcd.0.quota_backend_bytes);
    let quota = quota.and_then(|quota| u64::try_from(quota).ok()).filter(|quota| *quota > 0);
    let needed = quota.unwrap_or(DEFAULT_QUOTA).saturating_add(BESIDE).div_ceil(1 << 20);
    let needed = Quantity(format!("{needed}Mi"));
    let template = spec.pod_template.as_ref();
    let (kind, limit) = match dir.medium.as_deref() {
        // It counts as memory of the container that writes it.
        Some("Memory") => ("memory", memory(template)),
        _ => ("ephemeral-storage", ephemeral_storage(template)),
    };
    let limits = [
        ("spec.storage.emptyDir.sizeLimit".to_owned(), dir.size_limit.as_ref().and_then(Quantity::parse)),
        (format!("the limit of {kind} in spec.podTemplate"), limit),
    ];
    let low = limits.into_iter().filter(|(_, limit)| limit.is_some() && *limit < needed.parse());
    low.map(|(limit, _)| {
        format!(
            "{limit} is too low: a member may need {needed} with its spec.etcd.quotaBackendBytes, and Kubernetes would end all \
             members at the same moment; use at least that, or a lower quota"
        )
    })
    .collect()
}

/// The lower of the limits of etcd's container and of the whole Pod.
fn memory(template: Option<&Value>) -> Option<Amount> {
    let etcd = container(template, "containers", labels::CONTAINER);
    let both = etcd.into_iter().chain(template?.get("spec"));
    both.filter_map(|one| limit(one, "memory")).min()
}

/// The limit of the Pod as the kubelet reckons it (`PodLimits`): that of all containers together, or of an init container with
/// more.
fn ephemeral_storage(template: Option<&Value>) -> Option<Amount> {
    let limits = |list| containers(template, list).filter_map(|one| limit(one, "ephemeral-storage"));
    let together = limits("containers").reduce(Add::add);
    together.into_iter().chain(limits("initContainers")).max()
}

/// A limit in the `resources` of a container or a Pod.
fn limit(of: &Value, kind: &str) -> Option<Amount> {
    let limit = of.get("resources")?.get("limits")?.get(kind)?;
    serde_json::from_value::<Quantity>(limit.clone()).ok()?.parse()
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn a_limit_below_what_the_quota_needs_is_named_with_the_figure() {
        let etcd = |limits: &str| {
            format!(
                "podTemplate: {{spec: {{containers: [{{name: etcd, resources: {{limits: {{{limits}}}}}}}]}}}}"
            )
        };
        let beside = "{name: other, resources: {limits: {ephemeral-storage: 2Gi}}}";
        for (spec, said) in [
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
                Some("the limit of ephemeral-storage"),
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
                Some("the limit of memory"),
            ),
            // A volume of its own counts for no Pod.
            (etcd("memory: 1Gi, ephemeral-storage: 100Mi"), None),
        ] {
            let spec: EtcdClusterSpec = yaml::from_str(&format!("{{size: 3, {spec}}}")).unwrap();
            let found = too_low(&spec);
            assert_eq!(found.len(), usize::from(said.is_some()), "{spec:?}: {found:?}");
            assert!(said.is_none_or(|said| found[0].contains(said)), "{found:?}");
        }
    }
}
