//! Renders the resize with which a running Pod reserves the CPU and memory of its next Pod.

use serde_json::{Value, json};

use super::{in_place::restarts_on_resize, limits::amount, merge::merge, template};
use crate::labels;

/// Returns the resources of `container` that reserve the requests of the template `desired`, or `None` if the container
/// needs no more room or cannot be resized without a restart.
///
/// `stored` is the template of the Pod, `running` holds the container's actual resources, and `recorded` those that the
/// operator last gave it. Nothing is removed or falls below its actual value, so Kubernetes can refuse little but the size.
pub(crate) fn reservation(
    stored: Option<&Value>,
    desired: Option<&Value>,
    container: &str,
    running: &Value,
    recorded: &Value,
) -> Option<Value> {
    let old = template::container(stored, "containers", container);
    let new = template::container(desired, "containers", container)?;
    if old.is_some_and(restarts_on_resize) {
        return None;
    }

    let mut resources = if recorded.is_object() {
        recorded.clone()
    } else {
        json!({})
    };
    let mut needs_room = false;
    for kind in ["cpu", "memory"] {
        let actual = quantity(running, "requests", kind);
        let wanted = request(new, kind);
        let is_edited = wanted != old.and_then(|old| request(old, kind));

        if let Some(wanted) = wanted
            && is_edited
            && is_higher(Some(wanted), actual)
        {
            needs_room = true;
            merge(&mut resources, &json!({ "requests": { kind: wanted } }));

            let limit = quantity(recorded, "limits", kind).or(quantity(running, "limits", kind));
            if limit.is_some() && is_higher(Some(wanted), limit) {
                merge(&mut resources, &json!({ "limits": { kind: wanted } }));
            }
        } else if is_higher(quantity(recorded, "requests", kind), actual) {
            // The request of an earlier edit is still pending.
            merge(&mut resources, &json!({ "requests": { kind: actual } }));
        }
    }

    needs_room.then_some(resources)
}

/// Kubernetes takes a missing request from the limit. The etcd container has a default request instead.
fn request<'c>(container: &'c Value, kind: &str) -> Option<&'c Value> {
    let resources = container.get("resources")?;
    let request = quantity(resources, "requests", kind);
    if request.is_some() || container.get("name")? == labels::CONTAINER {
        return request;
    }

    quantity(resources, "limits", kind)
}

fn quantity<'r>(resources: &'r Value, field: &str, kind: &str) -> Option<&'r Value> {
    resources.get(field)?.get(kind).filter(|quantity| !quantity.is_null())
}

fn is_higher(quantity: Option<&Value>, other: Option<&Value>) -> bool {
    quantity.and_then(amount) > other.and_then(amount)
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    #[test]
    fn only_higher_requests_are_reserved_and_no_limit_is_removed() {
        let parse = |text: &str| yaml::from_str::<Value>(&format!("{{{text}}}")).unwrap();
        let template = |resources: &str, more: &str| {
            parse(&format!("spec: {{containers: [{{name: etcd, resources: {{{resources}}}, {more}}}]}}"))
        };
        let limited = "limits: {memory: 1Gi}";
        let running = parse("requests: {cpu: 200m, memory: 128Mi}, limits: {cpu: null, memory: 1Gi}");

        for (desired, recorded, expected) in [
            ("", limited, None),
            ("limits: {memory: 8Gi}", limited, None),
            ("requests: {cpu: 100m}", limited, None),
            ("requests: {cpu: 2}", limited, Some("requests: {cpu: 2}, limits: {memory: 1Gi}")),
            ("requests: {memory: 8Gi}", limited, Some("requests: {memory: 8Gi}, limits: {memory: 8Gi}")),
            (
                "requests: {memory: 512Mi}",
                "requests: {cpu: 64}, limits: {memory: 1Gi}",
                Some("requests: {cpu: 200m, memory: 512Mi}, limits: {memory: 1Gi}"),
            ),
        ] {
            let stored = template(limited, "");
            let found =
                reservation(Some(&stored), Some(&template(desired, "")), "etcd", &running, &parse(recorded));
            assert_eq!(found, expected.map(parse), "{desired}");
        }

        let restarts =
            template(limited, "resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]");
        let desired = template("requests: {cpu: 2}", "");
        assert_eq!(reservation(Some(&restarts), Some(&desired), "etcd", &running, &Value::Null), None);
    }
}
