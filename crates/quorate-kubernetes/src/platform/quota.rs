//! Computes what the deletion of a Pod frees in a ResourceQuota. Does no I/O.

use k8s_openapi::api::core::v1::{Container, PodSpec, ResourceRequirements};
use quorate_api::{Amount, Quantity};

use crate::error::{ExceededQuota, QuotaUsage};

/// Returns whether the Pod that `quota` has rejected fits once `old` is deleted.
pub(super) fn fits_without(quota: &ExceededQuota, old: &PodSpec) -> bool {
    quota.0.iter().all(|QuotaUsage { resource, requested, used, limit }| {
        // A quota that has counted less than the old Pod uses has a scope that excludes that Pod.
        usage(old, resource).is_some_and(|freed| freed <= *used && *used + *requested <= *limit + freed)
    })
}

/// Returns how much of a quota's `resource` a Pod uses, or `None` if it uses nothing.
fn usage(pod: &PodSpec, resource: &str) -> Option<Amount> {
    let amount = |text: &str| Quantity(text.to_owned()).parse();
    let (is_limit, name) = match resource.split_once('.') {
        _ if resource == "pods" || resource == "count/pods" => return amount("1"),
        Some(("limits", name)) => (true, name),
        Some(("requests", name)) => (false, name),
        _ => (false, resource),
    };
    let of = |resources: &Option<ResourceRequirements>| {
        let ResourceRequirements { limits, requests, .. } = resources.as_ref()?;
        amount(&if is_limit { limits } else { requests }.as_ref()?.get(name)?.0)
    };
    let add = |a: Option<Amount>, b: Option<Amount>| a.into_iter().chain(b).reduce(|a, b| a + b);
    // An init container runs beside the sidecars that precede it.
    let (mut sidecars, mut peak) = (None, None);
    for Container { resources, restart_policy, .. } in pod.init_containers.iter().flatten() {
        let together = add(sidecars, of(resources));
        peak = peak.max(together);
        if restart_policy.as_deref() == Some("Always") {
            sidecars = together;
        }
    }
    let running = pod
        .containers
        .iter()
        .map(|container| of(&container.resources))
        .fold(sidecars, add);
    let overhead = pod.overhead.as_ref().and_then(|overhead| amount(&overhead.get(name)?.0));
    add(of(&pod.resources).or(running.max(peak)), overhead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_quota_admits_a_pod_that_is_no_larger_than_its_predecessor() {
        let old = "
            containers: [{name: etcd, resources: {requests: {cpu: 100m}, limits: {cpu: 200m}}}]
            initContainers:
            - {name: guard, resources: {requests: {cpu: 10m}, limits: {cpu: 500m}}}
            - {name: mesh, restartPolicy: Always, resources: {requests: {cpu: 50m}}}";
        let old = quorate_util::yaml::from_str(old).unwrap();
        for (resource, amounts, expected) in [
            ("pods", ["1", "3", "3"], true),
            ("count/pods", ["1", "3", "2"], false),
            ("pods", ["1", "0", "0"], false),
            ("cpu", ["150m", "450m", "450m"], true),
            ("requests.cpu", ["151m", "450m", "450m"], false),
            ("limits.cpu", ["500m", "1500m", "1500m"], true),
            ("limits.memory", ["1Gi", "1Gi", "1Gi"], false),
        ] {
            let [requested, used, limit] = amounts.map(|text| Quantity(text.into()).parse().unwrap());
            let quota = ExceededQuota(vec![QuotaUsage { resource: resource.into(), requested, used, limit }]);
            assert_eq!(fits_without(&quota, &old), expected, "{resource}: {amounts:?}");
        }
    }
}
