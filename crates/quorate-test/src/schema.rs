//! The part of an API server's validation that is not CEL: types, required and unknown fields, and bounds.

use serde_json::Value;

/// Returns the errors that an API server would report for a value. Supports only the keywords of the CRD.
pub fn check(schema: &Value, path: &str, value: &Value) -> Vec<String> {
    if value.is_null() && (schema["nullable"] == true || schema.get("default").is_some()) {
        return Vec::new();
    }

    if schema["x-kubernetes-int-or-string"] == true {
        if value.is_i64() || value.is_string() {
            return Vec::new();
        }
        return vec![format!("{path}: not an integer or a string")];
    }

    let has_type = match schema["type"].as_str() {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_i64(),
        other => panic!("{path}: unsupported schema type {other:?}"),
    };
    if !has_type {
        return vec![format!("{path}: not of type {}", schema["type"])];
    }

    let mut errors = check_bounds(schema, path, value);
    errors.extend(check_fields(schema, path, value));
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        errors.extend(check(&schema["items"], &format!("{path}[{index}]"), item));
    }
    errors
}

fn check_bounds(schema: &Value, path: &str, value: &Value) -> Vec<String> {
    let (key, size) = match value {
        Value::String(text) => ("maxLength", text.chars().count()),
        Value::Array(items) => ("maxItems", items.len()),
        Value::Object(fields) => ("maxProperties", fields.len()),
        _ => return Vec::new(),
    };

    match schema[key].as_u64() {
        Some(limit) if size as u64 > limit => vec![format!("{path}: exceeds {key}")],
        _ => Vec::new(),
    }
}

fn check_fields(schema: &Value, path: &str, value: &Value) -> Vec<String> {
    let mut errors = Vec::new();
    for required in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        if value.get(required).is_none() {
            errors.push(format!("{path}.{required}: required"));
        }
    }

    for (name, field) in value.as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        let properties = &schema["properties"];
        match (properties.get(name), schema.get("additionalProperties")) {
            (Some(schema), _) | (None, Some(schema)) => errors.extend(check(schema, &path, field)),
            // Objects without listed properties, such as metadata, are not checked.
            (None, None) if schema.get("properties").is_none() => {}
            (None, None) => errors.push(format!("{path}: unknown")),
        }
    }

    errors
}

/// Returns the value without null fields, which CEL treats as absent.
pub fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(_, field)| !field.is_null());
            Value::Object(fields.map(|(name, field)| (name.clone(), without_nulls(field))).collect())
        }
        Value::Array(items) => Value::Array(items.iter().map(without_nulls).collect()),
        other => other.clone(),
    }
}
