//! Adds the schema of the added fields to a CRD.

use kube::core::schema::{OptionalEnum, OptionalIntOrString, StructuralSchemaRewriter};
use schemars::{JsonSchema, generate::SchemaSettings, transform::AddNullable};
use serde_json::{Value, json};

const RULES: &str = "x-kubernetes-validations";

/// Adds the fields of `Spec` and `Status` to a CRD.
pub(crate) fn extend_crd<Spec: JsonSchema, Status: JsonSchema>(crd: &mut Value) {
    if let Some(root) = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
        extend(root, &json!({ "properties": { "spec": schema::<Spec>(), "status": schema::<Status>() } }));
    }
}

/// Generates a schema with the settings of kube's `CustomResource` derive.
fn schema<T: JsonSchema>() -> Value {
    SchemaSettings::openapi3()
        .with(|settings| {
            settings.inline_subschemas = true;
            settings.meta_schema = None;
        })
        .with_transform(AddNullable::default())
        .with_transform(StructuralSchemaRewriter)
        .with_transform(OptionalEnum)
        .with_transform(OptionalIntOrString)
        .into_generator()
        .into_root_schema_for::<T>()
        .to_value()
}

/// Adds properties and CEL rules at any depth. A released property keeps its description and its other keywords.
fn extend(released: &mut Value, added: &Value) {
    let Some(released) = released.as_object_mut() else {
        return;
    };
    // An object without properties, such as a member's copy of `spec.storage`, accepts any field.
    if released.contains_key("x-kubernetes-preserve-unknown-fields") {
        return;
    }

    if let Some(Value::Array(added_rules)) = added.get(RULES)
        && let Value::Array(rules) = released.entry(RULES).or_insert_with(|| json!([]))
    {
        rules.extend(added_rules.iter().cloned());
    }

    if let Some((released, added)) = released.get_mut("items").zip(added.get("items")) {
        extend(released, added);
    }

    if let Some(Value::Object(properties)) = released.get_mut("properties")
        && let Some(Value::Object(added)) = added.get("properties")
    {
        for (name, added) in added {
            properties
                .entry(name)
                .and_modify(|released| extend(released, added))
                .or_insert_with(|| added.clone());
        }
    }
}
