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
    if resource == "pods" || resource == "count/pods" {
        return parse_amount("1");
    }

    let (is_limit, name) = match resource.split_once('.') {
        Some(("limits", name)) => (true, name),
        Some(("requests", name)) => (false, name),
        _ => (false, resource),
    };
    let amount_in = |resources: &Option<ResourceRequirements>| {
        let ResourceRequirements { limits, requests, .. } = resources.as_ref()?;
        let amounts = if is_limit { limits } else { requests };
        parse_amount(&amounts.as_ref()?.get(name)?.0)
    };

    // An init container runs beside the sidecars that precede it.
    let mut sidecars = None;
    let mut peak = None;
    for Container { resources, restart_policy, .. } in pod.init_containers.iter().flatten() {
        let together = add(sidecars, amount_in(resources));
        peak = peak.max(together);
        if restart_policy.as_deref() == Some("Always") {
            sidecars = together;
        }
    }

    let running = pod
        .containers
        .iter()
        .map(|container| amount_in(&container.resources))
        .fold(sidecars, add);
    let total = amount_in(&pod.resources).or(running.max(peak));
    let overhead = pod.overhead.as_ref().and_then(|overhead| parse_amount(&overhead.get(name)?.0));
    add(total, overhead)
}

fn parse_amount(text: &str) -> Option<Amount> {
    Quantity(text.to_owned()).parse()
}

fn add(left: Option<Amount>, right: Option<Amount>) -> Option<Amount> {
    match (left, right) {
        (Some(left), Some(right)) => Some(left + right),
        _ => left.or(right),
    }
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
