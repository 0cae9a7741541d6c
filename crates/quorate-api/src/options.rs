//! `spec.etcd`: the etcd configuration. The table in [`quorate_plan::options`] defines the options.

use std::borrow::Cow;

use kube::core::Rule;
use quorate_plan::{
    EtcdOptions,
    options::{AllowedValues, OPTIONS, REFUSED_FLAGS},
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{option_rules, rules};

/// `spec.etcd` as the user wrote it. [`super::validate`] converts it to the options for a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EtcdSpec(#[serde(with = "EtcdOptions")] pub EtcdOptions);

impl JsonSchema for EtcdSpec {
    fn schema_name() -> Cow<'static, str> {
        "EtcdSpec".into()
    }

    /// Returns the schema of [`EtcdOptions`], extended with size limits and CEL validation rules.
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = EtcdOptions::json_schema(generator);
        let mut add = |pointer: &str, name: &str, value: Value| {
            if let Some(Value::Object(object)) = schema.pointer_mut(pointer) {
                object.insert(name.to_owned(), value);
            }
        };

        for option in OPTIONS {
            let pointer = format!("/properties/{}", option.field);
            let is_string = matches!(
                option.takes,
                AllowedValues::Words(_) | AllowedValues::Durations(..) | AllowedValues::Text
            );
            if is_string {
                add(&pointer, "maxLength", json!(rules::WORD_LENGTH));
            }
            if let Some(rule) = option_rules::allowed_values(option) {
                let rules = Vec::from_iter([rule].into_iter().chain(option_rules::not_in_seconds(option)));
                add(&pointer, RULES, json!(rules));
            }
        }

        for (pointer, rules) in
            [("/properties/extraArgs", extra_args_rules()), ("/properties/extraEnv", extra_env_rules())]
        {
            add(pointer, "nullable", json!(true));
            add(pointer, "maxProperties", json!(rules::MAP_SIZE));
            add(pointer, "additionalProperties", rules::map_value());
            add(pointer, RULES, json!(rules));
        }

        add("", RULES, json!(cross_field_rules()));
        schema
    }
}

fn extra_args_rules() -> Vec<Rule> {
    let mut rules = vec![option_rules::flag_names()];
    rules.extend(REFUSED_FLAGS.iter().map(option_rules::flags_allowed));
    rules.push(option_rules::flags_not_typed());
    rules.extend(option_rules::features_not_typed());
    rules
}

fn extra_env_rules() -> Vec<Rule> {
    vec![option_rules::variable_names(), option_rules::variables_not_etcd()]
}

fn cross_field_rules() -> Vec<Rule> {
    let mut rules = vec![
        option_rules::compaction_complete(),
        option_rules::compaction_by_revision(),
        option_rules::compaction_by_time(),
        option_rules::election_covers_heartbeats(),
    ];
    rules.extend(OPTIONS.iter().filter_map(option_rules::set_once));
    rules
}

/// The schema key that holds the CEL validation rules.
const RULES: &str = "x-kubernetes-validations";
