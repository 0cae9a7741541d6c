//! Validation of the fields that apply only on Kubernetes.

use serde_json::Value;

use super::{Problems, rules};
use crate::EtcdClusterSpec;

pub(super) fn check(spec: &EtcdClusterSpec, problems: &mut Problems) {
    if let Some(image) = &spec.image {
        let is_printable = image.bytes().all(|byte| byte.is_ascii_graphic());
        if image.is_empty() || image.len() > rules::IMAGE_LENGTH || !is_printable {
            problems.add(
                "spec.image",
                format!(
                    "{image:?} is not valid: must be an image reference of at most {} characters without \
                     spaces, such as quay.io/coreos/etcd:v3.6.18",
                    rules::IMAGE_LENGTH
                ),
            );
        }
    }

    problems.one_of(
        "spec.imagePullPolicy",
        spec.image_pull_policy.as_deref(),
        &rules::PULL_POLICIES,
        "image pull policy",
    );
    problems.one_of(
        "spec.deletionPolicy",
        spec.deletion_policy.as_deref(),
        &rules::DELETION_POLICIES,
        "deletion policy",
    );

    if let Some(template) = &spec.pod_template {
        check_template("spec.podTemplate", template, problems);
    }
    if let Some(template) = spec.services.as_ref().and_then(|services| services.client.as_ref()) {
        check_template("spec.services.client", template, problems);
    }
}

/// Checks the outer structure of a template. The spec is left to Kubernetes, because its fields vary by
/// version.
fn check_template(field: &str, template: &Value, problems: &mut Problems) {
    let Some(parts) = fields(field, template, &["metadata", "spec"], problems) else {
        return;
    };

    if let Some(metadata) = parts.get("metadata") {
        check_metadata(&format!("{field}.metadata"), metadata, problems);
    }
    if let Some(spec) = parts.get("spec") {
        object(&format!("{field}.spec"), spec, problems);
    }
}

fn check_metadata(field: &str, metadata: &Value, problems: &mut Problems) {
    let known = ["labels", "annotations"];
    let Some(metadata) = fields(field, metadata, &known, problems) else {
        return;
    };

    for (name, entries) in metadata {
        if known.contains(&name.as_str()) {
            check_string_map(&format!("{field}.{name}"), entries, problems);
        }
    }
}

fn check_string_map(field: &str, map: &Value, problems: &mut Problems) {
    let Some(entries) = object(field, map, problems) else {
        return;
    };

    for (key, value) in entries {
        if !value.is_string() && !value.is_null() {
            problems
                .add(format!("{field}.{key}"), format!("expected a string: write it in quotes, \"{value}\""));
        }
    }
}

/// Returns the fields of an object, and records a problem for each field that is not in `known`.
fn fields<'a>(
    field: &str,
    value: &'a Value,
    known: &[&str],
    problems: &mut Problems,
) -> Option<&'a serde_json::Map<String, Value>> {
    let fields = object(field, value, problems)?;
    for name in fields.keys().filter(|name| !known.contains(&name.as_str())) {
        problems.add(
            format!("{field}.{name}"),
            format!("unknown field: valid fields are {}", known.join(" and ")),
        );
    }
    Some(fields)
}

/// Returns `value` as an object. Null counts as unset, and any other type is recorded as a problem.
fn object<'a>(
    field: &str,
    value: &'a Value,
    problems: &mut Problems,
) -> Option<&'a serde_json::Map<String, Value>> {
    if !value.is_object() && !value.is_null() {
        problems.add(field, "expected an object");
    }
    value.as_object()
}
