//! Parses the custom resources that have free-form fields, so that one invalid object does not fail a whole list.
//!
//! kube's `DeserializeGuard` does this for invalid fields. But the API server stores JSON of almost any depth in a
//! template, and serde_json gives up on the whole response at 128 levels.

use std::{borrow::Cow, cell::Cell, fmt};

use kube::{
    Resource,
    core::{ObjectMeta, error_boundary::InvalidObject},
};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value};

/// The deepest nesting in an object. It leaves room for the list or event that contains the object.
const MAX_DEPTH: usize = 120;

/// An object, or its metadata and the reason why it cannot be parsed.
#[derive(Debug, Clone)]
pub(crate) struct Guarded<K>(pub Result<K, InvalidObject>);

impl<'de, K: DeserializeOwned> Deserialize<'de> for Guarded<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_too_deep = Cell::new(false);
        let object = Limited { depth: 0, is_too_deep: &is_too_deep }.deserialize(deserializer)?;

        let error = if is_too_deep.get() {
            format!("objects and lists are nested more than {MAX_DEPTH} levels deep")
        } else {
            match K::deserialize(&object) {
                Ok(parsed) => return Ok(Self(Ok(parsed))),
                Err(error) => error.to_string(),
            }
        };

        let metadata = object.get("metadata").ok_or_else(|| D::Error::missing_field("metadata"))?;
        let metadata = ObjectMeta::deserialize(metadata).map_err(D::Error::custom)?;
        Ok(Self(Err(InvalidObject { error, metadata })))
    }
}

/// Reads a JSON value, and skips what is nested too deeply. serde_json skips a value without recursion.
#[derive(Clone, Copy)]
struct Limited<'a> {
    depth: usize,
    is_too_deep: &'a Cell<bool>,
}

impl Limited<'_> {
    fn child(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }
}

impl<'de> DeserializeSeed<'de> for Limited<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.depth <= MAX_DEPTH {
            return deserializer.deserialize_any(self);
        }

        self.is_too_deep.set(true);
        IgnoredAny::deserialize(deserializer)?;
        Ok(Value::Null)
    }
}

impl<'de> Visitor<'de> for Limited<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = sequence.next_element_seed(self.child())? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key()? {
            fields.insert(name, map.next_value_seed(self.child())?);
        }
        Ok(fields.into())
    }
}

impl<K: Resource> Resource for Guarded<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(dynamic_type: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(dynamic_type)
    }

    fn group(dynamic_type: &Self::DynamicType) -> Cow<'_, str> {
        K::group(dynamic_type)
    }

    fn version(dynamic_type: &Self::DynamicType) -> Cow<'_, str> {
        K::version(dynamic_type)
    }

    fn plural(dynamic_type: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(dynamic_type)
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.as_ref().map_or_else(|invalid| &invalid.metadata, K::meta)
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.as_mut().map_or_else(|invalid| &mut invalid.metadata, K::meta_mut)
    }
}

#[cfg(test)]
mod tests {
    use kube::{
        ResourceExt,
        core::{ObjectList, WatchEvent},
    };
    use quorate_api::EtcdCluster;
    use serde_json::json;

    use super::*;

    fn cluster(name: &str, spec: &str) -> String {
        format!(r#"{{"metadata": {{"name": "{name}"}}, "spec": {spec}}}"#)
    }

    /// Returns an EtcdCluster that has a number inside `depth` objects and lists.
    fn nested(depth: usize) -> String {
        let lists = depth - 2;
        let template = format!("{}1{}", "[".repeat(lists), "]".repeat(lists));
        cluster("nested", &format!(r#"{{"size": 3, "podTemplate": {template}}}"#))
    }

    fn list(items: &[String]) -> Vec<Guarded<EtcdCluster>> {
        let text = format!(r#"{{"metadata": {{}}, "items": [{}]}}"#, items.join(","));
        serde_json::from_str::<ObjectList<_>>(&text).unwrap().items
    }

    #[test]
    fn an_invalid_object_keeps_its_name_and_fails_no_other() {
        let items = list(&[
            nested(10_000),
            cluster("mistyped", r#"{"size": "3"}"#),
            cluster("valid", r#"{"size": 3}"#),
        ]);

        let found: Vec<_> = items.iter().map(|item| (item.name_any(), item.0.is_ok())).collect();
        assert_eq!(found, [("nested".into(), false), ("mistyped".into(), false), ("valid".into(), true)]);
    }

    #[test]
    fn the_limit_holds_in_a_list_and_in_an_event() {
        for (depth, is_valid) in [(MAX_DEPTH, true), (MAX_DEPTH + 1, false), (10_000, false)] {
            assert_eq!(list(&[nested(depth)])[0].0.is_ok(), is_valid, "{depth}");

            let event = format!(r#"{{"type": "ADDED", "object": {}}}"#, nested(depth));
            let event: WatchEvent<Guarded<EtcdCluster>> = serde_json::from_str(&event).unwrap();
            assert!(matches!(event, WatchEvent::Added(object) if object.0.is_ok() == is_valid), "{depth}");
        }
    }

    /// With its feature `raw_value`, serde_json would parse the value of the last key as JSON.
    #[test]
    fn a_template_is_read_unchanged() {
        let template = json!([null, true, -1, 1, 0.5, "text", {"$serde_json::private::RawValue": "[]"}]);
        let items = list(&[cluster("demo", &json!({"size": 3, "podTemplate": template}).to_string())]);

        assert_eq!(items[0].0.as_ref().unwrap().spec.pod_template, Some(template));
    }
}
