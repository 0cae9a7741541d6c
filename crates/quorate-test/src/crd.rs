//! Validates objects against the EtcdCluster CRD as an API server does: the schema first, then the CEL rules.

use kube_cel::{CompiledSchema, Validator, compile_schema};
use quorate_api::crds;
use serde_json::Value;

use crate::schema;

/// The CRD with its rules compiled.
pub struct Crd {
    /// The OpenAPI schema.
    pub schema: Value,
    rules: CompiledSchema,
    validator: Validator,
}

impl Crd {
    /// Generates the CRD from the API types.
    pub fn new() -> Self {
        let crd = crds::cluster_crd().unwrap();
        let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref();
        let schema = serde_json::to_value(schema).unwrap();
        Self { rules: compile_schema(&schema), schema, validator: Validator::new() }
    }

    /// Returns a cached instance, because generating the schema takes longer than applying it.
    pub fn shared() -> &'static Self {
        thread_local! {
            static SHARED: &'static Crd = Box::leak(Box::new(Crd::new()));
        }
        SHARED.with(|shared| *shared)
    }

    /// Returns the errors that an API server would report when `new` is created, or when it replaces `old`.
    pub fn validate(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        let mut full_schema = self.schema.clone();
        for (name, kind) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
            full_schema["properties"][name] = serde_json::json!({ "type": kind });
        }

        let schema_errors = schema::check(&full_schema, "", new);
        if !schema_errors.is_empty() {
            return schema_errors;
        }

        let new = schema::without_nulls(new);
        let old = old.map(schema::without_nulls);
        match self.validator.validate_compiled(&self.rules, &new, old.as_ref()) {
            Ok(()) => Vec::new(),
            Err(errors) => errors.into_iter().map(|error| error.to_string()).collect(),
        }
    }
}
