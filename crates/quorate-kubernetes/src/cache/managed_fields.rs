//! Reads `metadata.managedFields` to find the spec fields that the operator owns. The operator loses
//! ownership of a field when another client changes it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::labels::MANAGER;

/// Returns the number of spec fields that the operator owns, or `None` if `managedFields` has no record of
/// the operator applying a spec.
pub(crate) fn owned_field_count(meta: &ObjectMeta) -> Option<usize> {
    let entry = meta.managed_fields.iter().flatten().find(|entry| {
        entry.manager.as_deref() == Some(MANAGER)
            && entry.operation.as_deref() == Some("Apply")
            && entry.subresource.is_none()
    })?;

    let spec = entry.fields_v1.as_ref()?.0.get("f:spec")?.as_object()?;
    Some(spec.values().map(count_managed).sum())
}

/// Returns whether the operator was the last to write a PVC's requested size. An administrator or a volume
/// autoscaler may also increase the size.
pub(crate) fn owns_requested_size(meta: &ObjectMeta) -> bool {
    let size = "/f:spec/f:resources/f:requests/f:storage";
    meta.managed_fields
        .iter()
        .flatten()
        .filter(|entry| entry.manager.as_deref() == Some(MANAGER))
        .filter_map(|entry| entry.fields_v1.as_ref())
        .any(|fields| fields.0.pointer(size).is_some())
}

/// Returns the number of spec fields that the operator owns right after it applies `object`.
pub(crate) fn applied_field_count(object: &impl Serialize) -> Option<usize> {
    let object = serde_json::to_value(object).ok()?;
    Some(object.get("spec")?.as_object()?.values().map(count_applied).sum())
}

/// Counts a keyed list as the sum of its items' fields, and any other field as one.
fn count_managed(field: &Value) -> usize {
    let items = field.as_object().into_iter().flatten().filter(|(key, _)| key.starts_with("k:"));
    let item_fields = items
        .filter_map(|(_, item)| item.as_object())
        .flat_map(Map::keys)
        .filter(|key| key.starts_with("f:"));
    item_fields.count().max(1)
}

fn count_applied(field: &Value) -> usize {
    let items = field.as_array().into_iter().flatten();
    let item_fields: usize = items.filter_map(Value::as_object).map(Map::len).sum();
    item_fields.max(1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the `managedFields` that an API server records for a Service, without the fields in `lost`.
    fn managed_fields(lost: &[&str]) -> ObjectMeta {
        let port = r#"k:{"port":2379,"protocol":"TCP"}"#;
        let mut spec = json!({
            "f:clusterIP": {}, "f:selector": {},
            "f:ports": { port: { ".": {}, "f:name": {}, "f:port": {}, "f:targetPort": {} } },
        });
        for pointer in lost {
            let (at, field) = pointer.rsplit_once('/').unwrap();
            spec.pointer_mut(at).unwrap().as_object_mut().unwrap().remove(field);
        }
        let entry = |manager: &str, operation: &str, fields: Value| json!({ "manager": manager, "operation": operation, "fieldsV1": fields });
        serde_json::from_value(json!({ "managedFields": [
            entry("kubectl-edit", "Update", json!({ "f:spec": { "f:type": {} } })),
            entry(MANAGER, "Apply", json!({ "f:spec": spec })),
        ]}))
        .unwrap()
    }

    #[test]
    fn a_field_changed_by_another_client_is_no_longer_owned() {
        let port = json!({ "name": "client", "port": 2379, "targetPort": 2379 });
        let service =
            json!({ "spec": { "clusterIP": "None", "selector": { "a": "b", "c": "d" }, "ports": [port] } });
        let all = applied_field_count(&service);
        assert_eq!(all, Some(5));
        assert_eq!(owned_field_count(&managed_fields(&[])), all);
        for lost in ["/f:selector", "/f:ports", r#"/f:ports/k:{"port":2379,"protocol":"TCP"}/f:targetPort"#] {
            assert_eq!(
                owned_field_count(&managed_fields(&[lost])),
                Some(if lost == "/f:ports" { 2 } else { 4 }),
                "{lost}"
            );
        }
        assert_eq!(owned_field_count(&ObjectMeta::default()), None, "no managedFields");
    }
}
