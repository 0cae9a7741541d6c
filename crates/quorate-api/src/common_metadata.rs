//! Labels and annotations that users add to the objects that the operator creates, and their CEL rules.

use std::collections::BTreeMap;

use kube::{KubeSchema, core::Rule};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    rules::{self, list, rule},
    scalars,
};

/// The prefix of the keys that only Quorate sets.
pub(super) const OWN_PREFIX: &str = "quorate.dev/";
/// The labels that Quorate sets on some objects of a cluster, and leaves off others on purpose.
pub(super) const OWN_LABELS: [&str; 3] =
    ["app.kubernetes.io/name", "app.kubernetes.io/instance", "app.kubernetes.io/managed-by"];
/// The maximum length of a label's value, and of a key without its prefix.
pub(super) const NAME_LENGTH: usize = 63;

pub(super) const KEY_FORMAT: &str = "a key must be 1 to 63 letters, digits, dashes, underscores or dots after an \
    optional DNS prefix, such as team or example.com/team";
pub(super) const VALUE_FORMAT: &str = "the value of a label must be at most 63 letters, digits, dashes, underscores or \
    dots, and begin and end with a letter or digit";
pub(super) const OWN_KEY: &str = "keys that begin with quorate.dev/ are reserved for Quorate";
pub(super) const OWN_LABEL: &str = "the labels app.kubernetes.io/name, app.kubernetes.io/instance and \
    app.kubernetes.io/managed-by are reserved for Quorate";

const NAME_PATTERN: &str = "[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?";
const PREFIX_PATTERN: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*";

/// Labels and annotations for all objects of a cluster.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommonMetadata {
    /// Labels to add to each object. At most 64.
    #[serde(
        default,
        deserialize_with = "scalars::null_is_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    #[schemars(transform = bound_entries)]
    #[x_kube(validation = key_format(), validation = no_own_key(), validation = value_format(), validation = no_own_label())]
    pub labels: BTreeMap<String, String>,
    /// Annotations to add to each object. At most 64.
    #[serde(
        default,
        deserialize_with = "scalars::null_is_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    #[schemars(transform = bound_entries)]
    #[x_kube(validation = key_format(), validation = no_own_key())]
    pub annotations: BTreeMap<String, String>,
}

impl CommonMetadata {
    /// Returns whether there is nothing to add.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty()
    }
}

pub(super) fn bound_entries(schema: &mut schemars::Schema) {
    schema.insert("nullable".into(), json!(true));
    schema.insert("maxProperties".into(), json!(rules::MAP_SIZE));
    schema.insert("additionalProperties".into(), rules::map_value());
}

pub(super) fn key_format() -> Rule {
    rule(format!("self.all(key, key.matches('^({PREFIX_PATTERN}/)?{NAME_PATTERN}$'))"), KEY_FORMAT)
}

pub(super) fn value_format() -> Rule {
    rule(format!("self.all(key, self[key].matches('^({NAME_PATTERN})?$'))"), VALUE_FORMAT)
}

pub(super) fn no_own_key() -> Rule {
    rule(format!("self.all(key, !key.startsWith('{OWN_PREFIX}'))"), OWN_KEY)
}

fn no_own_label() -> Rule {
    rule(format!("self.all(key, !(key in {}))", list(&OWN_LABELS)), OWN_LABEL)
}
