//! `spec.etcd`: options of etcd. Which there are says the table in [`quorate_plan::options`].

use std::borrow::Cow;

use quorate_plan::{
    EtcdOptions,
    options::{OPTIONS, REFUSED_FLAGS, Takes},
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{option_rules, rules};

/// `spec.etcd` as a person wrote it. What [`super::validate`] makes of it is fit for a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EtcdSpec(#[serde(with = "EtcdOptions")] pub EtcdOptions);

impl JsonSchema for EtcdSpec {
    fn schema_name() -> Cow<'static, str> {
        "EtcdSpec".into()
    }

    /// The types and descriptions of the fields, with the rules of the API server.
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = EtcdOptions::json_schema(generator);
        let mut add = |place: &str, name: &str, value: Value| {
            if let Some(Value::Object(place)) = schema.pointer_mut(place) {
                place.insert(name.to_owned(), value);
            }
        };
        for option in OPTIONS {
            let place = format!("/properties/{}", option.field);
            if matches!(option.takes, Takes::Words(_) | Takes::Durations(..) | Takes::Text) {
                add(&place, "maxLength", json!(rules::WORD_LENGTH));
            }
            if let Some(rule) = option_rules::of_option(option) {
                add(&place, RULES, json!([rule]));
            }
        }
        let mut args = vec![option_rules::flag_names()];
        args.extend(REFUSED_FLAGS.iter().map(option_rules::flags_allowed));
        args.push(option_rules::flags_not_typed());
        args.extend(option_rules::features_not_typed());
        let env = vec![option_rules::variable_names(), option_rules::variables_not_etcd()];
        for (place, rules) in [("/properties/extraArgs", args), ("/properties/extraEnv", env)] {
            add(place, "nullable", json!(true));
            add(place, "maxProperties", json!(rules::MAP_SIZE));
            add(place, "additionalProperties", rules::map_value());
            add(place, RULES, json!(rules));
        }
        let mut together = vec![
            option_rules::compaction_complete(),
            option_rules::compaction_by_revision(),
            option_rules::compaction_by_time(),
            option_rules::election_covers_heartbeats(),
        ];
        together.extend(OPTIONS.iter().filter_map(option_rules::set_once));
        add("", RULES, json!(together));
        schema
    }
}

/// Where a schema has its rules.
const RULES: &str = "x-kubernetes-validations";
