//! Schemas of the templates that users merge into the objects that the operator generates.
//!
//! Only the outer structure is described. Kubernetes defines the fields of a spec, and they vary by version.

use std::collections::BTreeMap;

use schemars::JsonSchema;

/// An object whose fields the API server preserves without validation.
#[derive(JsonSchema)]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(super) struct Open {}

/// Metadata and spec to merge into a generated object.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) struct Template {
    /// Labels and annotations to add to the object.
    metadata: Option<TemplateMetadata>,
    /// Spec to apply to the generated object as a strategic merge patch, as with kubectl patch. List items
    /// that have a name are merged by name. To remove a generated field, set it to null or to {$patch:
    /// delete}. Use the second form with kubectl apply and kubectl edit, which drop null values.
    spec: Option<Open>,
}

/// The metadata fields that a template can set.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct TemplateMetadata {
    /// Labels to add to those that the operator sets.
    labels: Option<BTreeMap<String, Option<String>>>,
    /// Annotations to add to those that the operator sets.
    annotations: Option<BTreeMap<String, Option<String>>>,
}
