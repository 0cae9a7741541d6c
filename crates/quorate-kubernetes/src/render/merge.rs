//! Merges a user's template into an object, following the strategic merge rules of `kubectl patch`.
//!
//! Objects merge recursively, and null deletes a field. A list merges item by item if Kubernetes defines a
//! merge key for it, and is replaced otherwise.
//!
//! `kubectl apply` and `kubectl edit` drop nulls from the spec, so the patch directive `{$patch: delete}`
//! also deletes a field.

use serde_json::Value;

/// Returns whether a template value is a deletion marker: null or `{$patch: delete}`.
pub(super) fn is_deletion(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(fields) => fields.len() == 1 && fields.get("$patch") == Some(&"delete".into()),
        _ => false,
    }
}

/// Merges a template into an object.
pub(super) fn merge(base: &mut Value, overlay: &Value) {
    merge_field("", base, overlay);
}

fn merge_field(field: &str, base: &mut Value, overlay: &Value) {
    match (base, overlay) {
        (Value::Object(base), Value::Object(overlay)) => {
            for (name, value) in overlay {
                if is_deletion(value) {
                    base.remove(name);
                } else if let Some(existing) = base.get_mut(name) {
                    merge_field(name, existing, value);
                } else {
                    base.insert(name.clone(), without_nulls(value));
                }
            }
        }
        (Value::Array(base), Value::Array(overlay)) if !keys(field).is_empty() => {
            for item in overlay {
                merge_item(field, base, item);
            }
        }
        (base, overlay) => *base = without_nulls(overlay),
    }
}

fn merge_item(field: &str, base: &mut Vec<Value>, item: &Value) {
    let existing = key(field, item)
        .and_then(|item_key| base.iter_mut().find(|other| key(field, other) == Some(item_key)));

    match existing {
        // Replace the variable, because merging could set both `value` and `valueFrom`.
        Some(existing) if field == "env" => *existing = without_nulls(item),
        Some(existing) => merge_field("", existing, item),
        None => base.push(without_nulls(item)),
    }
}

/// Returns the merge keys of a list (`patchMergeKey` in the Kubernetes types), or none if the list is
/// replaced as a whole. `ports` has two, because containers and Services use different keys.
pub(super) fn keys(field: &str) -> &'static [&'static str] {
    match field {
        "containers" | "initContainers" | "volumes" | "env" | "imagePullSecrets" | "resourceClaims"
        | "schedulingGates" => &["name"],
        "volumeMounts" => &["mountPath"],
        "volumeDevices" => &["devicePath"],
        "ports" => &["containerPort", "port"],
        "hostAliases" => &["ip"],
        "topologySpreadConstraints" => &["topologyKey"],
        // Kubernetes would replace this list, but the operator's gate must be kept.
        "readinessGates" => &["conditionType"],
        _ => &[],
    }
}

/// Returns the value of a list item's merge key.
pub(super) fn key<'a>(field: &str, item: &'a Value) -> Option<&'a Value> {
    keys(field).iter().find_map(|key| item.get(key)).filter(|key| !key.is_null())
}

/// Returns a copy of a value without deletion markers, for places where there is nothing to delete.
pub(super) fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .filter(|(_, field)| !is_deletion(field))
            .map(|(name, field)| (name.clone(), without_nulls(field)))
            .collect(),
        Value::Array(items) => items.iter().map(without_nulls).collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn templates_merge_by_the_rules_of_kubernetes() {
        let cases = [
            (
                "objects deeply",
                json!({"a": {"b": 1}}),
                json!({"a": {"c": 2}}),
                json!({"a": {"b": 1, "c": 2}}),
            ),
            (
                "null deletes",
                json!({"a": {"b": 1}, "c": 1}),
                json!({"a": {"b": null}, "c": null}),
                json!({"a": {}}),
            ),
            ("null for a missing field", json!({}), json!({"a": null, "b": {"c": null}}), json!({"b": {}})),
            (
                "the delete directive",
                json!({"a": {"b": 1, "c": 2}, "d": [1], "e": 1}),
                json!({"a": {"b": {"$patch": "delete"}}, "d": {"$patch": "delete"}, "f": {"$patch": "delete"}}),
                json!({"a": {"c": 2}, "e": 1}),
            ),
            ("scalars replace", json!({"a": 1}), json!({"a": "x"}), json!({"a": "x"})),
            (
                "containers by name",
                json!({"containers": [{"name": "etcd", "image": "a"}]}),
                json!({"containers": [{"name": "etcd", "tty": true}, {"name": "side", "image": "b"}]}),
                json!({"containers": [{"name": "etcd", "image": "a", "tty": true}, {"name": "side", "image": "b"}]}),
            ),
            (
                "a variable has one source",
                json!({"env": [{"name": "A", "value": "1"}]}),
                json!({"env": [{"name": "A", "valueFrom": {}}, {"name": "B", "value": "2"}]}),
                json!({"env": [{"name": "A", "valueFrom": {}}, {"name": "B", "value": "2"}]}),
            ),
            (
                "mounts by path",
                json!({"volumeMounts": [{"mountPath": "/a", "name": "x"}]}),
                json!({"volumeMounts": [{"mountPath": "/a", "readOnly": true}, {"mountPath": "/b", "name": "x"}]}),
                json!({"volumeMounts": [{"mountPath": "/a", "name": "x", "readOnly": true}, {"mountPath": "/b", "name": "x"}]}),
            ),
            (
                "container ports",
                json!({"ports": [{"containerPort": 1, "name": "a"}]}),
                json!({"ports": [{"containerPort": 1, "hostPort": 9}, {"containerPort": 2}]}),
                json!({"ports": [{"containerPort": 1, "name": "a", "hostPort": 9}, {"containerPort": 2}]}),
            ),
            (
                "ports of a Service",
                json!({"ports": [{"port": 1, "name": "a"}]}),
                json!({"ports": [{"port": 1, "nodePort": 30001}]}),
                json!({"ports": [{"port": 1, "name": "a", "nodePort": 30001}]}),
            ),
            (
                "spread by topology",
                json!({"topologySpreadConstraints": [{"topologyKey": "zone", "maxSkew": 1}, {"topologyKey": "host"}]}),
                json!({"topologySpreadConstraints": [{"topologyKey": "zone", "maxSkew": 2}]}),
                json!({"topologySpreadConstraints": [{"topologyKey": "zone", "maxSkew": 2}, {"topologyKey": "host"}]}),
            ),
            (
                "gates are added",
                json!({"readinessGates": [{"conditionType": "own"}]}),
                json!({"readinessGates": [{"conditionType": "theirs"}, {"conditionType": "own"}]}),
                json!({"readinessGates": [{"conditionType": "own"}, {"conditionType": "theirs"}]}),
            ),
            (
                "lists without a key replace",
                json!({"args": ["a"]}),
                json!({"args": ["b"]}),
                json!({"args": ["b"]}),
            ),
            (
                "tolerations are one value",
                json!({"tolerations": [{"key": "a"}]}),
                json!({"tolerations": [{"key": "b"}]}),
                json!({"tolerations": [{"key": "b"}]}),
            ),
        ];
        for (description, mut base, overlay, expected) in cases {
            merge(&mut base, &overlay);
            assert_eq!(base, expected, "{description}");
        }
    }
}
