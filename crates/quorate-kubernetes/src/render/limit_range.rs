//! Fits the default requests and limits of a Pod into what its namespace allows. Values from the user's template never
//! change.

use k8s_openapi::{
    api::core::v1::{Container, Pod, ResourceRequirements},
    apimachinery::pkg::api::resource::Quantity,
};
use serde_json::Value;

use super::template;

const KINDS: [&str; 2] = ["cpu", "memory"];

/// Returns the Pod without default requests and limits, so that a LimitRange supplies its own.
pub(crate) fn without_default_resources(pod: &Pod, template: Option<&Value>) -> Pod {
    change_defaults(pod, template, |_, _, _| None)
}

/// Lowers the default requests and limits to the limits of `admitted`, which is the API server's version of
/// [`without_default_resources`].
pub(crate) fn within_limits_of(admitted: &Pod, pod: &Pod, template: Option<&Value>) -> Pod {
    change_defaults(pod, template, |name, kind, default| match container_limit(admitted, name, kind) {
        Some(limit) if is_less(limit, &default) => Some(limit.clone()),
        _ => Some(default),
    })
}

fn container_limit<'a>(pod: &'a Pod, name: &str, kind: &str) -> Option<&'a Quantity> {
    let spec = pod.spec.as_ref()?;
    let container = spec
        .containers
        .iter()
        .chain(spec.init_containers.iter().flatten())
        .find(|container| container.name == name)?;
    container.resources.as_ref()?.limits.as_ref()?.get(kind)
}

fn is_less(left: &Quantity, right: &Quantity) -> bool {
    let amount = |quantity: &Quantity| quorate_api::Quantity(quantity.0.clone()).parse();
    amount(left).zip(amount(right)).is_some_and(|(left, right)| left < right)
}

/// Returns whether a container in a template has a request or a limit of `kind`.
fn sets_resource(container: &Value, kind: &str) -> bool {
    ["requests", "limits"]
        .iter()
        .any(|field| container.pointer(&format!("/resources/{field}/{kind}")).is_some())
}

/// Replaces or removes each request and limit of a resource for which the template sets neither. `change` gets the names
/// of the container and the resource, and the default.
fn change_defaults(
    pod: &Pod,
    template: Option<&Value>,
    change: impl Fn(&str, &str, Quantity) -> Option<Quantity>,
) -> Pod {
    let mut pod = pod.clone();
    let containers = pod.spec.iter_mut().flat_map(|spec| {
        let init = spec
            .init_containers
            .iter_mut()
            .flatten()
            .map(|container| ("initContainers", container));
        init.chain(spec.containers.iter_mut().map(|container| ("containers", container)))
    });

    for (list, Container { name, resources, .. }) in containers {
        let Some(ResourceRequirements { requests, limits, .. }) = resources else {
            continue;
        };
        let in_template = template::container(template, list, name);

        for values in [requests, limits].into_iter().flatten() {
            for kind in KINDS {
                if in_template.is_some_and(|container| sets_resource(container, kind)) {
                    continue;
                }

                let default = values.remove(kind);
                if let Some(value) = default.and_then(|default| change(name, kind, default)) {
                    values.insert(kind.to_owned(), value);
                }
            }
        }
    }

    pod
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(guard: &Value, etcd: &Value) -> Pod {
        let spec = json!({
            "initContainers": [{"name": "guard", "resources": guard}],
            "containers": [{"name": "etcd", "resources": etcd}],
        });
        serde_json::from_value(json!({"spec": spec})).unwrap()
    }

    #[test]
    fn only_defaults_above_the_limits_of_the_namespace_are_lowered() {
        let guard = |cpu| json!({"requests": {"cpu": "10m"}, "limits": {"cpu": cpu, "memory": "64Mi"}});
        let etcd = |cpu, memory| json!({"requests": {"cpu": cpu, "memory": memory}});
        let rendered = pod(&guard("500m"), &etcd("200m", "128Mi"));
        let limits = json!({"limits": {"cpu": "150m", "memory": "100Mi"}});
        let admitted = pod(&limits, &limits);
        assert_eq!(within_limits_of(&admitted, &rendered, None), pod(&guard("150m"), &etcd("150m", "100Mi")));

        let template =
            json!({"spec": {"containers": [{"name": "etcd", "resources": {"requests": {"cpu": "200m"}}}]}});
        assert_eq!(
            within_limits_of(&admitted, &rendered, Some(&template)),
            pod(&guard("150m"), &etcd("200m", "100Mi"))
        );
        assert_eq!(
            without_default_resources(&rendered, Some(&template)),
            pod(&json!({"requests": {}, "limits": {}}), &json!({"requests": {"cpu": "200m"}}))
        );
    }
}
