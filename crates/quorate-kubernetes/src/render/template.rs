//! Validates a user's template against the Kubernetes type that it is merged into.

use k8s_openapi::{
    api::core::v1::{PodTemplateSpec, ServiceSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use quorate_api::Quantity;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::{merge, names};
use crate::labels;

/// Checks that `spec.podTemplate` is a valid Pod template.
///
/// # Errors
/// Returns a message with the path of the problem: an unknown field, a value of the wrong type, or a list
/// item without its merge key.
pub fn check(template: &Value) -> Result<(), String> {
    validate::<PodTemplateSpec>(template)?;

    // The API server's own error names neither the field nor the value.
    for (path, value) in quantities(template) {
        if let Some(text) = value.as_str()
            && Quantity(text.trim().to_owned()).parse().is_none()
        {
            return Err(format!("{path}: {value} is not a quantity; use a value such as 1Gi, 1G or 500m"));
        }
    }

    Ok(())
}

/// Returns the requests and limits in a Pod template, each with its path.
fn quantities(template: &Value) -> Vec<(String, &Value)> {
    let mut owners = Vec::from_iter(template.get("spec").map(|spec| ("spec".to_owned(), spec)));
    for list in ["containers", "initContainers", "volumes"] {
        for (index, item) in containers(Some(template), list).enumerate() {
            let is_reserved = list == "volumes" && names::VOLUMES.contains(&name(item));
            if !is_reserved {
                owners.push((format!("spec.{list}[{index}]"), item));
            }
        }
    }

    let mut quantities = Vec::new();
    for (path, owner) in owners {
        if let Some(size) = owner.pointer("/emptyDir/sizeLimit") {
            quantities.push((format!("{path}.emptyDir.sizeLimit"), size));
        }
        for kind in ["requests", "limits"] {
            let amounts = owner.pointer(&format!("/resources/{kind}")).and_then(Value::as_object);
            for (resource, value) in amounts.into_iter().flatten() {
                quantities.push((format!("{path}.resources.{kind}.{resource}"), value));
            }
        }
    }

    quantities
}

/// Describes the containers that a template adds without an image, which suggests a mistyped name. This is no error, because an
/// admission webhook may set the image. `main` is the container that the operator creates.
pub(super) fn without_image(field: &str, template: Option<&Value>, main: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    for (list, own) in [("containers", main), ("initContainers", labels::INIT_CONTAINER)] {
        for container in containers(template, list) {
            let name = name(container);
            if name != own && container.get("image").is_none() {
                warnings.push(format!(
                    "{field} adds the container {name} without an image; to change the operator's container, name it {own}"
                ));
            }
        }
    }
    warnings
}

fn name(item: &Value) -> &str {
    item.get("name").and_then(Value::as_str).unwrap_or_default()
}

/// Checks that `spec.services.client` is a valid Service template.
///
/// # Errors
/// See [`check`].
pub(crate) fn check_service(template: &Value) -> Result<(), String> {
    /// The parts of a Service that users may set. Deserialized only for validation.
    #[derive(Deserialize)]
    struct ServiceTemplate {
        #[serde(default, rename = "metadata")]
        _metadata: ObjectMeta,
        #[serde(default, rename = "spec")]
        _spec: ServiceSpec,
    }

    validate::<ServiceTemplate>(template)
}

/// Returns the containers in a Pod template's `list` (`containers` or `initContainers`).
pub(super) fn containers<'a>(template: Option<&'a Value>, list: &'a str) -> impl Iterator<Item = &'a Value> {
    let spec = template.and_then(|template| template.get("spec"));
    spec.and_then(|spec| spec.get(list))
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Returns the named container in a Pod template's `list`.
pub(super) fn container<'a>(template: Option<&'a Value>, list: &'a str, name: &str) -> Option<&'a Value> {
    containers(template, list).find(|container| container.get("name").and_then(Value::as_str) == Some(name))
}

fn validate<T: DeserializeOwned>(template: &Value) -> Result<(), String> {
    // Deletion markers are valid anywhere.
    let template = merge::without_nulls(template);
    if !template.is_object() {
        return Err("expected an object with the fields metadata and spec".into());
    }

    let unknown = read::<T>(&template).map_err(|error| match locate_error::<T>(&template) {
        field_path if field_path.is_empty() => error,
        field_path => format!("{field_path}: {error}"),
    })?;
    if !unknown.is_empty() {
        let fields = if unknown.len() == 1 { "field" } else { "fields" };
        return Err(format!("unknown {fields} {}", unknown.join(", ")));
    }

    let mut missing_keys = Vec::new();
    find_missing_keys("", "", &template, &mut missing_keys);
    if missing_keys.is_empty() {
        Ok(())
    } else {
        Err(missing_keys.join("; "))
    }
}

/// Deserializes a template as `T`, and returns the paths of the unknown fields.
fn read<T: DeserializeOwned>(template: &Value) -> Result<Vec<String>, String> {
    let mut unknown = Vec::new();
    let on_unknown = |path: serde_ignored::Path<'_>| unknown.push(dotted(&path));
    serde_ignored::deserialize::<_, _, T>(template, on_unknown).map_err(|error| error.to_string())?;
    Ok(unknown)
}

/// Formats a path like `spec.containers[0].name`.
fn dotted(path: &serde_ignored::Path<'_>) -> String {
    use serde_ignored::Path;

    match path {
        Path::Root => String::new(),
        Path::Seq { parent, index } => format!("{}[{index}]", dotted(parent)),
        Path::Map { parent, key } => join_path(&dotted(parent), key),
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => {
            dotted(parent)
        }
    }
}

fn join_path(parent: &str, name: &str) -> String {
    if parent.is_empty() {
        name.to_owned()
    } else {
        format!("{parent}.{name}")
    }
}

/// Locates a deserialization error, which serde reports without a path. Returns the path of the smallest part
/// whose removal makes the template valid.
fn locate_error<T: DeserializeOwned>(template: &Value) -> String {
    let mut field_path = String::new();
    let mut pointer = String::new();
    loop {
        let children: Vec<(String, String)> = match template.pointer(&pointer) {
            Some(Value::Object(fields)) => fields
                .keys()
                .map(|name| (join_path(&field_path, name), name.replace('~', "~0").replace('/', "~1")))
                .collect(),
            Some(Value::Array(items)) => (0..items.len())
                .map(|index| (format!("{field_path}[{index}]"), index.to_string()))
                .collect(),
            _ => return field_path,
        };

        let culprit = children.into_iter().find(|(_, token)| {
            let mut rest = template.clone();
            remove(&mut rest, &pointer, token);
            read::<T>(&rest).is_ok()
        });
        let Some((child_path, token)) = culprit else {
            return field_path;
        };

        field_path = child_path;
        pointer = format!("{pointer}/{token}");
    }
}

fn remove(value: &mut Value, pointer: &str, token: &str) {
    match value.pointer_mut(pointer) {
        Some(Value::Object(fields)) => {
            fields.remove(&token.replace("~1", "/").replace("~0", "~"));
        }
        Some(Value::Array(items)) => {
            let index = token.parse().unwrap_or(items.len());
            if index < items.len() {
                items.remove(index);
            }
        }
        _ => {}
    }
}

/// Collects a message for each list item that cannot be merged because it lacks its merge key.
fn find_missing_keys(path: &str, field: &str, value: &Value, messages: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                find_missing_keys(&join_path(path, name), name, value, messages);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                let path = format!("{path}[{index}]");
                let keys = merge::keys(field);
                if !keys.is_empty() && merge::key(field, item).is_none() {
                    messages
                        .push(format!("{path} has no {}, which is required to merge it", keys.join(" or ")));
                }
                find_missing_keys(&path, "", item, messages);
            }
        }
        _ => {}
    }
}
